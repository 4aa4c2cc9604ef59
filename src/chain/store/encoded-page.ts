import { keyAfter } from '../../base/key-order.js';
import { type KeyRange, namesOf } from '../../model/operations/key-range.js';
import { fieldBytes, varintBytes } from '../../model/operations/record-bytes.js';
import {
  type EncodedPage,
  type EncodedPageOptions,
  isWithinBounds,
} from '../../model/operations/state-read.js';
import type { Visited } from './index-page.js';
import { type Figures, type Ticket, writeVarint } from './version-figures.js';
import { damaged, keyOf, type Located, type VersionStore } from './version-store.js';

/*
 * Pages of a list as the field `kvs` of etcd's RangeResponse. A key with its value is a copy of its record. A key without is written
 * from the index. Neither makes an object for each key.
 */

/** Tags of the field `kvs`, and of the fields of its KeyValue. */
const tags = {
  kvs: 0x12,
  key: 0x0a,
  createRevision: 0x10,
  modRevision: 0x18,
  version: 0x20,
  lease: 0x30,
};
/** Values that a page reads from the disk. Each read takes far more memory than a small value. */
const missesMax = 1_024;
/** Keys that one turn of the event loop looks at: a few milliseconds. */
export const keysPerTurn = 32_768;

export interface ListedState {
  readonly store: VersionStore;
  readonly revision: number;
  /** Lets other work run. Rejects if the store no longer has the state. */
  pause(): Promise<void>;
}

/** Finds the keys of the page and starts their loads in the turn of the call. Measuring the later pages may take further turns. */
export async function encodedPage(
  state: ListedState,
  range: KeyRange,
  options: EncodedPageOptions,
  totalKeys: number,
): Promise<EncodedPage> {
  const { limit, bytesMax, reverse = false, keysOnly = false, bounds } = options;
  const page = keysOnly ? new KeysPage() : new RecordsPage(state.store);
  const total = { keys: 0, bytes: 0 };
  const measure = (bytes: number): void => {
    if (total.keys < totalKeys) total.bytes += fieldBytes(bytes);
    total.keys += 1;
  };
  const next = scanTurn(state, range, options, (found, bytes) => {
    if (total.keys >= limit || page.bytes >= bytesMax || page.isFull) return false;
    page.add(found, bytes);
    measure(bytes);
    return true;
  });
  const { keys } = total;
  const measureRest = async (): Promise<void> => {
    // With bounds, only a further key shows that the list goes on beyond its limit.
    const wanted = totalKeys + (bounds !== undefined && totalKeys > 0 ? 1 : 0);
    const visit = (_: Visited, bytes: number): boolean => {
      if (total.keys >= wanted) return false;
      measure(bytes);
      return true;
    };
    for (let from = next; from !== undefined && total.keys < wanted;) {
      if (from !== next) await state.pause();
      const rest = reverse ? { ...range, to: keyAfter(from) } : { ...range, from };
      from = scanTurn(state, rest, options, visit);
    }
  };
  const [found] = await Promise.all([page.finish(), measureRest()]);
  return { found, keys, next, totalBytes: total.bytes, totalKeys: total.keys };
}

/**
 * Offers the keys within the bounds to `take`, each with the bytes of its KeyValue, until one is refused or the turn is over. Returns
 * the key with which to go on; undefined: the range has no further one.
 */
function scanTurn(
  { store, revision }: ListedState,
  range: KeyRange,
  { reverse = false, keysOnly = false, bounds }: EncodedPageOptions,
  take: (found: Visited, bytes: number) => boolean,
): Uint8Array | undefined {
  let next: Uint8Array | undefined;
  let seen = 0;
  store.index.scan(namesOf(range), revision, reverse, (found) => {
    const { version } = found;
    seen += 1;
    if (seen <= keysPerTurn) {
      // The figures of a damaged version are unknown. A page with values finds that out when it loads the record.
      if (version.isDamaged && (keysOnly || bounds !== undefined))
        store.refuseDamaged(found.name, version);
      if (bounds !== undefined && !isWithinBounds(bounds, version)) return true;
      if (take(found, keysOnly ? bytesWithoutValue(found) : version.bytes)) return true;
    }
    next = keyOf(found.name);
    return false;
  });
  return next;
}

