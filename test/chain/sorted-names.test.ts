import assert from 'node:assert/strict';
import t from 'tap';
import { KeyIndex } from '../../src/chain/store/key-index.js';
import { LeafNames } from '../../src/chain/store/sorted-names.js';
import { SeededRandom } from '../../tools/lab/base/seeded-random.js';

const seed = Number(process.env['KEYCHAINDB_SEED'] ?? Date.now() % 2 ** 31);
t.comment(`KEYCHAINDB_SEED=${seed}`);

/** Many are prefixes of others, and some are about as long as a packed name may be. */
function nameFrom(random: SeededRandom): string {
  const letters = Array.from({ length: random.int(6) }, () => random.pick(['\0', 'a', '\xff']));
  return random.pick(['/', '/pods/default/', 'x'.repeat(1_021)]) + letters.join('');
}

t.test('packed names behave as a sorted array', async (t) => {
  const random = new SeededRandom(seed);
  let names = new LeafNames();
  let model: string[] = [];
  for (let step = 0; step < 5_000; step += 1) {
    const name = nameFrom(random);
    const place = model.filter((each) => each < name).length;
    assert.deepEqual([names.search(name), names.isAt(place, name)], [place, model[place] === name]);
    if (model[place] === name) {
      names.remove(place);
      model.splice(place, 1);
    } else {
      names.insert(place, name);
      model.splice(place, 0, name);
    }
    if (random.chance(0.5)) names.packIfDue();
    if (model.length < 64) continue;
    const halves = [names.splitOff(32), model.splice(32)] as const;
    if (random.chance(0.5)) [names, model] = halves;
  }
  t.same(
    Array.from({ length: names.length }, (_, place) => names.at(place)),
    model,
  );
});

t.test('an index keeps its order while leaves are packed, split and removed', async (t) => {
  const random = new SeededRandom(seed);
  const index = new KeyIndex(6);
  const model = new Set<string>();
  for (let revision = 1; revision < 40; revision += 2) {
    for (const name of Array.from({ length: 300 }, () => nameFrom(random))) {
      index.add(name, { revision, index: revision, createRevision: 1, version: 1 }, 1);
      model.add(name);
    }
    const [from = '', to = ''] = [nameFrom(random), nameFrom(random)].sort();
    index.deleteRange({ from, to, revision: revision + 1, index: revision + 1 });
    for (const name of model) if (name >= from && name < to) model.delete(name);
    Array.from(index.prune(revision + 1));
    const found: string[] = [];
    index.scan({ from: '', to: undefined }, Infinity, false, (name, row) => {
      assert.equal(index.newest(name), row);
      return found.push(name) > 0;
    });
    assert.deepEqual(found, [...model].sort());
    t.equal(index.rows.size, model.size);
  }
});
