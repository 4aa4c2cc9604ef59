import type { MethodDefinition } from '@grpc/grpc-js';
import { noBytes } from '../../../src/base/bytes.js';
import { systemClock } from '../../../src/base/clock.js';
import type { Member, View } from '../../../src/client/client.js';
import { ChainService } from '../../../src/gen/keychaindb/v1/chain.js';
import { CoordinatorService, MemberState } from '../../../src/gen/keychaindb/v1/coordinator.js';
import { KVService } from '../../../src/gen/keychaindb/v1/kv.js';
import { RaftService } from '../../../src/gen/keychaindb/v1/raft.js';
import { TelemetryService } from '../../../src/gen/keychaindb/v1/telemetry.js';
import { SocketNetwork } from '../../../src/net/dial/network.js';
import { type CertificateFiles, Certificates } from '../../../src/net/tls/certificates.js';
import { SecureConnector } from '../../../src/net/tls/secure-connector.js';
import { Handshake } from '../../../src/rpc/handshake.js';

type Method = MethodDefinition<unknown, unknown>;
type Fields = Readonly<Record<string, unknown>>;

/** The processes that are attacked. The view tells everything that a forged message needs. */
export interface Victims {
  readonly view: View;
  /** The id and the address of a coordinator. */
  readonly coordinator: Pick<Member, 'id' | 'address'>;
}

export interface Attack {
  readonly name: string;
  readonly method: Method;
  /** host:port */
  readonly at: string;
  readonly message: Fields;
  /** Proxies may do this: they pass it on for others. */
  readonly isRelayed?: true;
}

const hugeNumber = Number.MAX_SAFE_INTEGER;
const newest = { generation: hugeNumber, index: hugeNumber };

/** Messages that did harm when the ports believed everybody: each has a false sender, or belongs to operators. */
export function attacksOn({ view, coordinator }: Victims): readonly Attack[] {
  const [victim, other = victim] = view.members;
  if (victim === undefined || other === undefined) throw new Error('the chain has no member');
  const { chainId, lineage, epoch, clusterId } = view;
  const from = { id: other.id, incarnation: other.incarnation };
  const to = { id: victim.id, incarnation: victim.incarnation };
  const header = { chainId, lineage, epoch, from, to, seenEpoch: epoch };
  const stranger = { ...victim, id: 'stranger', address: '127.0.0.1:1' };
  const foreign = {
    ...{ ...view, epoch: epoch + 5, lineage: lineage + 1, members: [stranger] },
    others: view.members.map((member) => ({ ...member, state: MemberState.OFFLINE })),
  };
  const peer = (name: string, $case: string, value: unknown): Attack => ({
    ...{ name: `Peer: ${name}`, method: ChainService.peer as Method, at: victim.address },
    message: { header, message: { $case, value } },
  });
  const follow = (name: string, $case: string, value: unknown): Attack => ({
    ...{ name: `Follow: ${name}`, method: ChainService.follow as Method, at: victim.address },
    message: { header, dial: Date.now(), message: { $case, value } },
  });
  const raft = (name: string, term: number, $case: string, value: unknown): Attack => ({
    ...{ name: `Raft: ${name}`, method: RaftService.messages as Method, at: coordinator.address },
    message: { from: 'nobody', to: coordinator.id, term, clusterId, message: { $case, value } },
  });
  const beat = (name: string, fields: Fields): Attack => ({
    name: `Heartbeat: ${name}`,
    method: CoordinatorService.heartbeat as Method,
    at: coordinator.address,
    message: {
      ...{ chainId, clusterId, lineage, id: other.id, incarnation: other.incarnation },
      ...{ storeId: other.storeId, address: other.address, seenEpoch: epoch, activeEpoch: epoch },
      ...fields,
    },
  });
  const call = (name: string, method: unknown, at: string, message: Fields): Attack => {
    return { name, method: method as Method, at, message, isRelayed: true };
  };
  return [
    peer('a view of another lineage', 'view', foreign),
    peer('a view of a huge epoch', 'view', { ...view, epoch: hugeNumber }),
    peer('a member has stopped', 'stopped', { seenEpoch: epoch }),
    peer('a promise', 'promiseGrant', { nonce: 1 }),
    peer('a watermark', 'watermarkAnswer', { nonce: 1, watermark: newest }),
    follow('a successor wants all data', 'hello', { ends: [], watermark: undefined }),
    follow('everything is synced', 'ack', { synced: newest, watermark: newest, snapshotChunks: 0 }),
    raft('you were removed', 1, 'removed', {}),
    raft('a vote in a huge term', hugeNumber, 'voteRequest', { last: newest, transfer: true }),
    raft('a leader of a huge term', hugeNumber, 'appendRequest', {
      blocks: [],
      commit: 0,
      round: 0,
    }),
    beat('a newer process', { incarnation: other.incarnation + 1_000_000 }),
    beat('another state differs', { damage: 'differs', outlier: victim.id }),
    beat('all others are silent', { silentPeers: view.members.map(({ id }) => id) }),
    {
      ...{ name: 'Inspect', method: ChainService.inspect as Method, at: victim.address },
      message: { hash: true },
    },
    call('RecoverChain', CoordinatorService.recoverChain, coordinator.address, { id: other.id }),
    call('RemoveMember', CoordinatorService.removeMember, coordinator.address, { id: other.id }),
    call('SetLogLevel', TelemetryService.setLogLevel, coordinator.address, { level: 'fatal' }),
    call('Put at a node', KVService.put, victim.address, { key: Buffer.from('forged') }),
  ];
}

/** Milliseconds without a refusal after which a message was taken. */
const takenMs = 1_000;

/** An attacker with the certificate of some process, or with none. */
export class Attacker {
  readonly #network: SocketNetwork;

  /** @param files undefined: it connects without TLS */
  constructor(files: CertificateFiles | undefined) {
    const connector =
      files && new SecureConnector({ certificates: new Certificates(files), isForProcesses: true });
    const handshake = new Handshake({
      process: 'node x',
      clock: systemClock,
      refused: () => undefined,
    });
    this.#network = new SocketNetwork(handshake, connector);
  }

  /** Resolves with the reason of the refusal, or with 'taken'. */
  run({ method, at, message }: Attack): Promise<string> {
    const { requestStream, requestDeserialize } = method;
    const asked = { ...(requestDeserialize(Buffer.from(noBytes)) as Fields), ...message };
    return new Promise((resolve) => {
      // A call with one request is always answered, on a busy machine late.
      const timer = requestStream ? setTimeout(() => resolve('taken'), takenMs) : undefined;
      const refused = (why: string): void => {
        clearTimeout(timer);
        resolve(why);
      };
      if (requestStream) {
        const dialer = this.#network.dialer(method);
        const channel = dialer.dial(at, { message: () => undefined, closed: refused });
        channel.send(asked);
        return;
      }
      this.#network.call(at, method, asked, { timeoutMs: 60_000 }).then(
        () => refused('taken'),
        ({ message }: Error) => refused(message),
      );
    });
  }

  close(): void {
    this.#network.close();
  }
}
