import t from 'tap';
import { toEtcdError } from '../../../src/api/etcd/errors.js';
import { etcdLease, isEmptyRange, ownLease, rangeOf } from '../../../src/api/etcd/keys.js';
import { conditionOf } from '../../../src/api/etcd/txn.js';
import { answerOf, fragmentsOf, PastChanges } from '../../../src/api/etcd/watcher.js';
import { noBytes } from '../../../src/base/bytes.js';
import { KeychainError } from '../../../src/base/errors.js';
import type { Compare } from '../../../src/gen/etcdserverpb/kv.js';
import { type KeyChange, Relation } from '../../../src/gen/keychaindb/v1/kv.js';

const bytes = (text: string): Buffer => Buffer.from(text, 'latin1');

t.test('an end of one zero byte means: through the last key', async (t) => {
  const range = (key: string, end: string): readonly string[] => {
    const { from, to } = rangeOf({ key: bytes(key), rangeEnd: bytes(end) });
    return [from, to].map((each) => Buffer.from(each).toString('latin1'));
  };
  t.same(range('a', ''), ['a', 'a\0']);
  t.same(range('a', '\0'), ['a', '']);
  t.same(range('a', 'c'), ['a', 'c']);
  t.same(range('c', 'a'), ['c', 'c'], 'a range that ends before it begins is empty');
  t.ok(isEmptyRange({ key: bytes('a'), rangeEnd: bytes('a') }));
});

t.test('a lease id with a sign is the same number without one', async (t) => {
  for (const id of ['7', '-1', '9223372036854775807', '-9223372036854775808']) {
    t.equal(etcdLease(ownLease(id)), id);
  }
  t.equal(ownLease('0'), undefined);
  t.equal(ownLease('-1'), '18446744073709551615');
});

t.test('a comparison with a negative number always holds, or never', async (t) => {
  const compare = (result: Compare['result']) =>
    conditionOf({
      ...{ result, target: 0, key: bytes('a'), rangeEnd: noBytes },
      targetUnion: { $case: 'version', value: -1 },
    });
  const most = { $case: 'version', value: Number.MAX_SAFE_INTEGER };
  t.match(compare(0), { relation: Relation.GREATER, target: most });
  t.match(compare(1), { relation: Relation.LESS, target: most });
  t.match(compare(2), { relation: Relation.GREATER, target: most });
  t.match(compare(3), { relation: Relation.LESS, target: most });
});

t.test('errors have the texts of etcd', async (t) => {
  const textOf = (reason: KeychainError['reason']): string =>
    toEtcdError(new KeychainError(reason, 'ours')).message;
  t.equal(textOf('COMPACTED'), 'etcdserver: mvcc: required revision has been compacted');
  t.equal(textOf('OUTCOME_UNKNOWN'), 'etcdserver: request timed out');
  t.equal(textOf('NOT_SERVING'), 'etcdserver: no leader');
  t.equal(textOf('INTERNAL'), 'etcdserver: ours');
});

function change(revision: number, size = 0): KeyChange {
  return {
    ...{ key: bytes('a'), revision, deleted: false, value: Buffer.alloc(size), lease: undefined },
    ...{ createRevision: revision, version: 1, previous: undefined },
  };
}

t.test('changes of a replay go out in answers of 1,000 revisions, or 3 MiB', async (t) => {
  const past = new PastChanges();
  const many = Array.from({ length: 2_500 }, (_, i) => change(i + 1));
  t.same(
    past.add(many).map(({ length }) => length),
    [1_000, 1_000],
  );
  t.equal(past.take().length, 500);
  t.ok(past.isEmpty);
  const large = past.add([change(1, 2 << 20), change(2, 2 << 20), change(2, 2 << 20)]);
  t.same(
    large[0]?.map(({ revision }) => revision),
    [1],
  );
  t.equal(past.take().length, 2, 'a revision is never cut');
});

t.test('a client that wants fragments gets parts of at most 1.5 MiB', async (t) => {
  const changes = [change(1, 1 << 20), change(2, 1 << 20), change(3)];
  const parts = fragmentsOf(answerOf(undefined, '0'), changes);
  t.same(
    parts.map(({ fragment, events }) => [fragment, events.length]),
    [
      [true, 1],
      [false, 2],
    ],
  );
});
