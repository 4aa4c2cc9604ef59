/*
 * Records the requests of clients and their answers, for the checker in `../revisions`. A watch supplies the order of the writes, so
 * the check needs no node that has kept its log. The watch only proposes that order: the recorded writes must explain each change, so a
 * wrong watch cannot make a wrong history pass.
 */
import { setTimeout } from 'node:timers/promises';
import { noBytes, toMapKey } from '../../../src/base/bytes.js';
import {
  type GetResponse,
  type KeychainClient,
  KeychainError,
} from '../../../src/client/client.js';
import type { RangeOptions, Watch } from '../../../src/client/keychain-client.js';
import type { Transaction } from '../../../src/model/operations/transaction.js';
import { checkRevisions, type Finding } from '../revisions/check.js';
import type { LogEntry, LoggedWrite } from '../revisions/log-entry.js';
import {
  type ListedObject,
  noResult,
  type PageOperation,
  type RevisionOperation,
  type WriteAnswer,
} from '../revisions/operation.js';
import { foundObject, listedObject, pageOperation } from '../revisions/record.js';
import { isSameObject } from '../revisions/states.js';

export type Found = Pick<
  GetResponse,
  'value' | 'revision' | 'createRevision' | 'version' | 'served'
>;

/** One range, all pages of it; `limit` and `timeoutMs` are those of a page. */
export interface RangeRead extends Pick<RangeOptions, 'limit' | 'node' | 'timeoutMs'> {
  readonly prefix: string;
}

/** Milliseconds for the last write, and again for the watch to show it. */
const endMs = 120_000;
/** Stands for a revision that changed only keys outside the prefix. */
const foreignWrites: readonly LoggedWrite[] = [{ key: '', value: '' }];
let recorders = 0;

/** Each request rejects with the error of its client. */
export class Recorder {
  /** Of all recorded keys. They must not exist before, and no other client may write them. */
  readonly prefix: string;
  readonly operations: RevisionOperation[] = [];
  /** By client: pages of ranges. */
  readonly pages = new Map<string, number>();
  /** By verb and reason: the requests that failed. */
  readonly failures = new Map<string, number>();
  /** Milliseconds of the longest request, answered or not. */
  longestMs = 0;
  readonly #client: Pick<KeychainClient, 'watch' | 'put'>;
  readonly #watch: Watch;
  readonly #log: Promise<readonly LogEntry[]>;
  readonly #endKey: string;
  /** The newest object of each key that a range showed: most ranges show the same, so they share it. */
  readonly #shown = new Map<string, ListedObject>();

  constructor(client: Pick<KeychainClient, 'watch' | 'put'>, prefix = `recorded/${++recorders}/`) {
    this.prefix = prefix;
    this.#client = client;
    this.#endKey = `${prefix}end`;
    this.#watch = client.watch({ prefix, gather: true, timeoutMs: endMs });
    this.#log = logThrough(this.#endKey, this.#watch);
    // `check` rejects with the error of the watch.
    this.#log.catch(() => undefined);
  }

