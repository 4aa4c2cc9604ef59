import { noBytes, toMapKey } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { type KeyRange, type NameRange, namesOf } from '../../model/operations/key-range.js';
import type { Entry, StoredKeys } from '../../model/operations/key-state.js';
import type { KeyValue } from '../../model/operations/key-value.js';
import type {
  EncodedPage,
  KeyVersion,
  Page,
  PageOptions,
  StateKeys,
} from '../../model/operations/state-read.js';
import { noRow, type Row } from './key-index.js';
import { damaged, keyOf, type Located, type Purpose, type VersionStore } from './version-store.js';

type Objects = readonly (readonly [key: Uint8Array, object: KeyValue])[];

/** Field 2 of a message, with a length: the `kvs` of etcd's RangeResponse. */
const kvsTag = 0x12;
/** Values that an encoded page reads from the disk. Each read takes far more memory than a small value. */
const missesMax = 1_024;

/**
 * The keys at one committed revision (R20). Each method finds its versions and starts its loads in the turn of the call, so its
 * answer is right if the store had that state at the call. Methods throw CORRUPT.
 */
export class StoredState implements StateKeys {
  readonly revision: number;
  readonly #store: VersionStore;

  constructor(store: VersionStore, revision: number) {
    this.#store = store;
    this.revision = revision;
  }

  count(range: KeyRange): number {
    return this.#store.index.count(namesOf(range), this.revision);
  }

  async page(
    range: KeyRange,
    options: PageOptions,
    purpose: Purpose = 'list',
  ): Promise<Page<Objects>> {
    const store = this.#store;
    const { rows } = store.index;
    const { limit, bytesMax, reverse = false, keysOnly = false } = options;
    const located: Located[] = [];
    let next: string | undefined;
    let bytes = 0;
    store.index.scan(namesOf(range), this.revision, reverse, (name, row) => {
      if (located.length >= limit || bytes >= bytesMax) next = name;
      else located.push([name, row]);
      bytes += name.length + (keysOnly ? 0 : rows.valueBytes.of(row));
      return next === undefined;
    });
    if (keysOnly) for (const [name, row] of located) store.refuseDamaged(name, row);
    const loaded = keysOnly
      ? located.map(([, row]) => rows.describe(row))
      : await store.objects(located, purpose);
    const found = located.map(([name], at) => [keyOf(name), loaded[at] as KeyValue] as const);
    return { found, keys: located.length, next: next === undefined ? undefined : keyOf(next) };
  }

  async encodedPage(
    range: KeyRange,
    { limit, bytesMax, reverse = false }: PageOptions,
    totalKeys: number,
  ): Promise<EncodedPage> {
    const store = this.#store;
    const { rows } = store.index;
    const located: Located[] = [];
    let next: string | undefined;
    let [pageBytes, totalBytes, keys, misses] = [0, 0, 0, 0];
    store.index.scan(namesOf(range), this.revision, reverse, (name, row) => {
      const bytes = fieldBytes(rows.bytes.of(row));
      if (keys < limit && pageBytes < bytesMax && misses < missesMax) {
        located.push([name, row]);
        pageBytes += bytes;
        if (rows.cached.of(row) === 0) misses += 1;
      } else next ??= name;
      if (keys < totalKeys) totalBytes += bytes;
      keys += 1;
      return next === undefined || keys < totalKeys;
    });
    return {
      found: await this.#encode(located, pageBytes),
      keys: located.length,
      next: next === undefined ? undefined : keyOf(next),
      totalBytes,
    };
  }

  /** The writes of a key through a revision, newest first, back to the state at which history begins. */
  async versions(
    key: Uint8Array,
    range: { readonly through: number; readonly historyFrom: number },
    { limit, bytesMax }: Pick<PageOptions, 'limit' | 'bytesMax'>,
  ): Promise<{ readonly versions: readonly KeyVersion[]; readonly more: boolean }> {
    const { rows } = this.#store.index;
    const { through, historyFrom } = range;
    const unreadable = this.#store.whyUnreadable(historyFrom);
    if (unreadable !== undefined) throw unreadable;
    const name = toMapKey(key);
    const versions: Promise<KeyVersion>[] = [];
    let row = through < historyFrom ? noRow : this.#store.index.newest(name);
    while (rows.revision.of(row) > through) row = rows.previous.of(row);
    let [bytes, more] = [0, false];
    while (rows.exists(row) || rows.revision.of(row) > historyFrom) {
      more = versions.length >= limit || bytes >= bytesMax;
      if (more) break;
      const revision = rows.revision.of(row);
      const loading = rows.exists(row) ? this.#store.object(name, row, 'list') : undefined;
      versions.push(Promise.resolve(loading).then((object) => ({ revision, object })));
      bytes += rows.valueBytes.of(row);
      row = revision > historyFrom ? rows.previous.of(row) : noRow;
    }
    return { versions: await Promise.all(versions), more };
  }

