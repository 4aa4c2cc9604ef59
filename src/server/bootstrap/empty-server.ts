import { toHex } from '../../base/bytes.js';
import { pause } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { formatOfRecords, recordLevelKnown } from '../../base/record-level.js';
import { type MeetRequest, type MeetResponse, RaftService } from '../../gen/keychaindb/v1/raft.js';
import type { Caller, DataFolder, Founding } from '../../log/directory/data-folder.js';
import { newMemberId, votersMax } from '../../model/servers.js';
import type { Listener } from '../../net/http/endpoint.js';
import { type Method, unary } from '../../rpc/method.js';
import { retriedVerbs } from '../../rpc/retry/cluster-verbs.js';
import { type Host, stopTrustingCa } from '../host.js';
import { listenForProbes, peerRefusals, WaitReason } from '../waiting.js';
import { type FoundingStep, foundingStep, inOrder, listText } from './founding.js';
import { helloOf, sayHello } from './hello.js';
import { openFolder, type Starting } from './inspect.js';

/** Milliseconds that a named server may take to answer. */
export const meetMs = 1_500;
/** Milliseconds without a call of a member before a server founds. Members dial again at each heartbeat. */
export const quietMs = 2_000;
const callersMax = 8;

/** `restored`: `beforeFounding` has filled the data directory. `objection`: it has said no. Undefined: the server is still empty. */
type Outcome = 'admitted' | 'restored' | 'objection' | undefined;

type JoinStep = Extract<FoundingStep, { type: 'join' }>;

function memberAnswer(id: string, clusterId: string): MeetResponse {
  return { id, clusterId, list: '', token: '', pledge: '' };
}

/** How a process that runs its roles answers empty servers. */
export function meetMethod(
  { id, witness, host }: Starting,
  called: (request: MeetRequest) => void,
  hasUsers: () => boolean | undefined,
): Method {
  return unary(RaftService.meet, (_call, request) => {
    called(request);
    return {
      ...memberAnswer(id, host.handshake.cluster.hex),
      isWitness: witness && true,
      hasUsers: hasUsers() || undefined,
    };
  });
}

/** The shell of founding.ts: a server without data, until it has founded or joined a cluster. */
export class EmptyServer {
  readonly #server: Starting;
  readonly #host: Host;
  readonly #reason: WaitReason;
  /** It is stored only with the place. After a crash in between, the next id replaces this one. */
  #memberId: string;
  /** As it is on the disk. */
  #founding: Founding | undefined;
  /** Callers that the list lacks. Their silence proves nothing, since the network may have failed. */
  #unlisted: readonly Caller[];
  #storedUnlisted: readonly Caller[];
  #listeners: readonly (Listener | undefined)[] | undefined;
  #listensSince = 0;
  #lastCall: { readonly caller: Caller; readonly at: number } | undefined;

  constructor(server: Starting, stored: Pick<DataFolder, 'founding' | 'notes'> | undefined) {
    this.#server = server;
    this.#host = server.host;
    this.#reason = new WaitReason(server.id, server.host);
    this.#memberId = newMemberId(server.id, server.host.random.bytes(8));
    this.#founding = stored?.founding;
    this.#unlisted = stored?.notes.callers ?? [];
    this.#storedUnlisted = this.#unlisted;
  }

