import { setTimeout } from 'node:timers/promises';
import { inspect } from 'node:util';
import { type KeychainClient, KeychainError } from '../../../src/client/client.js';
import { SeededRandom } from '../base/seeded-random.js';
import { clientEntrances } from './client-calls.js';
import { type Caller, type Entrance, type Generated, serverEntrances } from './entrances.js';
import { bystanderKey, FuzzedCluster } from './fuzzed-cluster.js';
import { isCostly } from './messages.js';
import type { Outcome } from './transports.js';
import { type Known, Values } from './values.js';

/*
 * Sends generated requests to real processes, in rounds. The requests of a round run at the same time, so that they share batches and
 * connections. That hides which of them changed the state. So the refused writes are then sent again by themselves, between two
 * readings of the state. A seed fixes the requests, but not the order in which they arrive.
 */

export const entrances: readonly Entrance[] = [...serverEntrances, ...clientEntrances];

export interface FuzzOptions {
  readonly seed: number;
  readonly requests: number;
  /** Only the entrances with such a name. */
  readonly only?: RegExp;
  /** Gets the progress, and each fault when it is found. */
  readonly print?: (line: string) => void;
}

export interface FuzzReport {
  /** The first one of each entrance. */
  readonly faults: ReadonlyMap<string, string>;
  readonly outcomes: ReadonlyMap<string, Readonly<Record<Outcome['type'], number>>>;
  /** Writes that bystanders made, read and saw in a watch. */
  readonly bystanderWrites: number;
}

interface Request extends Generated {
  readonly name: string;
  readonly caller: Caller;
}

const roundRequests = 10_000;
const concurrency = 64;
const bystanderPauseMs = 500;
const groupRequests = 64;
/** INVALID_ARGUMENT, PERMISSION_DENIED and UNAUTHENTICATED. */
const isAboutInput = /^(3|7|16) |"code":(3|7|16),/;
const slowMs = 20_000;

export async function fuzzRequests(options: FuzzOptions): Promise<FuzzReport> {
  const cluster = await FuzzedCluster.plan();
  try {
    await cluster.start();
    const run = new Run(cluster, options);
    await run.all();
    return run;
  } finally {
    await cluster.stop();
  }
}

/** Calls that read or write keys have the most fields. Others cost a server much, and have few. */
function weightOf(name: string): number {
  if (
    isCostly(name) ||
    /snapshot|defrag|hash|metrics|openapi|raiseRev|Leadership|cluster\/leader/i.test(name)
  )
    return 1;
  if (
    /Coordinator|chain|cluster|member|status|maintenance|copies|copy|trace|lock|election/i.test(
      name,
    )
  )
    return 8;
  return /txn|session|range|history|v1\/keys|(put|get)$/i.test(name) && !/auth/i.test(name)
    ? 800
    : /watch/i.test(name)
      ? 200
      : 30;
}

class Run implements FuzzReport {
  readonly faults = new Map<string, string>();
  readonly outcomes = new Map<string, Record<Outcome['type'], number>>();
  bystanderWrites = 0;
  readonly #cluster: FuzzedCluster;
  readonly #options: FuzzOptions;
  readonly #random: SeededRandom;
  /** Each entrance gets one request before chance decides. */
  readonly #untried: Entrance[];
  readonly #weighted: readonly Entrance[];
  #sent = 0;
  #isOver = false;

