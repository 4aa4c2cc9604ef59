import { keyAfter } from '../../base/key-order.js';
import type { Changes } from '../../client/keychain-client.js';
import { type Moment, readState, type StateAt, type StateRead } from '../../copy/past/cluster.js';
import type { WantedChanges } from '../../copy/past/past.js';
import type { Sources } from '../../copy/undo/prepare.js';
import type { KeyVersion, RangeEntry } from '../../gen/keychaindb/v1/kv.js';
import { namesOf } from '../../model/operations/key-range.js';
import { KeySelection } from '../../model/operations/key-selection.js';
import { fromBase64, keyText } from '../model/key-text.js';
import { keychainErrorOf } from '../model/refusal.js';
import { type KeyRange, rangesWithin } from '../model/rights.js';
import { fromMapKey, noBytes } from './bytes.js';
import { ask, query } from './request.js';
import { extentOfHistory, historyOf, type RangeJson, rangeQuery, storedOf } from './stored.js';
import { watchLines } from './watch.js';

/** Each range of a selection takes a request. With more, the page reads the keys between them, too. */
const rangesMax = 32;

type Past = Sources['past'];

/** The cluster's past for `prepareUndo`, over HTTP. It decides nothing, never reads locally, and knows no archive. */
export class HttpPast implements Past {
  readonly #readable: readonly KeyRange[];
  readonly #signal: AbortSignal;

  constructor(readable: readonly KeyRange[], signal: AbortSignal) {
    this.#readable = readable;
    this.#signal = signal;
  }

  async historyFrom(keys: KeySelection): Promise<number> {
    return Math.max(1, (await extentOfHistory(this.#around(keys), this.#signal)).historyFrom);
  }

  async stateAt(keys: KeySelection, moment: Moment): Promise<StateAt> {
    if (keys.ranges.length <= rangesMax) return readState(this, keys, moment);
    const around = new KeySelection({ ranges: this.#around(keys).map(namesOf) });
    const state = await readState(this, around, moment);
    async function* selected(): AsyncIterable<RangeEntry> {
      for await (const entry of state.entries) if (keys.has(entry.key)) yield entry;
    }
    return { ...state, entries: selected() };
  }

  /** In order within each range that the user may read. Only root selects by author, and root has one range. */
  async *changes({ keys, after = 0, through = 0 }: WantedChanges): AsyncIterable<Changes> {
    for (const range of after < through ? this.#around(keys) : []) {
      try {
        yield* this.#changesIn(range, keys, { from: after + 1, known: through });
      } catch (error) {
        throw keychainErrorOf(error);
      }
    }
  }

  async *versions(key: Uint8Array): AsyncIterable<readonly KeyVersion[]> {
    for (let before: number | undefined, hasMore = true; hasMore;) {
      const page = await historyOf(keyText(key), { limit: 100, before, signal: this.#signal });
      yield page.versions.map(({ isDeleted, time, ...version }) => ({
        ...version,
        deleted: isDeleted,
        time: millisecondsOf(time),
      }));
      before = page.versions.at(-1)?.revision;
      hasMore = page.isCut;
    }
  }

  async range(read: StateRead): Promise<Pick<StateAt, 'revision' | 'time'>> {
    const { revision, time } = await this.#page(read);
    return { revision: Number(revision), time: millisecondsOf(time) };
  }

  async *entries(read: StateRead): AsyncIterable<RangeEntry> {
    for (let next: StateRead | undefined = read; next !== undefined;) {
      const { entries, page }: RangeJson = await this.#page({ limit: 10_000, ...next });
      const decoded = entries.map((entry) => ({ ...storedOf(entry), key: fromBase64(entry.key) }));
      yield* decoded;
      const last = decoded.at(-1);
      next = page !== '' && last ? { ...read, from: keyAfter(last.key) } : undefined;
    }
  }

  #page({
    from = noBytes,
    to,
    revision,
    limit,
    keysOnly,
    withTime,
  }: StateRead): Promise<RangeJson> {
    const range = rangeQuery({ from, to } as KeyRange);
    const path = `/v1/keys?${query({ ...range, revision, limit, keysOnly, withTime })}`;
    return ask(path, { signal: this.#signal });
  }

  async *#changesIn(
    range: KeyRange,
    keys: KeySelection,
    period: Readonly<Record<'from' | 'known', number>>,
  ): AsyncIterable<Changes> {
    for await (const line of watchLines({ range, ...period }, this.#signal)) {
      const revision = Number(line.revision);
      const changes = line.changes
        .map((change) => ({
          ...storedOf(change),
          revision,
          key: fromBase64(change.key),
          deleted: change.deleted,
          previous: undefined,
          time: millisecondsOf(change.time),
          author: change.author,
        }))
        .filter(({ key }) => keys.has(key));
      if (revision <= period.known && changes.length > 0) yield { revision, changes };
      if (revision >= period.known) return;
    }
  }

  /** The readable ranges from the first selected key to the last. */
  #around({ span: { from, to } }: KeySelection): readonly KeyRange[] {
    const bounds = { from: fromMapKey(from), to: to === undefined ? undefined : fromMapKey(to) };
    return rangesWithin(this.#readable, bounds);
  }
}

function millisecondsOf(time: string | undefined): number | undefined {
  return time === undefined ? undefined : Date.parse(time);
}
