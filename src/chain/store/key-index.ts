import { assert } from '../../base/assert.js';
import type { Version } from '../../gen/keychaindb/v1/log.js';
import type { NameRange } from '../../model/operations/key-range.js';
import type { Size } from '../../model/operations/key-state.js';
import { tombstone } from '../ledger/fold.js';
import { Cursor, entryBytesMax, Page, type Tally, tally, type Visited } from './index-page.js';
import { fillMax, PageList, Run } from './page-list.js';
import { Figures, figuresBytesMax, type Ticket } from './version-figures.js';

/*
 * Every key in order, with all its committed versions that the store keeps, and without values. A name is a key as `toMapKey` gives it.
 *
 * The versions lie in sorted pages of bytes outside the V8 heap (index-page.ts), and those of one key may span pages. Entries move,
 * so a caller gets copies of their figures, and names a version by its key and its log entry. Pages are ordered by key and revision, so
 * an old version is found as fast as the newest.
 *
 * The deletion of a range only marks the pages that lie within it, so a million keys go in a millisecond. Reads respect the mark. The
 * page gets its tombstones when it is next changed.
 */

/** A version that has left the index. */
interface Pruned {
  readonly name: string;
  readonly entry: number;
  readonly isDeletion: boolean;
  readonly bytes: number;
}

/** One step of `prune` ends after so many versions, or so many pages. */
const prunedMax = 1_024;
const prunedPagesMax = 64;
/** `prune` fills a page that is at most so full up to the second share. */
const sparseFill = 0.6;
const refilled = 0.8;

interface KeyIndexOptions {
  readonly pageBytes?: number | undefined;
  /** Called with the ticket of each put that is no longer the newest version of its key. */
  readonly replaced?: (ticket: Ticket) => void;
}

/** The first and the last page of a range. */
interface Span extends NameRange {
  readonly first: number;
  readonly last: number;
}

export class KeyIndex {
  readonly live: Tally = { keys: 0, bytes: 0, entrySum: 0 };
  /** The number of all versions, and the bytes of their records. */
  versions = 0;
  bytes = 0;
  readonly #pages: PageList;
  readonly #replaced: KeyIndexOptions['replaced'];
  /** Pages with a `deletion`. Each write settles one, so that the value cache learns which versions are dead. */
  #unsettled: Page[] = [];
  /** For work that calls no visitor meanwhile. */
  readonly #cursor = new Cursor();
  readonly #run = new Run();
  readonly #scratch = new Uint8Array(figuresBytesMax);

  constructor({ pageBytes = 4_096, replaced }: KeyIndexOptions = {}) {
    this.#pages = new PageList(pageBytes);
    this.#replaced = replaced;
  }

  get pastVersions(): number {
    return this.versions - this.live.keys;
  }

  get memoryBytes(): number {
    return this.#pages.memoryBytes;
  }

