import { toHex } from '../base/bytes.js';
import { pause } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { CoordinatorService } from '../gen/keychaindb/v1/coordinator.js';
import { type MeetResponse, RaftService } from '../gen/keychaindb/v1/raft.js';
import type { DataFolder, Founding } from '../log/data-folder.js';
import { retriedVerbs } from '../retry/cluster-verbs.js';
import { type Method, unary } from '../rpc/method.js';
import { TransportError } from '../rpc/network.js';
import type { ProxyConfig } from './config.js';
import { type FoundingStep, foundingStep, inOrder, listText } from './founding.js';
import type { Host } from './host.js';
import { type ListedServer, storeVote, takeJoiningStep } from './joining-server.js';
import { coordinatorsMax } from './place.js';
import { listenForProbes, peerRefusals, WaitReason } from './waiting.js';

/** Milliseconds that a named server may take to answer. */
const meetMs = 1_500;
/** Milliseconds without a call of a member before a server founds. Members dial again at each heartbeat. */
const quietMs = 2_000;
/** Mean milliseconds between two surveys, and the pause after `beforeFounding` has said no. */
const pauseMs = 200;
const objectionMs = 2_000;

/** How the wait of an empty server ends. Its data directory says the rest. */
export interface Arrival {
  /** host:port. */
  readonly coordinators: readonly string[];
  readonly isSpare: boolean;
}

function memberAnswer(id: string, clusterId: string): MeetResponse {
  return { id, clusterId, list: '', token: '', pledge: '' };
}

/** How a process that runs its roles answers empty servers. */
export function meetMethod(id: string, { handshake }: Host): Method {
  return unary(RaftService.meet, () => memberAnswer(id, handshake.cluster.hex));
}

/** The shell of founding.ts: a server with `--cluster` and without data, until it has founded or joined a cluster. */
export class EmptyServer {
  readonly #server: ListedServer;
  readonly #host: Host;
  readonly #reason: WaitReason;
  /** As it is on the disk. */
  #founding: Founding | undefined;
  #listensSince = 0;
  #caller = { name: '', at: Number.NEGATIVE_INFINITY };

  constructor(server: ListedServer, founding: Founding | undefined) {
    this.#server = server;
    this.#host = server.host;
    this.#reason = new WaitReason(server.id, server.host);
    this.#founding = founding;
  }

