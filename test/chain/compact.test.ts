import t from 'tap';
import { KeychainError } from '../../src/base/errors.js';
import { logBoundsDefault } from '../../src/chain/protocol/limits.js';
import { compact as operation } from '../../src/model/operations/compact.js';
import type { AskedWrite } from '../../src/model/operations/operation.js';
import { PureCluster, tellsCommit } from '../support/pure-cluster.js';
import { view } from '../support/views.js';

/* R20: clients and the head make history begin later. */

function chainOf(members: string, historyAge?: number): PureCluster {
  const c = new PureCluster();
  if (historyAge !== undefined) c.bounds = { ...logBoundsDefault, historyAge };
  c.serve(view(1, members));
  return c;
}

function compact(revision: number): AskedWrite {
  return { $case: 'compact', value: { revision, request: undefined } };
}

t.test('every node refuses the states before a compaction', async (t) => {
  const c = chainOf('a b c');
  for (const value of ['1', '2', '3']) c.put('a', 'x', value);
  t.equal(c.writeOf(c.write('a', compact(3))), 'committed 4');
  for (const id of ['a', 'b', 'c']) {
    t.equal(c.stateOf(c.ask(id, 2)), 'COMPACTED', id);
    t.equal(c.stateOf(c.ask(id, 3)), 3, 'history begins with this revision');
  }
  c.write('a', compact(2));
  t.equal(c.stateOf(c.ask('b', 2)), 'COMPACTED', 'history never begins earlier again');
});

t.test('a compaction tells whether history began earlier before', async (t) => {
  const c = chainOf('a b');
  for (const value of ['1', '2', '3']) c.put('a', 'x', value);
  const answerOf = (token: number): unknown => {
    const answer = c.writes.get(token);
    if (answer?.type !== 'committed') return c.writeOf(token);
    const served = { node: 'a', epoch: 1, watermark: 1, askedTail: false, chainId: 1 };
    const { results = operation.resultsOf?.({ revision: 3, request: undefined }, answer.outcome) } =
      answer.evaluated ?? {};
    const result = operation.answer(answer.outcome, served, results ?? []);
    return result instanceof KeychainError ? result.reason : result.value.changed;
  };
  const request = c.request();
  c.hold = tellsCommit;
  const staged = [c.write('a', compact(3), request), c.write('a', compact(3))];
  const together = c.writeTogether('a', compact(4), compact(4), compact(5));
  c.release();
  t.same(staged.map(answerOf), [true, false], 'a staged compaction counts');
  t.same(together.map(answerOf), [true, false, 'REVISION_NOT_FOUND'], 'so does one of its block');
  t.equal(answerOf(c.write('a', compact(3), request)), true, 'a repeated request');
  t.equal(c.writeOf(c.write('a', compact(2), request)), 'REQUEST_ID_REUSED');
  const late = c.request();
  t.equal(answerOf(c.write('a', compact(3), late)), false);
  t.equal(answerOf(c.write('a', compact(3), late)), false, 'a repeated request');
});

t.test('the compaction of a state that is still to come does nothing', async (t) => {
  const c = chainOf('a b');
  c.put('a', 'x', '1');
  c.write('a', compact(4));
  for (const value of ['2', '3', '4']) c.put('a', 'x', value);
  t.equal(c.stateOf(c.ask('b', 2)), 2);
});

t.test('the head keeps a number of revisions, and compacts every five minutes', async (t) => {
  const c = new PureCluster();
  c.bounds = { ...logBoundsDefault, historyRevisions: 2 };
  c.serve(view(1, 'a b'));
  for (const value of '12345') c.put('a', 'x', value);
  c.pass(290_000);
  t.equal(c.stateOf(c.ask('b', 2)), 2);
  c.pass(20_000);
  t.same(
    [3, 4].map((revision) => c.stateOf(c.ask('b', revision))),
    ['COMPACTED', 4],
  );
  c.put('a', 'x', '6');
  c.pass(10_000);
  t.equal(c.stateOf(c.ask('b', 4)), 4);
});

t.test('the head compacts states when they are too old', async (t) => {
  const c = chainOf('a b', 10_000);
  c.put('a', 'x', '1');
  c.pass(6_000);
  c.put('a', 'x', '2');
  c.pass(3_000);
  t.equal(c.stateOf(c.ask('b', 1)), 1);
  c.pass(3_000);
  t.equal(c.stateOf(c.ask('b', 1)), 'COMPACTED');
  t.equal(c.stateOf(c.ask('b', 2)), 2, 'this state was the newest one ten seconds ago');
  c.pass(20_000);
  t.equal(c.stateOf(c.ask('b', 2)), 'COMPACTED');
  t.equal(c.stateOf(c.ask('b', 3)), 3);
});

t.test('R27: revisions leap above a number that clients know, once', async (t) => {
  const c = chainOf('a b c');
  c.put('a', 'x', '1');
  const leap = (revision: number): AskedWrite => {
    return { $case: 'compact', value: { revision, leap: true, request: undefined } };
  };
  const request = c.request();
  const above = 2 + 2 ** 30;
  t.equal(c.writeOf(c.write('a', leap(1_000), request)), `committed ${above}`);
  t.equal(c.writeOf(c.write('a', leap(1_000), request)), `committed ${above}`, 'repeated');
  t.equal(c.writeOf(c.write('a', leap(1_000))), 'refused', 'nothing is below it any more');
  t.equal(c.stateOf(c.ask('c', 2)), 'COMPACTED', 'a state from before can not be mistaken');
  t.equal(c.stateOf(c.ask('c', above)), above);
  c.put('a', 'x', '2');
  t.equal(c.stateOf(c.ask('c', above + 1)), above + 1);
});

t.test('the head gives up history when its versions take too much memory', async (t) => {
  const c = new PureCluster();
  c.serve(view(1, 'a b'));
  for (let count = 0; count < 8; count += 1) c.put('a', 'x', 'v');
  const oldestAt = (pastVersions: number): unknown => {
    // A fifth of the index's 32 MiB holds 1,000 such versions.
    const index = { pastVersions, indexBytes: 6_710 * pastVersions, memoryBytes: 128 << 20 };
    const space = { disk: undefined, dataBytes: 0, ...index };
    // The head acts on a reading at its next tick.
    for (const _ of [1, 2]) c.give('a', { type: 'Ticked', now: c.now, wall: c.wall, space });
    c.run();
    return c.stateOf(c.ask('b', 2));
  };
  t.same([oldestAt(1_000), oldestAt(1_001)], [2, 'COMPACTED']);
});
