import { KeychainError, leaveDamage } from '../base/errors.js';
import { EntryId } from '../gen/keychaindb/v1/log.js';
import { BatchWriter, cleanCloseKey, logStartKey, markersMax } from './batch-writer.js';
import { type LogBlock, origin, sameEntry } from './block.js';
import type { StorageEngine } from './engine/engine.js';
import {
  blockKey,
  blocksBetween,
  decodeMarker,
  lastEntry,
  markerPrefix,
  numberOf,
  rangeOfPrefix,
  receiptPrefix,
} from './engine/keys.js';
import { getChecked, nameOf, unseal } from './engine/record.js';
import { EventLog } from './event-log.js';
import { decodeHighWater, type SyncedThrough } from './high-water.js';
import { Records } from './records.js';
import { endsOfStored } from './stored-block.js';

/** An open store. Both parts write through one `BatchWriter`, and end together. */
export interface Store {
  readonly log: EventLog;
  readonly records: Records;
}

/** Synced data is missing or changed: no node may serve from this store, and no coordinator may vote with it. */
export interface Damage {
  readonly kind: 'checksum' | 'gap' | 'behind-high-water';
  /** Names the record and what was expected. */
  readonly message: string;
}

/**
 * Opens a log: walks the blocks since the last clean close, checks every checksum and that nothing is
 * missing between them, looks for lost batches of any age, and compares with the high-water beside the store.
 */
export async function openLog(options: {
  readonly engine: StorageEngine;
  readonly fatal: (error: unknown) => void;
}): Promise<Store & { readonly damage: Damage | undefined }> {
  const { engine, fatal } = options;
  const found = { start: origin, last: origin, marker: 0, receipt: 0 };
  let damage: Damage | undefined;
  try {
    found.start = await readLogStart(engine);
    const receipts = await readReceipts(engine);
    found.receipt = receipts.at(-1) ?? 0;
    // In a store without receipts only the blocks can show a hole.
    found.last = receipts.length === 0 ? found.start : await checkedThrough(engine, found.start);
    const unchecked = blocksBetween(found.last.index, lastEntry);
    // A scan of a damaged table may abort the process. After this call the next opening knows of the damage.
    await engine.verify?.(unchecked).catch(leaveDamage);
    for await (const [key, sealed] of engine.scan(unchecked)) {
      const block = endsOfStored(unseal(key, sealed));
      const gap = gapBefore(block, key, found.last);
      if (gap !== undefined) throw new Gap(gap);
      found.last = block.end;
    }
    const markers = await checkMarkers(engine);
    found.marker = markers.newest;
    refuseLostBatch(receipts);
    const highWater = decodeHighWater(await engine.readHighWater());
    const message = highWater && behindOf(found.last, markers, highWater);
    if (message !== undefined) damage = { kind: 'behind-high-water', message };
  } catch (error) {
    damage = damageOf(error);
  }
  const writer = new BatchWriter(engine, found, fatal);
  return { log: new EventLog(engine, writer, found), records: new Records(engine, writer), damage };
}

/** Says how the store ends before its synced end, if it does. Cuts since the high-water was written made the log shorter on purpose. */
export function behindOf(
  last: EntryId,
  { oldest, newest, cuts }: Markers,
  { entry, marker }: SyncedThrough,
): string | undefined {
  // An old high-water: cuts since then may be among the markers that are not kept any more.
  if (oldest > marker + 1) return undefined;
  let expected = entry;
  for (const cut of cuts) {
    const { index, generation } = cut.after;
    // A log that begins anew after a snapshot may be longer, and of an older generation.
    const isShorter = index < expected.index || generation < expected.generation;
    if (cut.marker > marker && isShorter) expected = cut.after;
  }
  if (last.index < expected.index || last.generation < expected.generation) {
    return `the log ends at entry ${last.index} of generation ${last.generation}; it was synced through ${expected.index} of ${expected.generation} (high-water)`;
  }
  if (newest >= marker) return undefined;
  return `the newest batch without a block is ${newest}; they were synced through ${marker} (high-water)`;
}

/** Why a block can't follow `last` in the log; undefined if it can. */
export function gapBefore(
  block: Pick<LogBlock, 'previous' | 'end'>,
  key: Uint8Array,
  last: EntryId,
): string | undefined {
  const { previous, end } = block;
  if (sameEntry(previous, last) && end.index === numberOf(key)) return undefined;
  return `the block that ends at ${end.index} follows entry ${previous.index} of generation ${previous.generation}; before it stands ${last.index} of ${last.generation}`;
}

class Gap extends Error {}

/** The damage that an error reports; an error that is no damage is thrown again. */
export function damageOf(error: unknown): Damage {
  if (error instanceof Gap) return { kind: 'gap', message: error.message };
  if (error instanceof KeychainError && error.reason === 'CORRUPT') {
    return { kind: 'checksum', message: error.message };
  }
  throw error;
}

/** The numbers of the receipts in a store, in order. A whole store has only that of its newest batch. Throws CORRUPT. */
export async function readReceipts(engine: StorageEngine): Promise<readonly number[]> {
  const numbers: number[] = [];
  for await (const [key, sealed] of engine.scan(rangeOfPrefix(receiptPrefix))) {
    unseal(key, sealed);
    numbers.push(numberOf(key, receiptPrefix.length));
  }
  return numbers;
}

/** Throws the damage of a store with more than one receipt. */
export function refuseLostBatch(receipts: readonly number[]): void {
  const [oldest = 0] = receipts;
  if (receipts.length <= 1) return;
  throw new Gap(`batch ${oldest + 1} of ${receipts.at(-1)} is lost, with all that it wrote`);
}

/** The end of the log at the last clean close, if that block is still there. */
async function checkedThrough(engine: StorageEngine, start: EntryId): Promise<EntryId> {
  const id = await readEntryId(engine, cleanCloseKey);
  const block = id.index > start.index ? await getChecked(engine, blockKey(id.index)) : undefined;
  return block !== undefined && sameEntry(endsOfStored(block).end, id) ? id : start;
}

/** The end of the newest block that was dropped. Throws KeychainError CORRUPT. */
export function readLogStart(engine: StorageEngine): Promise<EntryId> {
  return readEntryId(engine, logStartKey);
}

async function readEntryId(engine: StorageEngine, key: Uint8Array): Promise<EntryId> {
  const bytes = await getChecked(engine, key);
  return bytes === undefined ? origin : EntryId.decode(bytes);
}

/** The markers that are kept, by their numbers. */
interface Markers {
  readonly oldest: number;
  readonly newest: number;
  /** The markers of batches that cut the log, each with the entry that it was cut to. */
  readonly cuts: { readonly marker: number; readonly after: EntryId }[];
}

/** Batches without a block, or with a cut, left numbered markers: a missing number means a lost batch. */
export async function checkMarkers(engine: StorageEngine): Promise<Markers> {
  let oldest = 0;
  let newest = 0;
  const cuts: Markers['cuts'] = [];
  for await (const [key, sealed] of engine.scan(rangeOfPrefix(markerPrefix))) {
    const value = unseal(key, sealed);
    const marker = numberOf(key);
    if (oldest === 0) oldest = marker;
    else if (marker !== newest + 1) {
      throw new Gap(`records are missing: ${nameOf(key)} follows batch ${newest}`);
    }
    newest = marker;
    const after = decodeMarker(value);
    if (after !== undefined) cuts.push({ marker, after });
  }
  if (oldest > Math.max(1, newest - markersMax + 1)) {
    throw new Gap(
      `records are missing: batch ${oldest} is the oldest; they are kept through ${newest}`,
    );
  }
  return { oldest, newest, cuts };
}
