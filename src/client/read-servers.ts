import { endpointOf } from '../base/address.js';
import { noBytes } from '../base/bytes.js';
import type { Clock } from '../base/clock.js';
import type { Random } from '../base/random.js';
import { ClusterService, type Member } from '../gen/etcdserverpb/cluster.js';
import type { Asked } from '../model/operations/operation.js';
import { readAttemptMs } from '../rpc/retry/retry.js';
import { Balancer, type Score } from './balancer.js';
import type { Endpoint } from './endpoint.js';
import { discoveryMs, readsPerTrial, spreadAfter } from './limits.js';
import { SessionCall } from './operation-stream.js';
import type { ProxyConnection } from './proxy-connection.js';
import type { Rotation } from './rotation.js';

/** One address of the cluster: given by the user, or learned. */
export interface Target {
  readonly connection: ProxyConnection;
  readonly endpoint: Endpoint;
  readonly score: Score;
}

export interface ReadServersOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly given: Rotation<Target>;
  readonly hasTls: boolean;
  readonly token: (() => string | undefined) | undefined;
  /** Makes the target for a learned address. Undefined: the client learns none. */
  readonly learn: ((address: string) => Target) | undefined;
}

/**
 * The servers that get a client's reads. Reads drive all work here, so an idle client sends nothing and has no timer. No read waits
 * for that work: a server gets reads only after it has answered a trial. A trial is a copy of a read, and its answer is dropped.
 */
export class ReadServers {
  /** A learned server may get reads. */
  hasLearned = false;
  readonly #options: ReadServersOptions;
  readonly #balancer: Balancer<Target>;
  readonly #learned = new Map<string, Target>();
  /** The id of the cluster as the member list gives it, and in full. */
  #cluster = { short: '', id: '' };
  #reads = 0;
  #firstReadAt: number | undefined;
  #discoverAt = Number.NEGATIVE_INFINITY;
  #isClosed = false;

  constructor(options: ReadServersOptions) {
    this.#options = options;
    this.#balancer = new Balancer(() => options.random.float());
    this.#balancer.servers = options.given.all;
  }

  /** Counts a read. False: it goes to the endpoint in use, as all reads of a short-lived client do. */
  admits(asked: Asked, bytes: number): boolean {
    if (asked.$case !== 'get' && asked.$case !== 'range' && asked.$case !== 'history') return false;
    // Local reads that changed servers would go back in time.
    if (asked.value.local === true || asked.value.node !== '' || this.#isClosed) return false;
    const now = this.#options.clock.monotonic();
    this.#firstReadAt ??= now;
    this.#reads += 1;
    if (this.#reads < spreadAfter.reads || now - this.#firstReadAt < spreadAfter.ms) return false;
    if (now >= this.#discoverAt) void this.#discover(now);
    if (this.#reads % readsPerTrial === 0) {
      this.hasLearned = [...this.#learned.values()].some(({ connection }) => connection.isReady);
      const due = this.#balancer.nextTrial(now);
      if (due !== undefined) void this.#try(due, asked, bytes);
    }
    return true;
  }

  choose(now: number): Target | undefined {
    return this.#balancer.choose(now);
  }

  close(): void {
    this.#isClosed = true;
    this.#keep([]);
  }

  async #try({ connection, endpoint, score }: Target, read: Asked, bytes: number): Promise<void> {
    if (!connection.isReady) {
      score.failed();
      if (!(await connection.open(this.#cluster.id))) return;
      this.hasLearned ||= connection.isLearned;
    }
    const { clock } = this.#options;
    const sentAt = clock.monotonic();
    const call = new SessionCall(cheapCopy(read), noBytes, bytes, sentAt + readAttemptMs, (end) => {
      cancel();
      const result = end.type === 'heard' ? end.result : undefined;
      const isRefused = result?.$case === 'error' && result.value.reason !== 'KEY_NOT_FOUND';
      if (result === undefined || isRefused) score.failed();
      else score.answered(sentAt, clock.monotonic());
      endpoint.abandon(call);
    });
    const cancel = clock.after(readAttemptMs, () => {
      endpoint.doubt(call);
      call.ended({ type: 'timedOut' });
    });
    endpoint.send(call);
  }

  /** Without an answer, as from a server that has no member list, the client keeps the servers that it knows. */
  async #discover(now: number): Promise<void> {
    const { given, hasTls, token, learn } = this.#options;
    this.#discoverAt = now + discoveryMs;
    const source = [given.current, ...this.#balancer.servers].find(
      ({ connection, score }) => connection.isReady && (score.isUp || this.#learned.size === 0),
    )?.connection;
    if (learn === undefined || source === undefined) return;
    const list = await source.query(ClusterService.memberList, { linearizable: false }, token?.());
    if (list?.header === undefined) return;
    if (list.header.clusterId !== this.#cluster.short) {
      // The given addresses may lead to another cluster now.
      this.#keep([]);
      const id = await source.clusterId();
      if (id === undefined) return;
      this.#cluster = { short: list.header.clusterId, id };
    }
    const known = given.all.map(({ connection }) => connection.address);
    if (!this.#isClosed) this.#keep(newAddresses(list.members, known, hasTls));
  }

  /** Makes these addresses the learned ones. */
  #keep(addresses: readonly string[]): void {
    const { given, learn } = this.#options;
    for (const [address, { score, endpoint, connection }] of this.#learned) {
      if (addresses.includes(address)) continue;
      this.#learned.delete(address);
      score.failed();
      endpoint.close();
      connection.close();
    }
    for (const address of addresses) {
      if (learn && !this.#learned.has(address)) this.#learned.set(address, learn(address));
    }
    this.#balancer.servers = [...given.all, ...this.#learned.values()];
  }
}

/** The addresses of the members that the user has not named. A client with TLS takes none without it. */
export function newAddresses(
  members: readonly Pick<Member, 'clientURLs'>[],
  given: readonly string[],
  hasTls: boolean,
): readonly string[] {
  const named = given.flatMap((each) => [each, each.replace(/^localhost:/, '127.0.0.1:')]);
  return members
    .map(({ clientURLs }) => clientURLs.map(endpointOf))
    .filter((urls) => !urls.some(({ address }) => named.includes(address)))
    .flat()
    .filter(({ address, isHttps }) => isHttps === hasTls && hostAndPort.test(address))
    .map(({ address }) => address);
}

const hostAndPort = /^([\w.-]+|\[[\da-f:.]+\]):\d+$/i;

function cheapCopy(read: Asked): Asked {
  if (read.$case === 'range') return { ...read, value: { ...read.value, limit: 1, count: false } };
  return read.$case === 'history' ? { ...read, value: { ...read.value, limit: 1 } } : read;
}
