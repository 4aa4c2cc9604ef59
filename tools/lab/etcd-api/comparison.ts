import { isDeepStrictEqual } from 'node:util';
import { SeededRandom } from '../base/seeded-random.js';
import { Changes } from './changes.js';
import type { Fields, Systems } from './client.js';
import { type Asked, Requests, type Seen } from './requests.js';
import { Watches } from './watches.js';

/** The part of the requests that are for watches. */
const watchShare = 0.15;
const streams = 3;
/** Requests before a difference that are kept for the report. */
const keptMax = 12;

export interface ComparisonOptions {
  readonly seed: number;
  readonly steps: number;
  /** The version of etcd. */
  readonly etcd?: string | undefined;
}

export interface Difference {
  /** Counted from 1. */
  readonly number: number;
  readonly asked: Asked;
  readonly ours: unknown;
  readonly theirs: unknown;
  /** Oldest first. */
  readonly before: readonly Asked[];
}

export interface Compared {
  readonly difference: Difference | undefined;
  /** How often each method had each kind of answer. */
  readonly counts: ReadonlyMap<string, number>;
}

/**
 * Sends the requests of a seed to both systems, one after the other. After each one, all watches must have told of its changes. Stops
 * at the first difference.
 */
export async function compareApis(
  { seed, steps, etcd = '' }: ComparisonOptions,
  systems: Systems,
): Promise<Compared> {
  const comparison = new Comparison(seed, systems, etcd.startsWith('3.4.'));
  const before: Asked[] = [];
  for (let number = 1; number <= steps; number += 1) {
    const { asked, ours, theirs } = await comparison.next();
    if (!isDeepStrictEqual(ours, theirs)) {
      return { difference: { number, asked, ours, theirs, before }, counts: comparison.counts };
    }
    before.push(asked);
    if (before.length > keptMax) before.shift();
  }
  return { difference: undefined, counts: comparison.counts };
}

interface Step {
  readonly asked: Asked;
  readonly ours: unknown;
  readonly theirs: unknown;
}

class Comparison {
  readonly counts = new Map<string, number>();
  readonly #systems: Systems;
  /** etcd 3.4 looks for the errors of a transaction in another order. */
  readonly #isOld: boolean;
  readonly #random: SeededRandom;
  readonly #requests: Requests;
  readonly #changes: Changes;
  readonly #watches: Watches[];
  #seen: Seen = { revision: 1, compacted: 0 };

  constructor(seed: number, systems: Systems, isOld: boolean) {
    this.#systems = systems;
    this.#isOld = isOld;
    this.#random = new SeededRandom(seed);
    this.#requests = new Requests(seed);
    this.#changes = new Changes(systems.theirs);
    this.#watches = Array.from({ length: streams }, () => new Watches(this.#changes, systems));
  }

  next(): Promise<Step> {
    return this.#random.chance(watchShare) ? this.#watch() : this.#call();
  }

  async #call(): Promise<Step> {
    const asked = this.#requests.next(this.#seen);
    const { method, request } = asked;
    if (method === 'Compact') await Promise.all(this.#watches.map((each) => each.caughtUp()));
    const { ours, theirs } = this.#systems;
    const answers = await Promise.all([ours, theirs].map((each) => each.call(method, request)));
    const [our = {}, their = {}] = answers;
    this.#count(method, their);
    this.#seen = after(this.#seen, asked, their);
    const isRefused = our['error'] !== undefined && their['error'] !== undefined;
    const isOtherError = this.#isOld && method === 'Txn' && isRefused;
    // With `keys_only` etcd 3.7 answers from its index, which has no leases.
    const lacksLeases = !this.#isOld && JSON.stringify(request).includes('"keys_only":true');
    const [mine, other] = [our, their].map((answer) =>
      comparable(answer, lacksLeases ? ownOrLease : ownFields),
    );
    if (!isOtherError && !isDeepStrictEqual(mine, other))
      return { asked, ours: mine, theirs: other };
    return { asked, ...(await this.#told()) };
  }

  async #watch(): Promise<Step> {
    const place = this.#random.int(streams);
    const { revision, compacted } = this.#seen;
    // A watch of etcd 3.4 from the compacted revision on misses a deletion there.
    const seen = { revision, compacted: compacted + Number(this.#isOld) };
    const request = await this.#watches[place]?.next(this.#random, seen);
    if (request === undefined) this.#watches[place] = new Watches(this.#changes, this.#systems);
    const asked = { method: `Watch ${place}`, request: request ?? { cancel: true } };
    return { asked, ...(await this.#told()) };
  }

  /** What all watches have told since the last step. */
  async #told(): Promise<Omit<Step, 'asked'>> {
    await this.#changes.reach(this.#seen.revision);
    const told = await Promise.all(this.#watches.map((each) => each.told(this.#seen)));
    for (const message of told.flatMap(({ theirs }) => theirs)) this.#count('Watch', message);
    const [ours, theirs] = [told.map((each) => each.ours), told.map((each) => each.theirs)];
    return { ours: comparable(ours), theirs: comparable(theirs) };
  }

  #count(method: string, answer: Fields): void {
    const kind = `${method}: ${answer['error'] || kindOf(answer)}`;
    this.counts.set(kind, (this.counts.get(kind) ?? 0) + 1);
  }
}

function kindOf({ watch_id, created, canceled, events }: Fields): string {
  if (watch_id === undefined) return 'OK';
  if (canceled === true) return created === true ? 'refused' : 'canceled';
  if (created === true) return 'created';
  return (events as readonly unknown[]).length > 0 ? 'changes' : 'progress';
}

function after({ revision, compacted }: Seen, { method, request }: Asked, answer: Fields): Seen {
  const header = answer['header'] as Fields | undefined;
  const isCompacted = method === 'Compact' && answer['error'] === undefined;
  return {
    revision: Math.max(revision, Number(header?.['revision'] ?? 0)),
    compacted: isCompacted ? Number(request['revision']) : compacted,
  };
}

/** Fields that belong to a server, or to the moment. */
const ownFields = new Set(['cluster_id', 'member_id', 'raft_term', 'TTL']);
const ownOrLease = new Set([...ownFields, 'lease']);

function comparable(value: unknown, ignored = ownFields, field = ''): unknown {
  if (value instanceof Uint8Array) return Buffer.from(value).toString('latin1');
  if (Array.isArray(value)) {
    const items = value.map((item) => comparable(item, ignored));
    // A lease lists its keys in any order. Leases that end at nearly the same time have none either.
    const isUnordered = field === 'keys' || field === 'leases';
    return isUnordered
      ? items.sort((a, b) => (JSON.stringify(a) < JSON.stringify(b) ? -1 : 1))
      : items;
  }
  if (typeof value !== 'object' || value === null) return value;
  const fields = Object.entries(value).filter(([name]) => !ignored.has(name));
  return Object.fromEntries(
    fields.map(([name, inner]) => [name, comparable(inner, ignored, name)]),
  );
}

/** One character for each byte of a key or value. */
export function textOf(shown: unknown): string {
  return JSON.stringify(comparable(shown));
}
