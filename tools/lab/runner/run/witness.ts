/*
 * The clients that every run has: one at each server, through etcd's JSON gateway. Each write has a key of its own, so a lost one
 * stays visible. Faults and loads send the writes that they need through the witness, too.
 */
import { createHash, randomBytes } from 'node:crypto';
import { setTimeout } from 'node:timers/promises';
import { passwords } from '../../etcd-api/snapshots.js';
import type { Lab } from '../../processes/cluster.js';
import { call } from '../../processes/members.js';
import type { Report } from './report.js';

/** The part of a run that the witness uses. */
interface Run {
  readonly lab: Lab;
  readonly report: Report;
  readonly entrances: readonly string[];
  eventually<T>(what: string, poll: () => Promise<T>): Promise<T>;
}

interface Range {
  readonly kvs?: readonly { readonly key: string; readonly value: string }[];
  readonly more?: boolean;
}

interface SamplePace {
  readonly everyMs: number;
  readonly bytes: number;
}

interface Timed {
  readonly start: number;
  readonly end: number;
  readonly isFailed: boolean;
}

/** Milliseconds between two requests of a client, and until it gives one up. */
const paceMs = 250;
const requestMs = 2_000;
/** Milliseconds for a request that must succeed. */
const patientMs = 30_000;
const pageKeys = 64;
const all = 'witness/';

const hashOf = (value: string): string => createHash('sha256').update(value).digest('base64');
const rangeOf = (prefix: string): Record<'key' | 'range_end', string> => ({
  key: btoa(prefix),
  range_end: btoa(`${prefix.slice(0, -1)}0`),
});

export const isNoSpace = (error: unknown): boolean => /database space exceeded/.test(String(error));

export class Witness {
  /** By key: the hash of its value. */
  readonly acknowledged = new Map<string, string>();
  /** The keys of writes with an unknown outcome. */
  readonly #unknown = new Set<string>();
  readonly #run: Run;
  /** By server: the request of its client that is under way. */
  readonly #underWay = new Map<string, Promise<unknown>>();
  #timer: NodeJS.Timeout | undefined;
  #writes = 0;
  /** The last acknowledged key that no fault will delete. */
  #newest = '';
  #token = '';

  constructor(run: Run) {
    this.#run = run;
  }

