import t from 'tap';
import { FullestQuota } from '../../src/chain/fullest-quota.js';
import { foldersFrom, keysInStepMax } from '../../src/chain/store/folder-sizes.js';
import { KeyIndex } from '../../src/chain/store/key-index.js';
import { Figures } from '../../src/chain/store/version-figures.js';
import type { Quota } from '../../src/gen/keychaindb/v1/auth.js';

class Keys {
  readonly index = new KeyIndex();
  revision = 0;

  /** @param bytes 0: a deletion */
  write(names: readonly string[], bytes: number): void {
    for (const name of names) {
      this.revision += 1;
      const at = { revision: this.revision, index: this.revision };
      this.index.add(name, Figures.of({ ...at, createRevision: 1, version: bytes && 1 }, bytes));
    }
  }

  /** Each folder as "name keys bytes", and the work of each step. */
  walk(prefix: string, revision = this.revision): { folders: string[]; steps: number[] } {
    const walked = { folders: [] as string[], steps: [] as number[] };
    for (let from: string | undefined = prefix; from !== undefined;) {
      const { folders, visited, next } = foldersFrom(this.index, { prefix, from }, revision);
      walked.folders.push(...folders.map(({ name, keys, bytes }) => `${name} ${keys} ${bytes}`));
      walked.steps.push(visited);
      from = next;
    }
    return walked;
  }
}

function numbered(count: number, nameOf: (number: string) => string): readonly string[] {
  return Array.from({ length: count }, (_, at) => nameOf(`${at}`.padStart(6, '0')));
}

t.test('each folder has its exact size, also at an earlier revision', async (t) => {
  const keys = new Keys();
  const large = numbered(50_000, (number) => `r/large/${number}`);
  keys.write(['q/other', 'r/', 'r//a', 'r/a', 'r/a/', 'r/a/b/c', 'r/a0', 'r/large0/a', 'r0/a'], 10);
  keys.write(large, 20);
  const before = keys.revision;
  keys.write(large.slice(1_000, 2_000), 30);
  keys.write(['r//a'], 0);
  const { folders, steps } = keys.walk('r/');
  t.same(folders, ['r/a/ 2 20', 'r/large/ 50000 1010000', 'r/large0/ 1 10']);
  t.ok(steps.length === 1 && Number(steps[0]) < 1_000, 'the large folder is not visited');
  t.same(keys.walk('r/', before).folders.slice(0, 3), [
    'r// 1 10',
    'r/a/ 2 20',
    'r/large/ 50000 1000000',
  ]);
  t.same(keys.walk('r/l').folders, ['r/large/ 50000 1010000', 'r/large0/ 1 10']);
  t.same(keys.walk('none').folders, []);
});

t.test(
  'many folders and keys in no folder take several steps, which split no folder',
  async (t) => {
    const keys = new Keys();
    const folders = numbered(7_000, (number) => `${number}/`);
    keys.write(
      folders.flatMap((folder) => [`${folder}a`, `${folder}b`, `${folder}c`]),
      5,
    );
    keys.write([...numbered(20_000, (number) => `loose-${number}`), 'z/a'], 5);
    const walked = keys.walk('');
    t.strictSame(walked.folders, [...folders.map((folder) => `${folder} 3 15`), 'z/ 1 5']);
    t.same(
      walked.steps.map((visited) => visited <= keysInStepMax + 2),
      [true, true, true],
    );
  },
);

t.test(
  'the fullest prefix is found in steps, kept up to date, and dropped with its quota',
  async (t) => {
    const keys = new Keys();
    keys.write(
      numbered(20_000, (number) => `each/${number}/a`),
      5,
    );
    keys.write(['each/late/a', 'each/late/b', 'each/own/a', 'each/own/b', 'each/own/c'], 5);
    const each = { prefix: Buffer.from('each/'), each: true, maxKeys: 4 };
    const own = { prefix: Buffer.from('each/own/'), each: false, maxBytes: 50 };
    const fullest = new FullestQuota();
    const update = (...quotas: readonly Quota[]): string => {
      fullest.update({ index: keys.index, revision: keys.revision, users: { quotas: { quotas } } });
      return `${fullest.found?.prefix} ${fullest.found?.keys}`;
    };
    t.equal(update(each, own), 'each/own/ 3');
    t.equal(update(each, own), 'each/late/ 2');
    keys.write(['each/late/c'], 5);
    t.equal(update(each, own), 'each/late/ 3', 'although the walk is elsewhere');
    t.equal(update(own), 'each/own/ 3');
    update();
    t.equal(fullest.found, undefined);
  },
);
