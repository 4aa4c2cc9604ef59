import { noBytes } from '../../../src/base/bytes.js';
import { type KeychainClient, KeychainError } from '../../../src/client/client.js';
import type { RangeOptions } from '../../../src/client/keychain-client.js';
import type { Transaction } from '../../../src/model/operations/transaction.js';
import { LogFolder } from '../../log/folder.js';
import { type LogEntry, logEntryOf, requestName } from '../revisions/log-entry.js';
import type {
  ListedObject,
  PageOperation,
  RevisionOperation,
  WriteAnswer,
} from '../revisions/operation.js';
import { listedObject, pageOperation } from '../revisions/record.js';
import { isSameObject } from '../revisions/states.js';
import { isCertainlyNotApplied } from './recorder.js';

/** One range, all pages of it; `limit` and `timeoutMs` are those of a page. */
export interface RangeRead extends Pick<RangeOptions, 'limit' | 'node' | 'timeoutMs'> {
  readonly prefix: string;
}

/** Records writes and ranges of clients with their revisions, for the checker of `../revisions`. */
export class RevisionRecorder {
  readonly operations: RevisionOperation[] = [];
  /** By client: pages of ranges. */
  readonly pages = new Map<string, number>();
  /** The newest object of each key that a range showed: most ranges show the same, so they share it. */
  readonly #shown = new Map<string, ListedObject>();

  /** Undefined: the write has no answer. `ask` must send exactly this transaction, or the put or deletion that it stands for. */
  async write(
    client: string,
    transaction: Transaction,
    ask: () => Promise<WriteAnswer>,
  ): Promise<WriteAnswer | undefined> {
    const start = performance.now();
    const asked = { verb: 'write', client, transaction, start } as const;
    try {
      const answer = await ask();
      this.operations.push({ ...asked, end: performance.now(), answer });
      return answer;
    } catch (error) {
      if (!(error instanceof KeychainError)) throw error;
      if (!isCertainlyNotApplied(error)) this.operations.push(asked);
      return undefined;
    }
  }

  /** Returns all entries. Rejects with the error of the client; the pages before it are recorded. */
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
}

/** All entries in the folder of a node, which must have the log from its beginning. */
export async function logOf(dataDir: string): Promise<readonly LogEntry[]> {
  const folder = await LogFolder.open(dataDir);
  try {
    if (folder.start.index > 0) {
      throw new Error(`the log of ${folder.name} has lost its beginning: raise --log-bytes-max`);
    }
    const entries: LogEntry[] = [];
    const keys = new Set<string>();
    for await (const block of folder.blocks()) {
      for (const { request, ...entry } of block.entries) {
        entries.push(logEntryOf({ ...entry, request: request && requestName(request) }, keys));
      }
    }
    return entries;
  } finally {
    await folder.close();
  }
}
