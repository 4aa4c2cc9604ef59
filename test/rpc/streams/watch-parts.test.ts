import t from 'tap';
import { noBytes } from '../../../src/base/bytes.js';
import { KeyChange } from '../../../src/gen/keychaindb/v1/kv.js';
import { byRevision, partsOf, WholeRevisions } from '../../../src/rpc/streams/watch-parts.js';

/** Changes with these revisions, each of 100 bytes. */
const changesOf = (...revisions: readonly number[]): readonly KeyChange[] =>
  revisions.map((revision) => ({ ...KeyChange.decode(noBytes), revision, key: Buffer.alloc(36) }));
const revisionsOf = (changes: readonly KeyChange[]) => changes.map(({ revision }) => revision);

t.test(
  'R24: a part that ends within a revision does not count that revision as complete',
  async (t) => {
    const parts = partsOf({ changes: changesOf(5, 6, 6, 6, 9), revision: 12 }, 200);
    t.same(
      parts.map(({ changes, revision }) => [revisionsOf(changes), revision]),
      [
        [[5, 6], 5],
        [[6, 6], 8],
        [[9], 12],
      ],
    );
  },
);

t.test('R24: a revision is held back until its last part is there', async (t) => {
  const whole = new WholeRevisions();
  const parts = partsOf({ changes: changesOf(5, 6, 6, 6, 9), revision: 12 }, 100);
  t.same(
    parts.map((part) => revisionsOf(whole.take(part))),
    [[5], [], [], [6, 6, 6], [9]],
  );
});

t.test('changes are grouped by revision', async (t) => {
  const groups = byRevision(changesOf(5, 6, 6, 9));
  t.same(
    groups.map(({ changes, revision }) => [revision, changes.length]),
    [
      [5, 1],
      [6, 2],
      [9, 1],
    ],
  );
});