  /** Surveys the list, and takes one step. The server listens from its first attempt until its last one. */
  async attempt(): Promise<Outcome> {
    this.#listeners ??= await this.#listen();
    let isLast = true;
    try {
      const caller = await this.#reviewCallers();
      const step = await this.#survey();
      // Without a key this server can't tell a member from a stranger, who would then get the clients' writes.
      const follows = caller && step.type === 'wait' && !this.#server.config.node?.needsKey;
      const outcome = (follows && (await this.#join(caller, true))) || (await this.#take(step));
      isLast = outcome !== undefined && outcome !== 'objection';
      return outcome;
    } finally {
      if (isLast) await Promise.all(this.#listeners.map((listener) => listener?.close()));
    }
  }

  async #listen(): Promise<readonly (Listener | undefined)[]> {
    const { id, listen, probes: at, config, host, keys } = this.#server;
    const probes = at && (await listenForProbes(at, this.#reason, host));
    // R10: until the former process counts as silent, an open port would vouch for its lost store.
    if (!this.#isPrivate) await pause(host.clock, config.timing.detectionMs);
    const refusals = peerRefusals(id, (caller) => this.#calledBy(caller));
    const methods = [...refusals, unary(RaftService.meet, () => this.#answer())];
    const peers = await keys.listen({ address: listen, flag: '--peer-listen', methods });
    this.#listensSince = host.clock.monotonic();
    return [peers, probes];
  }

  get #isPrivate(): boolean {
    return this.#server.config.coordinator?.cluster?.isPrivate === true;
  }

  get #records(): number {
    return this.#server.config.recordLevel ?? recordLevelKnown;
  }

  #calledBy(caller: Caller): void {
    const { servers, named } = this.#server;
    this.#lastCall = { caller, at: this.#host.clock.monotonic() };
    // A founding needs an answer from each listed server anyway.
    if (named.includes(caller.address) || servers.has(caller.process.replace(/^.* /, ''))) return;
    const isKnown = this.#unlisted.some(({ address }) => address === caller.address);
    if (!isKnown && this.#unlisted.length < callersMax)
      this.#unlisted = [...this.#unlisted, caller];
  }

  /**
   * Stores new callers, so that they outlast a restart. Forgets those that are empty servers themselves by now. Returns the way into the
   * cluster of one that answers: the first server of kubeadm lists only itself, and has no other.
   */
  async #reviewCallers(): Promise<JoinStep | undefined> {
    const callers = this.#unlisted;
    if (callers !== this.#storedUnlisted)
      await this.#write((folder) => folder.storeNotes({ callers }));
    this.#storedUnlisted = callers;
    const asking = callers
      .filter(({ address }) => /:\d+$/.test(address))
      .map(async (caller): Promise<JoinStep | undefined> => {
        const answer = await this.#meet(caller.address);
        if (typeof answer === 'string') return undefined;
        const { clusterId, list } = answer;
        if (clusterId !== '') return { type: 'join', clusterId, addresses: [caller.address] };
        if (list !== '') this.#unlisted = this.#unlisted.filter((each) => each !== caller);
        return undefined;
      });
    return (await Promise.all(asking)).find((step) => step !== undefined);
  }

  async #meet(address: string): Promise<MeetResponse | string> {
    const answer = await meet(address, this.#host);
    if (typeof answer === 'object' && answer.hasUsers) stopTrustingCa(this.#host);
    return answer;
  }

  #answer(): MeetResponse {
    const { id, servers, witness } = this.#server;
    const { token = '', pledge = '' } = this.#founding ?? {};
    const clusterId = this.#host.handshake.cluster.hex;
    const [list, records] = [listText(servers), this.#records];
    return { id, clusterId, list, token, pledge, isWitness: witness && true, records };
  }

  async #survey(): Promise<FoundingStep> {
    const { id, servers: list, wantsSpare: isSpare, config } = this.#server;
    const { clock } = this.#host;
    const began = clock.monotonic();
    const others = [...list].filter(([named]) => named !== id);
    const answers = await Promise.all(
      others.map(async ([named, address]) => [named, await this.#meet(address)] as const),
    );
    const last = this.#lastCall;
    const caller =
      this.#unlisted[0] ?? (last && began - last.at < quietMs ? last.caller : undefined);
    const step = foundingStep({
      own: this.#answer(),
      list,
      answers: new Map(answers),
      caller: caller && `${caller.process} at ${caller.address}`,
      hasListened: this.#isPrivate || began - this.#listensSince >= quietMs,
      isSpare,
      mayFound: config.coordinator?.cluster?.mayFound === true,
    });
    // After a long pause the others may have drawn new tokens, and this server would found a cluster without a majority.
    const isStale = step.type === 'found' && clock.monotonic() - began > quietMs;
    return isStale ? { type: 'wait', why: 'the other servers answer slowly' } : step;
  }

  async #take(step: FoundingStep): Promise<Outcome> {
    switch (step.type) {
      case 'wait':
        this.#reason.set(step.why);
        return undefined;
      case 'drawToken':
        return this.#drawToken(step.isFirst);
      case 'pledge': {
        const voters = inOrder(this.#server.servers).slice(0, votersMax);
        const { token } = this.#answer();
        await this.#store({ token, pledge: step.clusterId, voters, records: this.#records });
        return undefined;
      }
      case 'found':
        return this.#found();
      case 'join':
        return this.#join(step);
    }
  }

  async #drawToken(isFirst: boolean): Promise<Outcome> {
    const { config } = this.#server;
    const verdict =
      this.#founding === undefined ? await config.coordinator?.beforeFounding?.(isFirst) : 'found';
    if (verdict === 'restored') return verdict;
    if (typeof verdict === 'object') {
      this.#reason.set(verdict.wait);
      return 'objection';
    }
    await this.#store({ token: toHex(this.#host.random.bytes(16)) });
    return undefined;
  }

  async #found(): Promise<Outcome> {
    const { pledge = '', voters = [], records = 0 } = this.#founding ?? {};
    const { handshake, life$ } = this.#host;
    const { id, config, keys } = this.#server;
    handshake.cluster.adopt(Buffer.from(pledge, 'hex'));
    if (voters.some(([voter]) => voter === id))
      await this.#write(async (folder) => {
        await folder.raiseFormat(formatOfRecords(records));
        await folder.joinAs(id, pledge);
      });
    if (config.node?.needsKey) keys.closeAtOnce();
    life$.next({ type: 'Founded', clusterId: pledge });
    return 'admitted';
  }

  /** The process takes the cluster for its own only with its place: until then the named servers may come to show another one. */
  async #join(step: JoinStep, onlyReplaces = false): Promise<Outcome> {
    const { addresses, loneWitness } = step;
    const clusterId = Buffer.from(step.clusterId, 'hex');
    const { clock, random, network, handshake, life$ } = this.#host;
    const verbs = retriedVerbs({ addresses, clock, network, cluster: () => clusterId });
    const memberId = this.#memberId;
    const outcome = await sayHello(
      helloOf(this.#server, { memberId, onlyReplaces }),
      verbs,
      addresses,
    );
    if (outcome.type === 'retired') this.#memberId = newMemberId(this.#server.id, random.bytes(8));
    const advice =
      loneWitness === undefined
        ? ''
        : `. Only the witness ${loneWitness} answers for the cluster, and it has no data. If all data is lost, stop ${loneWitness} and empty its data directory: then a restore or a new cluster can begin`;
    if ('why' in outcome && !onlyReplaces)
      this.#reason.set(this.#server.keys.obstacle || outcome.why + advice);
    if (outcome.type !== 'placed') return undefined;
    handshake.cluster.adopt(clusterId);
    await this.#write(async (folder) => {
      await folder.storeContact({ clusterId: step.clusterId, coordinators: outcome.coordinators });
      await folder.joinAs(memberId, step.clusterId);
    });
    life$.next({ type: 'Joined', coordinator: memberId });
    return 'admitted';
  }

  async #store(founding: Founding): Promise<void> {
    await this.#write((folder) => folder.storeFounding(founding));
    this.#founding = founding;
  }

  async #write(change: (folder: DataFolder) => Promise<void>): Promise<void> {
    const folder = await openFolder('coordinator', this.#server);
    await change(folder).finally(() => folder.engine.close());
  }
}

/** Returns the answer, or why there is none. */
export async function meet(address: string, { network }: Host): Promise<MeetResponse | string> {
  try {
    return await network.call(address, RaftService.meet, {}, { timeoutMs: meetMs });
  } catch (thrown) {
    return KeychainError.from(thrown).message.replace(`${address} could not be asked: `, '');
  }
}
