import { noBytes, toMapKey } from '../../base/bytes.js';
import { type Clock, waitAtMost } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { keyAfter } from '../../base/key-order.js';
import { type ReadAhead, readAhead } from '../../base/sequences.js';
import type { Keys, TxnDelete, TxnPut } from '../../gen/keychaindb/v1/kv.js';
import type { Named } from '../../model/operations/key-value.js';
import type { Change } from '../import/source.js';
import type { Replay, Store } from './stores.js';

/* Turns the changes that a watch shows into the writes that make the same revisions in the other store (M5). */

/** More deletions than this are sent as ranges, where keys are adjacent. */
const deletionsMax = 100;
const rangeKeysMin = 16;
const backlogBytesMax = 16 << 20;
/** Memory of a change besides its key and value. */
const overheadBytes = 256;
const batchBytesMax = 2 << 20;

/** The revisions of a store from this one on. */
export async function* revisionsOf(
  store: Pick<Store, 'changes'>,
  from: number,
  signal: AbortSignal,
): AsyncIterable<Replay> {
  for await (const changes of store.changes(from, signal)) {
    let first = 0;
    for (const [at, { revision }] of changes.entries()) {
      if (changes[at + 1]?.revision === revision) continue;
      yield replayOf(revision, changes.slice(first, at + 1));
      first = at + 1;
    }
  }
}

/** A transaction of etcd may put a key and delete it, in either order. */
function replayOf(revision: number, changes: readonly Change[]): Replay {
  const puts = new Map<string, TxnPut>();
  const deletions: TxnDelete[] = [];
  for (const { key, object } of changes) {
    if (object === undefined) {
      puts.delete(toMapKey(key));
      deletions.push({ key });
    } else puts.set(toMapKey(key), { key, ...object });
  }
  return { revision, puts: [...puts.values()], deletions, ranges: [] };
}

export function isLarge({ deletions }: Replay): boolean {
  return deletions.length > deletionsMax;
}

/** Replaces the deletions of adjacent keys by ranges. The copy must have the revision before. */
export async function withRanges(replay: Replay, copy: Pick<Store, 'keysIn'>): Promise<Replay> {
  const sorted = replay.deletions.map(({ key }) => key).sort(Buffer.compare);
  const deleted = new Set(sorted.map(toMapKey));
  // etcd refuses a transaction that puts a key within a range that it deletes.
  const written = replay.puts
    .map(({ key }) => toMapKey(key))
    .sort()
    .reverse();
  const runs: Uint8Array[][] = [[]];
  for await (const { key } of copy.keysIn(rangeOver(sorted), replay.revision - 1)) {
    const name = toMapKey(key);
    let endsRun = !deleted.has(name);
    for (; (written.at(-1) ?? name) < name; written.pop()) endsRun = true;
    if (endsRun && runs.at(-1)?.length !== 0) runs.push([]);
    if (deleted.has(name)) runs.at(-1)?.push(key);
  }
  return {
    ...replay,
    ranges: runs.filter(({ length }) => length >= rangeKeysMin).map(rangeOver),
    deletions: runs
      .filter(({ length }) => length < rangeKeysMin)
      .flat()
      .map((key) => ({ key })),
  };
}

function rangeOver(sorted: readonly Uint8Array[]): Keys {
  return { from: sorted[0] ?? noBytes, to: keyAfter(sorted.at(-1) ?? noBytes), prefix: noBytes };
}

export function bytesOf({ puts, deletions }: Replay): number {
  const all: readonly Named[] = [...puts, ...deletions];
  return all.reduce(
    (sum, { key, value = noBytes }) => sum + overheadBytes + key.length + value.length,
    0,
  );
}

/** Reads revisions ahead while the last ones are written, so that a batch grows with the load. */
export class Backlog {
  readonly #stop = new AbortController();
  readonly #ahead: ReadAhead<Replay>;

  constructor(source: Store, from: number) {
    const revisions = consecutive(source, from, this.#stop.signal);
    this.#ahead = readAhead(revisions, { bytesMax: backlogBytesMax, bytesOf });
  }

  /** Resolves with the number of revisions that wait, when there is one or the time is over. Rejects if the watch has failed. */
  async arrived(clock: Clock, withinMs: number): Promise<number> {
    await waitAtMost(clock, withinMs, this.#ahead.arrived());
    return this.#ahead.waiting.length;
  }

  /** A large revision comes alone. */
  take(most: number): readonly Replay[] {
    let [count, bytes] = [0, 0];
    for (const replay of this.#ahead.waiting) {
      if (count === most || bytes > batchBytesMax || (count > 0 && isLarge(replay))) break;
      count += 1;
      bytes += bytesOf(replay);
      if (isLarge(replay)) break;
    }
    return this.#ahead.take(count);
  }

  close(): void {
    this.#stop.abort();
    void this.#ahead.close();
  }
}

/** Ends only with an error. */
async function* consecutive(
  source: Store,
  from: number,
  signal: AbortSignal,
): AsyncIterable<Replay> {
  let next = from;
  for await (const replay of revisionsOf(source, from, signal)) {
    if (replay.revision !== next)
      throw new KeychainError(
        'COPIES_DIFFER',
        `the revision of ${source.name} went from ${next - 1} to ${replay.revision}`,
      );
    next += 1;
    yield replay;
  }
  throw new KeychainError('NOT_SERVING', `${source.name} has cancelled the watch`);
}