  constructor(cluster: FuzzedCluster, options: FuzzOptions) {
    this.#cluster = cluster;
    this.#options = options;
    this.#random = new SeededRandom(options.seed);
    this.#untried = entrances.filter(({ name }) => options.only?.test(name) ?? true);
    this.#weighted = this.#untried.flatMap((each) =>
      Array<Entrance>(weightOf(each.name)).fill(each),
    );
  }

  async all(): Promise<void> {
    const cluster = this.#cluster;
    const { requests } = this.#options;
    for (const id of cluster.lab.ids) void this.#standBy(id, cluster.client(id, 'root'));
    try {
      await this.#sendUpTo(Math.ceil(requests / 2));
      await cluster.requireUsers();
      await this.#sendUpTo(requests);
    } catch (error) {
      this.#fault('the run', `it ended after ${this.#sent} requests: ${inspect(error)}`);
    }
    for (const [at, crash] of cluster.crashes().entries()) this.#fault(`process ${at + 1}`, crash);
    this.#isOver = true;
  }

  async #sendUpTo(total: number): Promise<void> {
    while (this.#sent < total) {
      const known = await this.#cluster.reset();
      const round = Array.from({ length: Math.min(roundRequests, total - this.#sent) }, () =>
        this.#generate(known),
      );
      // Requests of one caller in a row share more batches, and cost less.
      round.sort(
        (a, b) => this.#cluster.callers.indexOf(a.caller) - this.#cluster.callers.indexOf(b.caller),
      );
      const [invalid, others]: [Request[], Request[]] = [[], []];
      await this.#send(round, (request, { type, text }) => {
        const { name } = request;
        if (type === 'refused' && mayWrite(request))
          (isAboutInput.test(text) ? invalid : others).push(request);
        const counts = this.outcomes.get(name) ?? { answered: 0, refused: 0, unknown: 0, fault: 0 };
        counts[type] += 1;
        this.outcomes.set(name, counts);
        this.#sent += 1;
      });
      this.#options.print?.(`${this.#sent} requests`);
      await this.#cluster.reset();
      await this.#checkUnchanged(invalid);
      // These may be accepted in another state, and each that is spoils the check of its group.
      while (others.length > 0) await this.#checkUnchanged(others.splice(0, groupRequests));
    }
  }

  #generate(known: Known): Request {
    const random = this.#random;
    const { name, generate } = this.#untried.pop() ?? random.pick(this.#weighted);
    const generated = generate(new Values(random, known));
    // Root may turn authentication off, which would end all logins. 5a00 is that change in Protobuf.
    const text = /auth|session|logout/i.test(name)
      ? name + inspect(generated.input, { maxStringLength: null })
      : '';
    const mayDisable = /disable|5a00|[\da-f]{600}/i.test(text);
    // A logout would end the login of any caller.
    const spared = /logout/i.test(text) ? /^(?!nobody)/ : mayDisable ? /^root/ : undefined;
    const callers = this.#cluster.callers.filter((each) => spared?.test(each.name) !== true);
    return { ...generated, name, caller: random.pick(callers) };
  }

  /** Resolves with the requests that were refused. */
  async #send(
    requests: readonly Request[],
    ended?: (request: Request, outcome: Outcome) => void,
  ): Promise<readonly Request[]> {
    const refused: Request[] = [];
    const queue = requests.values();
    const work = async (): Promise<void> => {
      for (const request of queue) {
        if (this.#isOver) return;
        const sentAt = performance.now();
        const outcome = await request.send(request.caller);
        if (performance.now() - sentAt > slowMs)
          this.#options.print?.(`slow: ${request.name}: ${outcome.text}: ${textOf(request)}`);
        ended?.(request, outcome);
        if (outcome.type === 'refused') refused.push(request);
        if (outcome.type !== 'fault') continue;
        this.#fault(request.name, `${outcome.text}: ${textOf(request)}`);
        if (this.#cluster.crashes().length > 0) throw new Error('a process has crashed');
      }
    };
    await Promise.all(Array.from({ length: concurrency }, work));
    return refused;
  }

  /** Halves the requests until it has the one that changes the state. One that is accepted this time drops out. */
  async #checkUnchanged(requests: readonly Request[]): Promise<void> {
    const [first] = requests;
    if (first === undefined) return;
    const before = await this.#cluster.state();
    const refused = await this.#send(requests);
    const after = await this.#cluster.state();
    if (after === before) return;
    if (refused.length < requests.length) return this.#checkUnchanged(refused);
    if (requests.length === 1)
      return this.#fault(
        first.name,
        `it was refused, but changed ${before} to ${after}: ${textOf(first)}`,
      );
    const middle = requests.length >> 1;
    for (const half of [requests.slice(0, middle), requests.slice(middle)]) {
      await this.#cluster.reset();
      await this.#checkUnchanged(half);
    }
  }

  /** An ordinary client beside the generated requests. These may rightly delete its key, or compact its history. */
  async #standBy(id: string, client: KeychainClient): Promise<void> {
    const key = `${bystanderKey}/${id}`;
    const runs = (): boolean => this.#cluster.lab.ids.includes(id);
    while (!this.#isOver && runs()) {
      try {
        const { revision } = await client.put(key, id);
        const found = await client.get(key);
        if (found !== undefined && found.revision !== revision) throw new Error('a read is stale');
        const watch = client
          .watch({ key, revision, signal: AbortSignal.timeout(30_000) })
          [Symbol.asyncIterator]();
        const { value } = await watch.next();
        await watch.return?.();
        if (value?.revision !== revision) throw new Error('a watch missed a write');
        this.bystanderWrites += 1;
      } catch (error) {
        if (KeychainError.from(error).reason !== 'COMPACTED' && runs())
          this.#fault(`the bystander at ${id}`, `${error}`);
      }
      await setTimeout(bystanderPauseMs);
    }
  }

  #fault(name: string, text: string): void {
    if (this.#isOver || this.faults.has(name)) return;
    this.faults.set(name, text);
    this.#options.print?.(`FAULT ${name}: ${text}`);
  }
}

function mayWrite({ name }: Request): boolean {
  return !/^GET |[./](get\w*|range\w*|history|entries|versions|watch|\w*list\w*|\w*status)$/i.test(
    name,
  );
}

function textOf({ caller, input }: Request): string {
  const options = {
    depth: 9,
    maxStringLength: 600,
    maxArrayLength: 5,
    breakLength: Infinity,
    compact: true,
  };
  return `${caller.name} sent ${inspect(input, options)}`;
}
