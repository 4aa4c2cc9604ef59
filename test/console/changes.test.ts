import t from 'tap';
import type { ShownAuthor } from '../../src/base/author-text.js';
import {
  ChangeRows,
  type Filter,
  rowsMax,
  type WatchLine,
  withEvictions,
} from '../../src/console/model/changes.js';

const timeOf = (second: number): string => new Date(second * 1_000).toJSON();
const all: Filter = { by: '', kind: '' };

/** A revision is written in the second of its number. A key with a `-` before it is deleted. */
function line(revision: number, keys: readonly string[], author: ShownAuthor = {}): WatchLine {
  const changes = keys.map((key) => ({
    key: btoa(key.replace(/^-/, '')),
    deleted: key.startsWith('-'),
    revision: String(revision),
    createRevision: '1',
    version: '1',
    value: btoa('v'),
    time: timeOf(revision),
    author,
  }));
  return { revision: String(revision), changes };
}

function rowsOf(filter: Filter, lines: readonly WatchLine[]): ChangeRows {
  const rows = new ChangeRows(filter);
  for (const each of lines) rows.add(each);
  return rows;
}

t.test('the parts of a revision make one row, whichever watch is faster', async (t) => {
  const lines = [
    line(3, ['-a/b/1', '-a/b/2', '-a/b/3']),
    line(4, []),
    line(5, ['z']),
    line(3, ['-a/b/4', '-a/bc', '-a/bd']),
    line(2, ['a/b/1']),
  ];
  const rows = rowsOf(all, lines).newestFirst;
  t.same(
    rows.map(({ revision, count, keys, scope }) => [revision, count, keys.length, scope]),
    [
      [5, 1, 1, 'z'],
      [3, 6, 5, 'a/'],
      [2, 1, 1, 'a/b/1'],
    ],
  );
  t.same(
    rows.map(({ keys }) => keys[0]?.preview?.text),
    ['v', undefined, 'v'],
  );
});

t.test('a filter selects by whole names, and by the changes within a revision', async (t) => {
  const lines = [
    line(1, ['a', '-b'], { user: 'bob', address: '10.0.0.2' }),
    line(2, ['a'], { user: 'bobby', address: '10.0.0.22' }),
    line(3, ['-a'], { reason: 'lease 7 expired' }),
  ];
  const found = (filter: Partial<Filter>): string =>
    rowsOf({ ...all, ...filter }, lines)
      .newestFirst.map(({ revision, scope }) => revision + scope)
      .join();
  t.equal(found({ by: 'bob' }), '1');
  t.equal(found({ by: '10.0.0.2', kind: 'put' }), '1a');
  t.equal(found({ kind: 'delete' }), '3a,1b');
  t.equal(found({ kind: 'lease' }), '3a');
  t.equal(found({ kind: 'eviction' }), '');
});

t.test('only the newest rows are kept', async (t) => {
  const rows = rowsOf(
    all,
    Array.from({ length: rowsMax }, (_, at) => line(at + 1, ['a'])),
  );
  t.notOk(rows.isCut);
  rows.add(line(rowsMax + 1, ['a']));
  t.same(
    [rows.isCut, rows.newestFirst.length, rows.newestFirst.at(-1)?.revision],
    [true, rowsMax, 2],
  );
});

t.test(
  'evictions stand between the changes by their time, on the page that covers it',
  async (t) => {
    const rows = rowsOf(all, [line(2, ['a']), line(5, ['a'])]).newestFirst;
    const evictions = [1, 3, 4, 6].map((second) => ({
      id: `s${second}`,
      at: timeOf(second),
      epoch: '',
      cause: '',
      evidence: '',
    }));
    const order = (hasNewer: boolean, hasOlder: boolean): string =>
      withEvictions(rows, evictions, { hasNewer, hasOlder })
        .map((item) => ('id' in item ? item.id : item.revision))
        .join();
    t.equal(order(false, false), 's6,5,s4,s3,2,s1');
    t.equal(order(true, true), '5,s4,s3,2');
  },
);
