import { deepStrictEqual, equal, ok } from 'node:assert/strict';
import t from 'tap';
import { Cursor, writeHead } from '../../src/chain/store/index-page.js';
import { KeyIndex } from '../../src/chain/store/key-index.js';
import { Figures } from '../../src/chain/store/version-figures.js';
import type { NameRange } from '../../src/model/operations/key-range.js';
import { SeededRandom } from '../../tools/lab/base/seeded-random.js';
import { seed } from '../support/seed.js';

/* The index against a plain model: for each key, a list of its versions, oldest first. */

const all: NameRange = { from: '', to: undefined };

/** Keys that are prefixes of each other, that need the long head of an entry, and that exceed a page. */
function namesFrom(random: SeededRandom): string[] {
  const stems = ['', 'a', 'a/b', '\xff', 'p'.repeat(253), 'q'.repeat(random.pick([300, 66_000]))];
  const letter = (): string => random.pick(['', '\0', 'a', 'b', '/', '\xff']);
  const name = (): string =>
    random.pick(random.chance(0.9) ? stems.slice(0, 4) : stems) + letter() + letter() + letter();
  return Array.from({ length: random.pick([3, 40, 400]) }, name);
}

class Trial {
  index: KeyIndex;
  readonly model = new Map<string, Figures[]>();
  /** The log index; the revision is `revisionOf` it. */
  entry = 0;
  prunedThrough = 0;
  readonly #random: SeededRandom;
  readonly #names: readonly string[];
  readonly #pageBytes: number;
  readonly #base: number;
  readonly #replaced = new Set<number>();
  #ticket = 2 ** 47;

  constructor(random: SeededRandom) {
    this.#random = random;
    this.#names = namesFrom(random);
    this.#pageBytes = random.pick([48, 200, 600, 4_096]);
    this.#base = random.pick([1, 2 ** 40]);
    this.index = this.#emptyIndex();
  }

  revisionOf(entry: number): number {
    return this.#base + 2 * entry;
  }