  /** Ends the recording. The clients must have stopped, and the cluster must take writes. */
  async check(): Promise<readonly Finding[]> {
    const key = this.#endKey;
    await this.put('recorder', key, '', () => this.#client.put(key, '', { timeoutMs: endMs }));
    const log = await Promise.race([this.#log, setTimeout(endMs, undefined, { ref: false })]);
    if (log === undefined) throw new Error(`the watch has not shown ${key} within ${endMs} ms`);
    return checkRevisions(this.operations, log, this.prefix);
  }

  async get(
    client: string,
    key: string,
    ask: () => Promise<Found | undefined>,
  ): Promise<Found | undefined> {
    const start = performance.now();
    const response = await this.#measure('get', ask);
    const found = response && foundObject(response);
    this.operations.push({ verb: 'get', client, key, start, end: performance.now(), found });
    return response;
  }

  put(
    client: string,
    key: string,
    value: string,
    ask: () => Promise<WriteAnswer>,
  ): Promise<WriteAnswer> {
    return this.write(client, { success: [{ put: key, value }] }, ask);
  }

  delete(
    client: string,
    key: string,
    ask: () => Promise<{ readonly revision: number; readonly existed: boolean }>,
  ): Promise<WriteAnswer> {
    return this.write(client, { success: [{ delete: key }] }, async () => {
      const { revision, existed } = await ask();
      return { revision, results: [{ ...noResult, existed }] };
    });
  }

  /** `ask` must send exactly this transaction. A refused write is not recorded, so nothing explains its change if it was applied. */
  async write(
    client: string,
    transaction: Transaction,
    ask: () => Promise<WriteAnswer>,
  ): Promise<WriteAnswer> {
    await this.#watch.ready();
    const asked = { verb: 'write', client, transaction, start: performance.now() } as const;
    try {
      const answer = await this.#measure('write', ask);
      this.operations.push({ ...asked, end: performance.now(), answer });
      return answer;
    } catch (error) {
      if (!isCertainlyNotApplied(error)) this.operations.push(asked);
      throw error;
    }
  }

  /** Returns all entries. If a page fails, the pages before it are recorded. */
  async range(
    name: string,
    client: KeychainClient,
    asked: RangeRead,
  ): Promise<readonly ListedObject[]> {
    const entries: ListedObject[] = [];
    let page: Uint8Array = noBytes;
    let before: PageOperation | undefined;
    do {
      const start = performance.now();
      const found = await client.range({ ...asked, page });
      const { prefix } = asked;
      const times = { start, end: performance.now() };
      const shown = found.entries.map((entry) => this.#show(listedObject(entry)));
      before = pageOperation({ client: name, prefix, before, ...times }, found, shown);
      this.operations.push(before);
      this.pages.set(name, (this.pages.get(name) ?? 0) + 1);
      for (const entry of shown) entries.push(entry);
      page = found.page;
    } while (page.byteLength > 0);
    return entries;
  }

  #show(shown: ListedObject): ListedObject {
    const known = this.#shown.get(shown.key);
    if (known !== undefined && isSameObject(known, shown)) return known;
    this.#shown.set(shown.key, shown);
    return shown;
  }

  async #measure<T>(verb: string, ask: () => Promise<T>): Promise<T> {
    const start = performance.now();
    try {
      return await ask();
    } catch (error) {
      const reason = `${verb} ${error instanceof KeychainError ? error.reason : String(error)}`;
      this.failures.set(reason, (this.failures.get(reason) ?? 0) + 1);
      throw error;
    } finally {
      this.longestMs = Math.max(this.longestMs, Math.round(performance.now() - start));
    }
  }
}

/** One entry for each revision, from the first one through the write of `endKey`. */
async function logThrough(endKey: string, watch: Watch): Promise<readonly LogEntry[]> {
  const log: LogEntry[] = [];
  const append = (revision: number, writes: readonly LoggedWrite[]): number =>
    log.push({ index: log.length + 1, revision, writes });
  let newest = 1;
  for await (const { revision, changes } of watch) {
    for (let other = newest + 1; other < revision; other += 1) append(other, foreignWrites);
    newest = revision;
    const writes = changes.map(({ key, value, deleted }) => ({
      key: toMapKey(key),
      value: deleted ? undefined : toMapKey(value),
    }));
    append(revision, writes);
    if (writes.some(({ key }) => key === endKey)) break;
  }
  return log;
}

/** Does docs/reference/errors.md promise that this failed write was not applied? Without a promise the outcome is unknown. */
function isCertainlyNotApplied(error: unknown): boolean {
  if (!(error instanceof KeychainError)) return false;
  if (error.reason === 'DEADLINE') return true;
  return ['UNAVAILABLE', 'INVALID_ARGUMENT', 'RESOURCE_EXHAUSTED'].includes(error.status);
}