  /** 'restored': `beforeFounding` has filled the data directory. */
  async arrive(clients: ProxyConfig | undefined): Promise<Arrival | 'restored'> {
    const { id, listen, detectionMs, host } = this.#server;
    const { clock, random } = host;
    const probes = clients && (await listenForProbes(clients, this.#reason, host));
    // R10: until the former process counts as silent, an open port would vouch for its lost store.
    await pause(clock, detectionMs);
    const refusals = peerRefusals(id, (name) => {
      this.#caller = { name, at: clock.monotonic() };
    });
    const methods = [...refusals, unary(RaftService.meet, () => this.#answer())];
    const peers = await host.listen({ address: listen, flag: '--peer-listen', methods });
    this.#listensSince = clock.monotonic();
    try {
      for (;;) {
        const arrival = await this.#take(await this.#survey());
        if (arrival !== undefined) return arrival;
        await pause(clock, pauseMs * (0.5 + random.float()));
      }
    } finally {
      await Promise.all([peers.close(), probes?.close()]);
    }
  }

  #answer(): MeetResponse {
    const { id, cluster } = this.#server;
    const { token = '', pledge = '' } = this.#founding ?? {};
    const clusterId = this.#host.handshake.cluster.hex;
    return { id, clusterId, list: listText(cluster), token, pledge };
  }

  async #survey(): Promise<FoundingStep> {
    const { id, cluster: list, spare: isSpare = false } = this.#server;
    const { clock } = this.#host;
    const began = clock.monotonic();
    const others = [...list].filter(([named]) => named !== id);
    const answers = await Promise.all(
      others.map(async ([named, address]) => [named, await this.#meet(named, address)] as const),
    );
    const step = foundingStep({
      own: this.#answer(),
      list,
      answers: new Map(answers),
      caller: began - this.#caller.at < quietMs ? this.#caller.name : undefined,
      hasListened: began - this.#listensSince >= quietMs,
      isSpare,
    });
    // After a long pause the others may have drawn new tokens, and this server would found a cluster without a majority.
    const isStale = step.type === 'found' && clock.monotonic() - began > quietMs;
    return isStale ? { type: 'wait', why: 'the other servers answer slowly' } : step;
  }

  /** Returns the answer, or why there is none. */
  async #meet(id: string, address: string): Promise<MeetResponse | string> {
    const { network, clock } = this.#host;
    const deadline = clock.monotonic() + meetMs;
    try {
      return await network.call(address, RaftService.meet, {}, { timeoutMs: meetMs });
    } catch (thrown) {
      const why = KeychainError.from(thrown).message.replace(`${address} could not be asked: `, '');
      const timeoutMs = Math.floor(deadline - clock.monotonic());
      if (timeoutMs <= 0 || (thrown instanceof TransportError && !thrown.wasSent)) return why;
      // The server may lack the method (base/legacy.ts).
      return network
        .call(address, CoordinatorService.getMembers, { stale: true }, { timeoutMs })
        .then(
          ({ view }) => memberAnswer(id, view === undefined ? '' : toHex(view.clusterId)),
          () => why,
        );
    }
  }

  async #take(step: FoundingStep): Promise<Arrival | 'restored' | undefined> {
    switch (step.type) {
      case 'wait':
        this.#reason.set(step.why);
        return undefined;
      case 'drawToken':
        return this.#drawToken();
      case 'pledge': {
        const voters = inOrder(this.#server.cluster).slice(0, coordinatorsMax);
        await this.#store({ token: this.#answer().token, pledge: step.clusterId, voters });
        return undefined;
      }
      case 'found':
        return this.#found();
      case 'join':
        return this.#join(Buffer.from(step.clusterId, 'hex'), step.addresses);
    }
  }

  async #drawToken(): Promise<'restored' | undefined> {
    const { id, cluster, beforeFounding } = this.#server;
    const isFirst = inOrder(cluster)[0]?.[0] === id;
    const verdict = this.#founding === undefined ? await beforeFounding?.(isFirst) : 'found';
    if (verdict === 'restored') return verdict;
    if (typeof verdict === 'object') {
      this.#reason.set(verdict.wait);
      await pause(this.#host.clock, objectionMs);
    } else await this.#store({ token: toHex(this.#host.random.bytes(16)) });
    return undefined;
  }

  async #found(): Promise<Arrival> {
    const { pledge = '', voters = [] } = this.#founding ?? {};
    const { handshake, telemetry } = this.#host;
    const { id } = this.#server;
    handshake.cluster.adopt(Buffer.from(pledge, 'hex'));
    if (voters.some(([voter]) => voter === id))
      await this.#write((folder) => folder.joinAs(id, pledge));
    telemetry.log.info(`${id} founds the new cluster ${pledge}`);
    return { coordinators: voters.map(([, address]) => address), isSpare: false };
  }

  /** The process takes the cluster for its own only with its place: until then the named servers may come to show another one. */
  async #join(clusterId: Uint8Array, addresses: readonly string[]): Promise<Arrival | undefined> {
    const { clock, network, handshake } = this.#host;
    const verbs = retriedVerbs({ addresses, clock, network, cluster: () => clusterId });
    const step = await takeJoiningStep(this.#server, verbs);
    if (step.type === 'wait') this.#reason.set(step.why);
    if (step.type !== 'placed' && step.type !== 'addCoordinator') return undefined;
    handshake.cluster.adopt(clusterId);
    if (step.type === 'addCoordinator') await storeVote(this.#server, step.name);
    return { coordinators: step.coordinators, isSpare: step.type === 'placed' && step.isSpare };
  }

  async #store(founding: Founding): Promise<void> {
    await this.#write((folder) => folder.storeFounding(founding));
    this.#founding = founding;
  }

  async #write(change: (folder: DataFolder) => Promise<void>): Promise<void> {
    const { id, dataDir } = this.#server;
    const folder = await this.#host.directories.open('coordinator', dataDir, id, true);
    await change(folder).finally(() => folder.engine.close());
  }
}