  async #encode(located: readonly Located[], pageBytes: number): Promise<Buffer> {
    const store = this.#store;
    const page = Buffer.allocUnsafe(pageBytes);
    const missing: Located[] = [];
    const gaps: Uint8Array[] = [];
    let end = 0;
    for (const [name, row] of located) {
      const bytes = store.index.rows.bytes.of(row);
      const at = writeFieldHead(page, end, bytes);
      end = at + bytes;
      const cached = store.cachedRecord(row);
      if (cached !== undefined) page.set(cached, at);
      else {
        missing.push([name, row]);
        gaps.push(page.subarray(at, end));
      }
    }
    await store.load(missing, 'list', (record, entry, at) => {
      if (record.length === gaps[at]?.length) gaps[at].set(record);
      else throw damaged(missing[at]?.[0] ?? '', entry, 'has another size than it had');
    });
    return page;
  }
}

/** Bytes that one decision may load from the disk. */
const loadedBytesMax = 64 << 20;

/**
 * The keys at one revision for a decision, which can't wait for the disk. A value that is not in memory is noted as missing, and so
 * is a damaged version. The caller then loads the missing values, and decides again.
 */
export class DecisionState implements StoredKeys {
  /** Bytes that `load` would read. */
  missingBytes = 0;
  readonly #store: VersionStore;
  readonly #revision: () => number;
  #missing: Map<string, Row> | undefined;
  #loaded: Map<string, KeyValue> | undefined;
  #loadedBytes = 0;

  constructor(store: VersionStore, revision: () => number) {
    this.#store = store;
    this.#revision = revision;
  }

  get lacksValues(): boolean {
    return this.#missing !== undefined;
  }

  find(name: string, withValue = false): KeyValue | undefined {
    const store = this.#store;
    const row = store.index.find(name, this.#revision());
    if (row === noRow) return undefined;
    if (!withValue) return this.#describe(name, row);
    const loaded = this.#loaded?.get(name);
    if (loaded?.index === store.index.rows.entry.of(row)) return loaded;
    return store.cachedObject(row) ?? this.#miss(name, row);
  }

  valueBytes(name: string): number {
    const { index } = this.#store;
    return index.rows.valueBytes.of(index.find(name, this.#revision()));
  }

  count(range: NameRange): number {
    return this.#store.index.count(range, this.#revision());
  }

  entries(range: NameRange, limit: number, reverse: boolean): readonly Entry[] {
    const entries: Entry[] = [];
    this.#store.index.scan(range, this.#revision(), reverse, (name, row) => {
      return entries.length < limit && entries.push([name, this.#describe(name, row)]) > 0;
    });
    return entries;
  }

  /** Call this in the turn in which the values were missed. Rejects with REQUEST_TOO_LARGE and CORRUPT. */
  async load(): Promise<void> {
    const missing = [...(this.#missing ?? [])];
    this.#loadedBytes += this.missingBytes;
    [this.#missing, this.missingBytes] = [undefined, 0];
    if (this.#loadedBytes > loadedBytesMax) {
      const message = `the transaction needs more than ${loadedBytesMax} bytes from the disk: name fewer keys at once; nothing was applied`;
      throw new KeychainError('REQUEST_TOO_LARGE', message);
    }
    const loads = missing.map(async ([name, row]) => {
      this.#store.refuseDamaged(name, row);
      const object = await this.#store.object(name, row);
      this.#loaded ??= new Map();
      this.#loaded.set(name, object);
    });
    await Promise.all(loads);
  }

  #describe(name: string, row: Row): KeyValue {
    const { rows } = this.#store.index;
    return rows.bytes.of(row) === 0 ? this.#miss(name, row) : rows.describe(row);
  }

  #miss(name: string, row: Row): KeyValue {
    const { rows } = this.#store.index;
    this.#missing ??= new Map();
    if (!this.#missing.has(name)) this.missingBytes += rows.bytes.of(row);
    this.#missing.set(name, row);
    return rows.describe(row);
  }
}

function fieldBytes(length: number): number {
  let bytes = 2 + length;
  for (let rest = length >>> 7; rest > 0; rest >>>= 7) bytes += 1;
  return bytes;
}

/** Returns the offset of the content. */
function writeFieldHead(target: Uint8Array, offset: number, length: number): number {
  let at = offset;
  target[at] = kvsTag;
  let rest = length;
  for (at += 1; rest > 0x7f; at += 1, rest >>>= 7) target[at] = (rest & 0x7f) | 0x80;
  target[at] = rest;
  return at + 1;
}

/** Keys and bytes that a walk over a whole state reads at a time. */
const walkPage = { limit: 1_024, bytesMax: 1 << 20 };

/**
 * All objects of a state in the order of their keys, page by page.
 * @param check called before each page; it throws if the store no longer has the state
 */
export async function* pagesOfState(
  state: StoredState,
  {
    bytesMax = walkPage.bytesMax,
    purpose,
  }: { readonly bytesMax?: number; readonly purpose?: Purpose },
  check: () => void = () => undefined,
): AsyncIterable<Objects> {
  const options = { ...walkPage, bytesMax };
  for (let from: Uint8Array | undefined = noBytes; from !== undefined; ) {
    check();
    const range: KeyRange = { from, to: undefined };
    const { found, next } = await state.page(range, options, purpose);
    yield found;
    from = next;
  }
}
