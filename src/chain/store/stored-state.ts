import { noBytes, toMapKey } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { type KeyRange, type NameRange, namesOf } from '../../model/operations/key-range.js';
import type { Detail, Entry, Size, StoredKeys } from '../../model/operations/key-state.js';
import type { KeyValue } from '../../model/operations/key-value.js';
import type {
  EncodedPage,
  EncodedPageOptions,
  FolderSize,
  KeyVersion,
  Page,
  PageOptions,
  StateKeys,
} from '../../model/operations/state-read.js';
import { encodedPage, type ListedState } from './encoded-page.js';
import { foldersFrom, keysInStepMax } from './folder-sizes.js';
import type { Figures } from './version-figures.js';
import { keyOf, type Located, type Purpose, type VersionStore } from './version-store.js';

type Objects = readonly (readonly [key: Uint8Array, object: KeyValue])[];

/**
 * The keys at one committed revision (R20). Each method finds its versions and starts its loads in the turn of the call, so its
 * answer is right if the store had that state at the call. Methods throw CORRUPT.
 */
export class StoredState implements StateKeys {
  readonly revision: number;
  readonly #store: VersionStore;
  readonly #pause: ListedState['pause'];
  /** Keys that `folders` has visited since the last pause, for any prefix. */
  #visited = 0;

  /** @param pause between the turns in which a long list is measured */
  constructor(
    store: VersionStore,
    revision: number,
    pause: ListedState['pause'] = async () => undefined,
  ) {
    this.#pause = pause;
    this.#store = store;
    this.revision = revision;
  }

  count(range: KeyRange): number {
    return this.#store.index.count(namesOf(range), this.revision);
  }

  measure(range: KeyRange): Size {
    return this.#store.index.measure(namesOf(range), this.revision);
  }

  async folders(prefix: Uint8Array, visit: (folder: FolderSize) => void): Promise<void> {
    const name = toMapKey(prefix);
    for (let from: string | undefined = name; from !== undefined;) {
      if (this.#visited >= keysInStepMax) {
        this.#visited = 0;
        await this.#pause();
      }
      const step = foldersFrom(this.#store.index, { prefix: name, from }, this.revision);
      for (const folder of step.folders) visit(folder);
      from = step.next;
      this.#visited += step.visited;
    }
  }

  async page(
    range: KeyRange,
    options: PageOptions,
    purpose: Purpose = 'list',
  ): Promise<Page<Objects>> {
    const store = this.#store;
    const { limit, bytesMax, reverse = false, keysOnly = false } = options;
    const located: Located[] = [];
    let next: string | undefined;
    let bytes = 0;
    store.index.scan(namesOf(range), this.revision, reverse, ({ name, version }) => {
      if (located.length >= limit || bytes >= bytesMax) next = name;
      else located.push([name, version.copy()]);
      bytes += name.length + (keysOnly ? 0 : version.valueBytes);
      return next === undefined;
    });
    if (keysOnly) for (const [name, version] of located) store.refuseDamaged(name, version);
    const loaded = keysOnly
      ? located.map(([, version]) => version.describe())
      : await store.objects(located, purpose);
    const found = located.map(([name], at) => [keyOf(name), loaded[at] as KeyValue] as const);
    return { found, keys: located.length, next: next === undefined ? undefined : keyOf(next) };
  }

  encodedPage(
    range: KeyRange,
    options: EncodedPageOptions,
    totalKeys: number,
  ): Promise<EncodedPage> {
    const state = { store: this.#store, revision: this.revision, pause: this.#pause };
    return encodedPage(state, range, options, totalKeys);
  }

  /** The writes of a key through a revision, newest first, back to the state at which history begins. */
  async versions(
    key: Uint8Array,
    range: { readonly through: number; readonly historyFrom: number },
    { limit, bytesMax }: Pick<PageOptions, 'limit' | 'bytesMax'>,
  ): Promise<{ readonly versions: readonly KeyVersion[]; readonly more: boolean }> {
    const { through, historyFrom } = range;
    const unreadable = this.#store.whyUnreadable(historyFrom);
    if (unreadable !== undefined) throw unreadable;
    const name = toMapKey(key);
    const versions: Promise<KeyVersion>[] = [];
    let [bytes, more] = [0, false];
    for (const version of through < historyFrom ? [] : this.#store.index.history(name, through)) {
      const { exists, revision } = version;
      if (!exists && revision <= historyFrom) break;
      more = versions.length >= limit || bytes >= bytesMax;
      if (more) break;
      const loading = exists ? this.#store.object(name, version, 'list') : undefined;
      versions.push(Promise.resolve(loading).then((object) => ({ revision, object })));
      bytes += version.valueBytes;
      if (revision <= historyFrom) break;
    }
    return { versions: await Promise.all(versions), more };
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
  readonly #isLastCopy: () => boolean;
  #missing: Map<string, Figures> | undefined;
  #loaded: Map<string, KeyValue> | undefined;
  #loadedBytes = 0;

  /** @param isLastCopy no other member could take the write, so it may replace a version that is damaged here */
  constructor(store: VersionStore, revision: () => number, isLastCopy = (): boolean => true) {
    this.#isLastCopy = isLastCopy;
    this.#store = store;
    this.#revision = revision;
  }

  get lacksValues(): boolean {
    return this.#missing !== undefined;
  }

  find(name: string, detail?: Detail): KeyValue | undefined {
    const store = this.#store;
    const version = store.index.find(name, this.#revision());
    if (version === undefined) return undefined;
    if (detail !== 'value') return this.#describe(name, version, detail);
    const loaded = this.#loaded?.get(name);
    if (loaded?.index === version.entry) return loaded;
    return store.cachedObject(version) ?? this.#miss(name, version);
  }

  valueBytes(name: string): number {
    return this.#store.index.find(name, this.#revision())?.valueBytes ?? 0;
  }

  recordBytes(name: string): number | undefined {
    return this.#store.index.find(name, this.#revision())?.bytes;
  }

  count(range: NameRange): number {
    return this.#store.index.count(range, this.#revision());
  }

  measure(range: NameRange): Size {
    return this.#store.index.measure(range, this.#revision());
  }

  entries(range: NameRange, limit: number, reverse: boolean, detail?: Detail): readonly Entry[] {
    const entries: Entry[] = [];
    this.#store.index.scan(range, this.#revision(), reverse, ({ name, version }) => {
      return (
        entries.length < limit && entries.push([name, this.#describe(name, version, detail)]) > 0
      );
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
    const loads = missing.map(async ([name, version]) => {
      this.#store.refuseDamaged(name, version);
      const object = await this.#store.object(name, version);
      this.#loaded ??= new Map();
      this.#loaded.set(name, object);
    });
    await Promise.all(loads);
  }

  #describe(name: string, version: Figures, detail: Detail | undefined): KeyValue {
    if (!version.isDamaged) return version.describe();
    if (detail === 'presence' && this.#isLastCopy()) return { ...version.describe(), version: 0 };
    return this.#miss(name, version);
  }

  #miss(name: string, version: Figures): KeyValue {
    this.#missing ??= new Map();
    if (!this.#missing.has(name)) this.missingBytes += version.bytes;
    this.#missing.set(name, version.copy());
    return version.describe();
  }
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
  for (let from: Uint8Array | undefined = noBytes; from !== undefined;) {
    check();
    const range: KeyRange = { from, to: undefined };
    const { found, next } = await state.page(range, options, purpose);
    yield found;
    from = next;
  }
}
