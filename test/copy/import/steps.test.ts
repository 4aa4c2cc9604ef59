import t from 'tap';
import { toMapKey } from '../../../src/base/bytes.js';
import type { Change } from '../../../src/copy/import/source.js';
import { pairsOf, partsOf, type Step, stepFor, stepsOf } from '../../../src/copy/import/steps.js';
import type { RangeEntry } from '../../../src/gen/keychaindb/v1/kv.js';
import type { KeyValue } from '../../../src/gen/mvccpb/kv.js';

const bytes = (text: string): Buffer => Buffer.from(text);

function their(key: string, value = ''): KeyValue {
  const revisions = { createRevision: 5, modRevision: 5, version: 1 };
  return { key: bytes(key), value: bytes(value), lease: '0', ...revisions };
}

function our(key: string, value: string, revision: number, lease?: string): RangeEntry {
  const object = { value: bytes(value), revision, createRevision: revision, version: 1, lease };
  return { key: bytes(key), ...object };
}

async function* each<Item>(...items: readonly Item[]): AsyncIterable<Item> {
  yield* items;
}

t.test('both stores are read side by side', async (t) => {
  const found: string[] = [];
  const ours = each(our('b', '', 1), our('c', '', 1), our('d', '', 1));
  for await (const { key, theirs, ours: our } of pairsOf(each(their('a'), their('c')), ours)) {
    found.push(`${Buffer.from(key).toString()}${theirs ? ' etcd' : ''}${our ? ' ours' : ''}`);
  }
  t.same(found, ['a etcd', 'b ours', 'c etcd ours', 'd ours']);
});

t.test('only keys that differ are written', async (t) => {
  const key = bytes('a');
  const theirs = { value: bytes('1'), lease: undefined };
  t.equal(stepFor({ key, theirs, ours: our('a', '1', 7) }, undefined), undefined);
  t.same(stepFor({ key, theirs, ours: our('a', '1', 7, '3') }, undefined), {
    ...{ key, object: theirs, known: 7 },
  });
  t.same(stepFor({ key, theirs, ours: undefined }, undefined), { key, object: theirs, known: 0 });
  const gone = { key, theirs: undefined, ours: our('a', '1', 7) };
  t.same(stepFor(gone, undefined), { key, object: undefined, known: 7 });
});

t.test('a later copy leaves alone what clients have written', async (t) => {
  const key = bytes('a');
  const theirs = { value: bytes('2'), lease: undefined };
  const copied = new Map([[toMapKey(key), 7]]);
  t.match(stepFor({ key, theirs, ours: our('a', '1', 7) }, copied), { known: 7 });
  t.equal(stepFor({ key, theirs, ours: our('a', '1', 8) }, copied), 'kept');
  t.equal(stepFor({ key, theirs: undefined, ours: our('a', '1', 8) }, copied), undefined);
});

t.test('of several changes of a key only the last one is written', async (t) => {
  const change = (key: string, value?: string): Change => ({
    ...{ key: bytes(key), revision: 1, formerLease: undefined },
    object: value === undefined ? undefined : { value: bytes(value), lease: undefined },
  });
  const steps = stepsOf([change('a', '1'), change('b', '1'), change('a')], new Map([['a', 4]]));
  t.same(
    steps.map(({ key, object, known }) => [key.toString(), object?.value.toString(), known]),
    [
      ['a', undefined, 4],
      ['b', '1', 0],
    ],
  );
});

t.test('a transaction has at most 128 keys, or 1 MiB', async (t) => {
  const step = (size: number): Step => {
    const object = { value: Buffer.alloc(size), lease: undefined };
    return { key: bytes('a'), object, known: 0 };
  };
  const sizes = async (steps: readonly Step[]): Promise<readonly number[]> => {
    const lengths: number[] = [];
    for await (const { length } of partsOf(steps)) lengths.push(length);
    return lengths;
  };
  t.same(await sizes(Array.from({ length: 300 }, () => step(1))), [128, 128, 44]);
  t.same(await sizes([step(600_000), step(600_000), step(2 << 20), step(1)]), [1, 1, 1, 1]);
});