  write(): void {
    const random = this.#random;
    this.entry += 1;
    const at = { revision: this.revisionOf(this.entry), index: this.entry };
    const deletion = { ...at, createRevision: 0, version: 0 };
    if (random.chance(0.02)) {
      const range = this.#range();
      for (const [name] of this.#state(range, Infinity))
        this.model.get(name)?.push(Figures.of(deletion, 0));
      this.index.deleteRange({ ...range, ...at });
      return;
    }
    const name = random.chance(0.3) ? (this.#names[0] as string) : random.pick(this.#names);
    const versions = this.model.get(name) ?? [];
    const isDeleted = versions.at(-1)?.exists === true && random.chance(0.2);
    const version = isDeleted ? Figures.of(deletion, 9) : this.#put(at);
    this.model.set(name, [...versions, version.copy()]);
    this.index.add(name, version);
  }

  update(): void {
    const name = this.#random.pick(this.#names);
    const versions = this.model.get(name) ?? [];
    const wanted = versions[this.#random.int(versions.length + 1)];
    const address = this.#random.pick([0, 5, 2 ** 52]);
    let isCalled = false;
    this.index.update(name, wanted?.entry ?? this.entry + 1, (version, isNewest) => {
      equal(isNewest, wanted === versions.at(-1));
      version.address = address;
      isCalled = true;
    });
    equal(isCalled, wanted?.exists === true);
    if (wanted?.exists) wanted.address = address;
  }

  /** Writes go on between the steps. */
  prune(): void {
    const through = this.prunedThrough + this.#random.int(this.entry - this.prunedThrough + 1);
    this.prunedThrough = through;
    for (const step of this.index.prune(through)) {
      for (const { name, entry, isDeletion, bytes } of step) {
        const [oldest, newer] = this.model.get(name) ?? [];
        deepStrictEqual(
          [entry, isDeletion, bytes],
          [oldest?.entry, !oldest?.exists, oldest?.bytes],
        );
        ok((isDeletion ? entry : (newer?.entry ?? Infinity)) <= through, 'no state needs it');
        this.model.get(name)?.shift();
      }
      for (let count = this.#random.int(20); count > 0; count -= 1) this.write();
    }
    for (const [oldest, newer] of this.model.values())
      ok(((oldest?.exists ? newer : oldest)?.entry ?? Infinity) > through, 'nothing is left over');
  }

  /** Saves while writes go on, and loads the copy. That cuts the later writes. */
  reload(): void {
    const { entry } = this;
    const loaded = this.#emptyIndex();
    let count = 0;
    for (const chunk of this.index.chunksThrough(entry, this.#random.pick([1, 500, 1 << 20]))) {
      ok(loaded.load(chunk.entries));
      count += chunk.versions;
      for (let writes = this.#random.int(4); writes > 0; writes -= 1) this.write();
    }
    equal(loaded.versions, count);
    [this.index, this.entry] = [loaded, entry];
    for (const [name, versions] of this.model) {
      const kept = versions.filter((version) => version.entry <= entry);
      for (const version of kept) version.ticket = 0;
      this.model.set(name, kept);
    }
  }

  read(): void {
    const { index } = this;
    const random = this.#random;
    const entry = this.prunedThrough + random.int(this.entry - this.prunedThrough + 1);
    const revision = this.revisionOf(random.chance(0.3) ? this.entry : entry) + random.int(2);
    const [range, reverse, limit] = [this.#range(), random.chance(0.5), 1 + random.int(300)];
    const state = this.#state(range, revision);
    equal(index.count(range, revision), state.length);
    const bytes = state.reduce((sum, [, version]) => sum + version.bytes, 0);
    deepStrictEqual(index.measure(range, revision), { keys: state.length, bytes });
    const seen: [string, Figures][] = [];
    index.scan(range, revision, reverse, ({ name, version }) => {
      return seen.push([name, version.copy()]) < limit;
    });
    deepStrictEqual(seen, (reverse ? state.toReversed() : state).slice(0, limit));
    const name = random.pick(this.#names);
    const past = (this.model.get(name) ?? []).filter((each) => each.revision <= revision).reverse();
    deepStrictEqual(index.find(name, revision), past[0]?.exists ? past[0] : undefined);
    const written = past[random.int(past.length + 1)];
    const found = index.writtenBy(name, written?.entry ?? this.entry + 1);
    deepStrictEqual(found, written?.exists ? written : undefined);
    if (random.chance(0.2)) deepStrictEqual([...index.history(name, revision)], past);
  }

  checkTotals(): void {
    const versions = [...this.model.values()].flat();
    const live = this.#state(all, Infinity).map(([, version]) => version);
    const sum = (of: readonly Figures[], field: 'bytes' | 'entry'): number =>
      of.reduce((total, each) => total + each[field], 0);
    const { index } = this;
    deepStrictEqual([index.versions, index.bytes], [versions.length, sum(versions, 'bytes')]);
    const tally = { keys: live.length, bytes: sum(live, 'bytes'), entrySum: sum(live, 'entry') };
    deepStrictEqual(index.live, tally);
    ok(live.every(({ ticket }) => ticket === 0 || !this.#replaced.has(ticket)));
  }

  #emptyIndex(): KeyIndex {
    const replaced = (ticket: number): unknown => this.#replaced.add(ticket);
    return new KeyIndex({ pageBytes: this.#pageBytes, replaced });
  }

  #put(at: { revision: number; index: number }): Figures {
    const random = this.#random;
    const lease = random.pick(['', '', '7', '4294967296', '18446744073709551615']) || undefined;
    const createRevision = random.pick([at.revision, 0, 2 ** 45]);
    const written = { ...at, createRevision, version: random.pick([1, 200, 2 ** 33]), lease };
    const version = Figures.of(written, random.pick([1, 128, 10 << 20]));
    equal(version.lease, lease);
    version.valueBytes = random.int(version.bytes);
    version.address = random.pick([0, 0, 2 ** 30]);
    this.#ticket += 1;
    version.ticket = this.#ticket;
    return version;
  }

  #range(): NameRange {
    const random = this.#random;
    const bound = (): string => random.pick(this.#names) + random.pick(['', '', '\0', 'c']);
    return {
      from: random.chance(0.3) ? '' : bound(),
      to: random.chance(0.3) ? undefined : bound(),
    };
  }

  #state({ from, to }: NameRange, revision: number): [string, Figures][] {
    const names = [...this.model.keys()].filter((n) => n >= from && (to === undefined || n < to));
    return names.sort().flatMap((name): [string, Figures][] => {
      const version = this.model.get(name)?.findLast((each) => each.revision <= revision);
      return version?.exists ? [[name, version]] : [];
    });
  }
}

t.test('the head of an entry keeps its lengths on both sides of one byte', async (t) => {
  const lengths = [0, 254, 255, 256, 66_000];
  for (const shared of lengths) {
    for (const suffixBytes of lengths) {
      const cursor = new Cursor();
      cursor.page.data = new Uint8Array(16);
      const suffixAt = writeHead(cursor.page.data, 0, 4, shared, suffixBytes);
      cursor.moveTo(0);
      t.same(
        [cursor.shared, cursor.suffixAt, cursor.figuresAt],
        [shared, suffixAt, suffixAt + suffixBytes],
        `${shared} shared bytes, and a suffix of ${suffixBytes}`,
      );
    }
  }
});

t.test('the index agrees with a plain model amid writes, pruning and reloads', async (t) => {
  t.comment(`seed ${seed}`);
  const random = new SeededRandom(seed);
  for (let trials = 0; trials < 40; trials += 1) {
    const trial = new Trial(random);
    for (let round = 0; round < 25; round += 1) {
      for (let count = random.int(150); count > 0; count -= 1) trial.write();
      for (let count = 0; count < 5; count += 1) trial.update();
      if (random.chance(0.15)) trial.prune();
      if (random.chance(0.1)) trial.reload();
      for (let count = 0; count < 8; count += 1) trial.read();
      trial.checkTotals();
    }
  }
  t.pass('no difference');
});

/** Writes each of so many keys, which are like those of pods, so many times. */
function podIndex(keys: number, rounds: number): KeyIndex {
  const hash = (i: number): string => (Math.imul(i ^ (i >>> 15), 0x9e3779b1) >>> 0).toString(36);
  const index = new KeyIndex();
  for (let at = 0; at < keys * rounds; at += 1) {
    const [i, revision] = [at % keys, 2 ** 24 + at];
    const written = { revision, index: revision, createRevision: 2 ** 24 + i, version: 1 };
    const name = `/registry/pods/team-${hash(i % 50)}/web-${hash(i % 2_000)}-${hash(i)}`;
    index.add(name, Figures.of(written, 160));
  }
  return index;
}

t.test('a key with two versions takes at most 100 bytes, and pruning frees pages', async (t) => {
  const keys = 50_000;
  const index = podIndex(keys, 2);
  const before = index.memoryBytes;
  t.ok(before <= 100 * keys, `${before / keys} bytes`);
  for (const _ of index.prune(Number.MAX_SAFE_INTEGER));
  t.ok(index.memoryBytes < 0.7 * before, `${index.memoryBytes / keys} bytes with one version`);
  index.deleteRange({ ...all, revision: 2 ** 30, index: 2 ** 30 });
  for (const _ of index.prune(Number.MAX_SAFE_INTEGER));
  t.same([index.versions, index.memoryBytes], [0, 0]);
});

t.test('the versions of a long key share its bytes', async (t) => {
  const index = new KeyIndex();
  const name = 'k'.repeat(64 << 10);
  for (let revision = 1; revision <= 500; revision += 1)
    index.add(name, Figures.of({ revision, index: revision, createRevision: 1, version: 1 }, 9));
  t.ok(index.memoryBytes < 6 * name.length);
});

t.test('the saved form of a version never changes', async (t) => {
  const index = new KeyIndex();
  const put = { revision: 300, index: 5, createRevision: 2, version: 3, lease: '258' };
  const version = Object.assign(Figures.of(put, 20), { valueBytes: 4, address: 9, ticket: 77 });
  index.add('ab', version);
  index.add('ac', Figures.of({ revision: 301, index: 6, createRevision: 0, version: 0 }, 7));
  const chunks = [...index.chunksThrough(6, 1)].map(({ entries }) => Buffer.from(entries));
  const first = '960002 6162 ac020514 000000000000 040303 0000000000000102 09';
  t.same(
    chunks.map((chunk) => chunk.toString('hex')),
    [`${first} 040101 63 ad020607`.replaceAll(' ', '')],
  );
});