class RecordsPage {
  bytes = 0;
  readonly #store: VersionStore;
  readonly #tickets: Ticket[] = [];
  readonly #sizes: number[] = [];
  /** The versions of the records that the cache lacks. */
  readonly #missing: Located[] = [];

  constructor(store: VersionStore) {
    this.#store = store;
  }

  get isFull(): boolean {
    return this.#missing.length >= missesMax;
  }

  add(found: Visited, bytes: number): void {
    const { version } = found;
    this.#tickets.push(version.ticket);
    this.#sizes.push(bytes);
    this.bytes += fieldBytes(bytes);
    if (!this.#store.isCached(version.ticket)) this.#missing.push([found.name, version.copy()]);
  }

  async finish(): Promise<Uint8Array> {
    const [store, sizes, missing] = [this.#store, this.#sizes, this.#missing];
    const page = Buffer.allocUnsafe(this.bytes);
    const gaps: Uint8Array[] = [];
    let end = 0;
    for (let place = 0; place < sizes.length; place += 1) {
      const bytes = sizes[place] as number;
      const at = writeNumber(page, end, tags.kvs, bytes);
      end = at + bytes;
      const cached = store.cachedRecord(this.#tickets[place] as Ticket, 0, bytes);
      if (cached !== undefined) page.set(cached, at);
      else gaps.push(page.subarray(at, end));
    }
    await store.load(missing, 'list', (record, entry, at) => {
      if (record.length === gaps[at]?.length) gaps[at].set(record);
      else throw damaged(missing[at]?.[0] ?? '', entry, 'has another size than it had');
    });
    return page;
  }
}

class KeysPage {
  bytes = 0;
  readonly isFull = false;
  #page = Buffer.allocUnsafe(1 << 10);

  add({ key, keyLength, version }: Visited, bytes: number): void {
    const end = this.bytes + fieldBytes(bytes);
    if (end > this.#page.length) this.#page = Buffer.concat([this.#page], 2 * end);
    const page = this.#page;
    let at = writeNumber(page, this.bytes, tags.kvs, bytes);
    at = writeNumber(page, at, tags.key, keyLength);
    for (let place = 0; place < keyLength; place += 1) page[at++] = key[place] as number;
    if (version.createRevision > 0)
      at = writeNumber(page, at, tags.createRevision, version.createRevision);
    at = writeNumber(page, at, tags.modRevision, version.revision);
    at = writeNumber(page, at, tags.version, version.version);
    if (version.hasLease) writeLease(page, at, version);
    this.bytes = end;
  }

  finish(): Uint8Array {
    return this.#page.subarray(0, this.bytes);
  }
}

function bytesWithoutValue({ keyLength, version }: Visited): number {
  const { createRevision, revision, leaseLow } = version;
  const numbers = 2 + varintBytes(revision) + varintBytes(version.version);
  const created = createRevision > 0 ? 1 + varintBytes(createRevision) : 0;
  const upper = upperBitsOfLease(version);
  const lease = upper > 0 ? 5 + varintBytes(upper) : leaseLow > 0 ? 1 + varintBytes(leaseLow) : 0;
  return fieldBytes(keyLength) + numbers + created + lease;
}

/** The first four bytes of a varint have the lowest 28 bits. The rest of an id is exact in a double. */
function upperBitsOfLease({ leaseHigh, leaseLow }: Figures): number {
  return 16 * leaseHigh + (leaseLow >>> 28);
}

function writeLease(target: Uint8Array, offset: number, version: Figures): void {
  const [upper, lower] = [upperBitsOfLease(version), version.leaseLow & 0xfff_ffff];
  if (upper === 0) {
    writeNumber(target, offset, tags.lease, lower);
    return;
  }
  target[offset] = tags.lease;
  for (let place = 0; place < 4; place += 1)
    target[offset + 1 + place] = (lower >>> (7 * place)) | 0x80;
  writeVarint(target, offset + 5, upper);
}

/** Returns the offset after the number. */
function writeNumber(target: Uint8Array, offset: number, tag: number, value: number): number {
  target[offset] = tag;
  return writeVarint(target, offset + 1, value);
}