  /** The version of a key in the state at a revision; undefined: the key did not exist. */
  find(name: string, revision = Infinity): Figures | undefined {
    const cursor = this.#cursor;
    if (!this.#seek(name, revision)) return undefined;
    const { deletion } = cursor.page;
    if (deletion !== undefined && deletion.revision <= revision) return undefined;
    const version = cursor.read(new Figures());
    return version.exists ? version : undefined;
  }

  /** The put of a key by a log entry; undefined: the index does not have it. */
  writtenBy(name: string, entry: number): Figures | undefined {
    if (!this.#seek(name, Infinity, entry)) return undefined;
    const version = this.#cursor.read(new Figures());
    return version.exists && version.entry === entry ? version : undefined;
  }

  /** The writes of a key through a revision, newest first, with its deletions. The index must not change meanwhile. */
  *history(name: string, revision = Infinity): Iterable<Figures> {
    const cursor = new Cursor();
    let place = this.#settledPlace(name, revision);
    if (!cursor.seek(this.#pages.at(place), name, revision, Infinity)) return;
    do {
      yield cursor.read(new Figures());
      if (cursor.next < cursor.page.end) cursor.moveTo(cursor.next);
      else {
        place += 1;
        if (place === this.#pages.length) return;
        cursor.page = this.#pages.at(place);
        cursor.moveTo(0);
      }
    } while (!cursor.isNewest);
  }

  /** Adds the newest version of a key. */
  add(name: string, version: Figures): void {
    const unsettled = this.#unsettled.pop();
    if (unsettled?.deletion !== undefined)
      this.#settledPlace(unsettled.lastName, Infinity, unsettled.lastEntry);
    const place = this.#settledPlace(name);
    const page = this.#pages.at(place);
    const cursor = this.#cursor;
    const previous = cursor.seek(page, name, Infinity, Infinity) ? cursor.read() : undefined;
    if (previous !== undefined) {
      assert(version.entry > previous.entry, 'a key gets its versions in the order of the log');
      this.#retire(page, previous);
    }
    if (version.exists !== (previous?.exists ?? false))
      page.countedAt = Math.max(page.countedAt, version.revision);
    page.writtenAt = Math.max(page.writtenAt, version.revision);
    tally(page, version, 1);
    tally(this.live, version, 1);
    page.versions += 1;
    this.versions += 1;
    this.bytes += version.bytes;
    if (page.end + name.length - cursor.sharedBefore + entryBytesMax <= page.data.length) {
      cursor.insert(name, version, this.#scratch);
      return;
    }
    this.#overflow(place, name, Infinity, () => cursor.insert(name, version, this.#scratch));
  }

  /** Lets `edit` change the ticket and the address of a put, if the index still has it. */
  update(name: string, entry: number, edit: (version: Figures, isNewest: boolean) => void): void {
    const cursor = this.#cursor;
    const place = this.#settledPlace(name, Infinity, entry);
    const page = this.#pages.at(place);
    if (!cursor.seek(page, name, Infinity, entry)) return;
    const version = cursor.read();
    if (version.entry !== entry || !version.exists) return;
    const { address } = version;
    edit(version, cursor.isNewest);
    const overwrite = (): void => cursor.overwrite(version, this.#scratch);
    if (address === version.address || page.end + entryBytesMax <= page.data.length) overwrite();
    else this.#overflow(place, name, entry, overwrite);
  }

  /** Deletes the keys of a range. Their tombstones have no records of their own. */
  deleteRange(range: NameRange & Version): void {
    const { revision, index } = range;
    const deletion = Figures.of({ ...tombstone, revision, index }, 0);
    const span = this.#spanOf(range);
    // Backwards, since a page at the edge may become several.
    for (let place = span.last; place >= span.first; place -= 1) {
      const page = this.#pages.at(place);
      if (page.keys === 0) continue;
      page.countedAt = revision;
      page.writtenAt = revision;
      if (place > span.first && place < span.last) {
        this.versions += page.keys;
        addTally(this.live, page, -1);
        addTally(page, page, -1);
        page.deletion = deletion;
        this.#unsettled.push(page);
        continue;
      }
      const end = this.#enter(this.#cursor, span, place);
      const begin = this.#cursor.at;
      this.#addTombstones(place, deletion, ({ at, version }) => {
        if (at < begin || at >= end) return false;
        this.versions += 1;
        tally(this.live, version, -1);
        return true;
      });
    }
  }

  /** Visits the keys of the state at a revision in order, until `visit` returns false. It must not change the index. Makes no objects. */
  scan(
    range: NameRange,
    revision: number,
    reverse: boolean,
    visit: (found: Visited) => boolean,
  ): void {
    const span = this.#spanOf(range);
    const { first, last } = span;
    const cursor = new Cursor();
    const step = reverse ? -1 : 1;
    for (let place = reverse ? last : first; place >= first && place <= last; place += step) {
      const { keys, countedAt } = this.#pages.at(place);
      if (keys === 0 && countedAt <= revision) continue;
      const end = this.#enter(cursor, span, place);
      const goesOn = reverse
        ? this.#visitBackwards(cursor, end, revision, visit)
        : this.#visit(cursor, end, revision, visit);
      if (!goesOn) return;
    }
  }

  /** The last key of at most so many pages, each with the number of live keys that it stands for. */
  *sample(most: number): Iterable<readonly [name: string, keys: number]> {
    const stride = Math.ceil(this.#pages.length / most);
    for (let place = 0; place < this.#pages.length; place += stride) {
      const { lastName, keys } = this.#pages.at(place);
      if (keys > 0) yield [lastName, keys * stride];
    }
  }

  /** Looks at single keys only in the first and the last page, and in pages that gained or lost a key after the revision. */
  count(range: NameRange, revision: number): number {
    return this.#sum(range, revision, false).keys;
  }

  /** As `count`, with the bytes. It also looks into the pages in which a key was overwritten after the revision. */
  measure(range: NameRange, revision: number): Size {
    return this.#sum(range, revision, true);
  }

  #sum(range: NameRange, revision: number, needsBytes: boolean): Size {
    const span = this.#spanOf(range);
    const { first, last } = span;
    const cursor = new Cursor();
    const sum = { keys: 0, bytes: 0 };
    const visit = ({ version }: Visited): boolean => {
      sum.keys += 1;
      sum.bytes += version.bytes;
      return true;
    };
    for (let place = first; place <= last; place += 1) {
      const { keys, bytes, countedAt, writtenAt } = this.#pages.at(place);
      const isWhole = keys === 0 || (place > first && place < last);
      if (isWhole && (needsBytes && keys > 0 ? writtenAt : countedAt) <= revision) {
        sum.keys += keys;
        sum.bytes += bytes;
      } else this.#visit(cursor, this.#enter(cursor, span, place), revision, visit);
    }
    return sum;
  }

  /**
   * Removes the versions that neither the state after an entry nor any later state shows, in steps. It begins with the last page, so
   * each key loses its oldest versions first. The index may change between two steps.
   */
  *prune(entry: number): Iterable<readonly Pruned[]> {
    const pages = this.#pages;
    let pruned: Pruned[] = [];
    for (let place = pages.length - 1, visited = 1; place >= 0; place -= 1, visited += 1) {
      if (pages.at(place).deletion !== undefined) place += this.#settle(place) - 1;
      pruned.push(...this.#prunePage(place, entry).reverse());
      if (place === 0 || (pruned.length < prunedMax && visited % prunedPagesMax !== 0)) continue;
      const { lastName, lastEntry } = pages.at(place - 1);
      yield pruned;
      pruned = [];
      place = pages.search(lastName, Infinity, lastEntry) + 1;
    }
    // Without writes, the list would keep the bytes of all pages that were settled here.
    this.#unsettled = this.#unsettled.filter(({ deletion }) => deletion !== undefined);
    yield pruned;
  }

  /** The versions through an entry, in chunks for `load`. Between two chunks the index may gain versions, but must lose none. */
  *chunksThrough(
    entry: number,
    chunkBytes: number,
  ): Iterable<{ readonly entries: Uint8Array; readonly versions: number }> {
    const pages = this.#pages;
    const run = new Run();
    let versions = 0;
    /** The entries of the first page before this offset are in the chunk before. */
    let begin = 0;
    for (let place = 0; place < pages.length;) {
      if (pages.at(place).deletion !== undefined) this.#settle(place);
      const page = pages.at(place);
      run.appendEdited(page, ({ at, version }, add) => {
        if (at < begin || version.entry > entry) return;
        version.ticket = 0;
        add(version);
        versions += 1;
      });
      [place, begin] = [place + 1, 0];
      const isLast = place === pages.length;
      if (versions === 0 || (run.page.end < chunkBytes && !isLast)) continue;
      const { lastName, lastEntry } = page;
      yield { entries: run.page.data.slice(0, run.page.end), versions };
      if (isLast) return;
      run.clear();
      versions = 0;
      place = this.#settledPlace(lastName, Infinity, lastEntry - 1);
      this.#cursor.seek(pages.at(place), lastName, Infinity, lastEntry - 1);
      begin = this.#cursor.at;
    }
  }

  /** Appends a chunk of `chunksThrough`. Returns false if it has a damaged version. */
  load(entries: Uint8Array): boolean {
    if (entries.length === 0) return true;
    const run = new Page(entries);
    [run.end, run.countedAt] = [entries.length, Infinity];
    let isIntact = true;
    const each = (version: Figures): void => {
      this.bytes += version.bytes;
      isIntact &&= !version.isDamaged;
    };
    const count = this.versions === 0 ? 1 : 0;
    const cut = { place: this.#pages.length - count, count, fill: fillMax, each };
    for (const page of this.#pages.replace(run, cut)) {
      addTally(this.live, page, 1);
      this.versions += page.versions;
    }
    return isIntact;
  }

  #seek(name: string, revision: number, entry = Infinity): boolean {
    const page = this.#pages.at(this.#pages.search(name, revision, entry));
    return this.#cursor.seek(page, name, revision, entry);
  }

  #spanOf({ from, to }: NameRange): Span {
    const last = to === undefined ? this.#pages.length - 1 : this.#pages.search(to);
    return { from, to, first: this.#pages.search(from), last };
  }

  /** Moves a cursor to the first entry of a range in a page. Returns the offset at which the range ends there. */
  #enter(cursor: Cursor, { from, to, first, last }: Span, place: number): number {
    const page = this.#pages.at(place);
    let { end } = page;
    if (place === last && to !== undefined) {
      cursor.seek(page, to, Infinity, Infinity);
      end = cursor.at;
    }
    if (place === first) {
      cursor.seek(page, from, Infinity, Infinity);
      cursor.takePrefix(from);
    } else [cursor.page, cursor.at] = [page, 0];
    return end;
  }

  #visit(
    cursor: Cursor,
    end: number,
    revision: number,
    visit: (found: Visited) => boolean,
  ): boolean {
    for (let { at } = cursor; at < end; at = cursor.next) {
      cursor.moveTo(at);
      cursor.takeKey();
      if (cursor.isNewest && this.#readAt(cursor, revision) && !visit(cursor)) return false;
    }
    return true;
  }

  #visitBackwards(
    cursor: Cursor,
    end: number,
    revision: number,
    visit: (found: Visited) => boolean,
  ): boolean {
    const begin = cursor.at;
    const offsets: number[] = [];
    for (let at = 0; at < end; at = cursor.next) {
      cursor.moveTo(at);
      offsets.push(at);
    }
    for (let place = offsets.length - 1; (offsets[place] ?? -1) >= begin; place -= 1) {
      cursor.moveTo(offsets[place] as number);
      if (!cursor.isNewest) continue;
      cursor.takeKeyAt(offsets, place);
      if (this.#readAt(cursor, revision) && !visit(cursor)) return false;
    }
    return true;
  }

  /** Reads the version that the key at a cursor had at a revision. False: the key did not exist. */
  #readAt(cursor: Cursor, revision: number): boolean {
    const { page } = cursor;
    const version = cursor.read();
    if (version.revision <= revision) return version.exists;
    const older = this.#cursor;
    older.page = page;
    for (let at = cursor.next; at < page.end; at = older.next) {
      older.moveTo(at);
      if (older.isNewest) return false;
      if (older.read(version).revision <= revision) return version.exists;
    }
    return this.#seek(cursor.name, revision) && older.read(version).exists;
  }

  #retire(page: Page, version: Figures): void {
    tally(page, version, -1);
    tally(this.live, version, -1);
    this.#replaced?.(version.ticket);
  }

  /**
   * Makes a change for which a page lacks the room, at the place that a `seek` of a name and an entry finds. The page shares its entries
   * with its emptier neighbour, so that pages are four fifths full on average. Keys that arrive in order fill the last page whole.
   */
  #overflow(place: number, name: string, entry: number, change: () => void): void {
    const pages = this.#pages;
    const run = this.#run;
    const isAppended = this.#cursor.at === pages.at(place).end;
    const [before, after] = [this.#joinableBytes(place - 1), this.#joinableBytes(place + 1)];
    const count = isAppended || Math.min(before, after) === Infinity ? 1 : 2;
    const first = count === 2 && before < after ? place - 1 : place;
    run.clear();
    for (let each = first; each < first + count; each += 1) run.append(pages.at(each));
    run.reserve(name.length + entryBytesMax);
    const fill = isAppended ? Math.max(fillMax, run.page.end / pages.pageBytes) : undefined;
    this.#cursor.seek(run.page, name, Infinity, entry);
    change();
    pages.replace(run.page, { place: first, count, fill });
  }

  /** The size of a page that may share its entries with a neighbour; Infinity: there is none. */
  #joinableBytes(place: number): number {
    const page = place >= 0 && place < this.#pages.length ? this.#pages.at(place) : undefined;
    return page === undefined || page.deletion !== undefined ? Infinity : page.end;
  }

  /** As `PageList.search`, and the page has its tombstones. */
  #settledPlace(name: string, revision = Infinity, entry = Infinity): number {
    const place = this.#pages.search(name, revision, entry);
    if (this.#pages.at(place).deletion === undefined) return place;
    this.#settle(place);
    return this.#pages.search(name, revision, entry);
  }

  /** Gives a page the tombstones of its deletion. Returns the number of pages that it has become. */
  #settle(place: number): number {
    const page = this.#pages.at(place);
    const deletion = page.deletion as Figures;
    page.deletion = undefined;
    return this.#addTombstones(place, deletion, () => true);
  }

  #addTombstones(place: number, deletion: Figures, deletes: (live: Cursor) => boolean): number {
    const run = this.#run;
    run.clear();
    run.appendEdited(this.#pages.at(place), (cursor, add) => {
      const { version } = cursor;
      if (cursor.isNewest && version.exists && deletes(cursor)) {
        add(deletion);
        this.#replaced?.(version.ticket);
      }
      add(version);
    });
    return this.#pages.replace(run.page, { place, count: 1 }).length;
  }

  /** Returns the removed versions in the order of the page. */
  #prunePage(place: number, through: number): Pruned[] {
    const pages = this.#pages;
    const page = pages.at(place);
    const pruned: Pruned[] = [];
    if (page.versions === page.keys) return pruned;
    const run = this.#run;
    /** The entry of the version before, which is the next newer one of a key. */
    let newer = page.continues ? pages.at(place - 1).lastEntry : Infinity;
    let name: string | undefined;
    run.clear();
    run.appendEdited(page, (cursor, add) => {
      const { entry, exists, bytes } = cursor.version;
      if (cursor.isNewest) [newer, name] = [Infinity, undefined];
      if ((exists ? newer : entry) > through) add(cursor.version);
      else {
        name ??= cursor.name;
        pruned.push({ name, entry, isDeletion: !exists, bytes });
        this.bytes -= bytes;
      }
      newer = entry;
    });
    if (pruned.length === 0) return pruned;
    this.versions -= pruned.length;
    this.#shrink(place);
    return pruned;
  }

  /** Replaces a page by the run. That fills up a sparse next page, and leaves the rest for the page before, which is pruned next. */
  #shrink(place: number): void {
    const pages = this.#pages;
    const run = this.#run;
    const next = this.#joinableBytes(place + 1) === Infinity ? undefined : pages.at(place + 1);
    if (next === undefined || next.end > sparseFill * next.data.length) {
      pages.replace(run.page, { place, count: 1, fill: 1 });
      return;
    }
    run.append(next);
    const fits = run.page.end <= fillMax * next.data.length;
    const firstBytes = fits ? undefined : run.page.end - refilled * next.data.length;
    pages.replace(run.page, { place, count: 2, fill: 1, firstBytes });
  }
}

function addTally(to: Tally, { keys, bytes, entrySum }: Tally, sign: 1 | -1): void {
  to.keys += sign * keys;
  to.bytes += sign * bytes;
  to.entrySum = (to.entrySum + sign * entrySum) >>> 0;
}