  /** Resolves when each server has acknowledged a write. */
  async start(): Promise<void> {
    await this.writeEverywhere();
    let ticks = 0;
    this.#timer = setInterval(() => {
      ticks += 1;
      for (const id of this.#run.entrances.filter((each) => !this.#underWay.has(each))) {
        const request = ticks % 2 === 0 ? this.put(id) : this.getNewest(id);
        const ended = (): boolean => this.#underWay.delete(id);
        this.#underWay.set(id, request.then(ended, ended));
      }
    }, paceMs);
  }

  async stop(): Promise<void> {
    clearInterval(this.#timer);
    await Promise.all(this.#underWay.values());
  }

  /** For a load that has enabled users. */
  async logIn(): Promise<void> {
    const [id = ''] = this.#run.entrances;
    const user = { name: 'root', password: passwords.root };
    this.#token = (await this.call<{ token: string }>(id, 'auth/authenticate', user)).token;
  }

  call<Answer>(id: string, path: string, body: object, timeoutMs = patientMs): Promise<Answer> {
    const { lab } = this.#run;
    return call(lab.named(id), path, body, timeoutMs, { tls: lab.tls, token: this.#token });
  }

  /** @param folder for `deleteFolder`; it ends with a slash */
  async put(id: string, { bytes = 8, timeoutMs = requestMs, folder = '' } = {}): Promise<void> {
    this.#writes += 1;
    const key = `${all}${folder}${this.#writes}`;
    const value = randomBytes(bytes).toString('base64');
    await this.call(id, 'kv/put', { key: btoa(key), value }, timeoutMs).catch((error: unknown) => {
      if (!isNoSpace(error)) this.#unknown.add(key);
      throw error;
    });
    this.acknowledged.set(key, hashOf(value));
    this.#run.report.count('writes');
    if (folder === '') this.#newest = key;
  }

  mayExist(key: string): boolean {
    return this.acknowledged.has(key) || this.#unknown.has(key);
  }

  async writeEverywhere(): Promise<void> {
    for (const id of this.#run.entrances)
      await this.#run.eventually(`${id} takes a write`, () =>
        this.put(id, { timeoutMs: patientMs }),
      );
  }

  /** Writes values of these sizes, many at a time. It gives up after `timeoutMs`: an earlier fault may hold up writes. */
  async putMany(id: string, sizes: readonly number[], timeoutMs: number): Promise<void> {
    const left = [...sizes];
    const deadline = performance.now() + timeoutMs;
    const write = async (): Promise<void> => {
      while (left.length > 0 && performance.now() < deadline)
        await this.put(id, { bytes: left.shift() ?? 0, timeoutMs }).catch(() =>
          setTimeout(requestMs),
        );
    };
    await Promise.all(Array.from({ length: 64 }, write));
  }

  /** An open loop of writes and reads at these servers in turn: a request begins whether or not the one before has ended. */
  sample(ids: readonly string[], durationMs: number, pace: SamplePace): Promise<readonly Timed[]> {
    const send = async (_: unknown, at: number): Promise<Timed> => {
      await setTimeout(at * pace.everyMs);
      const [id = '', start] = [ids[(at >> 1) % ids.length], performance.now()] as const;
      const ended = (isFailed: boolean) => () => ({ start, end: performance.now(), isFailed });
      const request = at % 2 === 1 ? this.getNewest(id) : this.put(id, pace);
      return request.then(ended(false), ended(true));
    };
    return Promise.all(Array.from({ length: durationMs / pace.everyMs }, send));
  }

  /** A strong read must find each write that was acknowledged before it began. */
  async getNewest(id: string): Promise<void> {
    const key = this.#newest;
    const request = { key: btoa(key), keys_only: true };
    const { kvs } = await this.call<Range>(id, 'kv/range', request, requestMs);
    const isFound = kvs?.[0]?.key === request.key;
    this.#run.report.expect(isFound, `a read at ${id} misses ${key}`, 'stale reads');
  }

  /** Returns the revision of the deletion. */
  async deleteFolder(id: string, folder: string): Promise<string> {
    type Deleted = { readonly header: { readonly revision: string } };
    const { header } = await this.call<Deleted>(id, 'kv/deleterange', rangeOf(all + folder));
    for (const key of this.acknowledged.keys())
      if (key.startsWith(all + folder)) this.acknowledged.delete(key);
    return header.revision;
  }

  /** By key: the hash of the value that this server has. */
  async readAll(id: string, folder = ''): Promise<ReadonlyMap<string, string>> {
    const found = new Map<string, string>();
    for (let request = { ...rangeOf(all + folder), limit: pageKeys }; ;) {
      const { kvs = [], more } = await this.call<Range>(id, 'kv/range', request);
      for (const { key, value } of kvs) found.set(atob(key), hashOf(value));
      if (!more) return found;
      request = { ...request, key: btoa(`${atob(kvs.at(-1)?.key ?? '')}\0`) };
    }
  }

  /** No acknowledged write is lost: this server has each key, with its value. */
  async verifyAt(id: string): Promise<void> {
    const expected = [...this.acknowledged];
    const found = await this.#run.eventually(`${id} serves reads`, () => this.readAll(id));
    const lost = expected.flatMap(([key, hash]) => (found.get(key) === hash ? [] : [key]));
    const problem = `${id} lacks ${lost.length} acknowledged writes, from ${lost[0]} on`;
    this.#run.report.expect(lost.length === 0, problem, 'lost writes');
  }
}
