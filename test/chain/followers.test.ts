import t from 'tap';
import { recordLevelKnown } from '../../src/base/record-level.js';
import type { View } from '../../src/gen/keychaindb/v1/coordinator.js';
import { PureCluster, promise, timing } from '../support/pure-cluster.js';
import { storeOf, view } from '../support/views.js';

/* R32: a member that waits follows the committed log outside the chain. */

function chainOf(epoch: number, members: string, others = '', eligible?: string): View {
  const stores = [...(eligible ?? '')].map((id) => ({ id, storeId: storeOf(id) }));
  return {
    ...view(epoch, members, others),
    records: recordLevelKnown,
    minCopies: 2,
    ...(eligible !== undefined && { eligible: { stores, isNewChain: false } }),
  };
}

function show(cluster: PureCluster, shown: View, ids: string): void {
  cluster.show(shown, ...ids);
  cluster.pass(promise + 2 * timing.detectionMs);
}

const lastAt = (cluster: PureCluster, id: string) => cluster.node(id).state.ledger.last.index;
const committedAt = (cluster: PureCluster, id: string) =>
  cluster.node(id).state.ledger.watermark.index;

/** a and b have staged an entry that the tail c lacks. Then b has restarted. */
function withStagedEntry(): { readonly cluster: PureCluster; readonly staged: number } {
  const cluster = new PureCluster();
  cluster.serve(chainOf(1, 'a b c'));
  cluster.put('a', 'k', 'committed');
  cluster.slowDisks.add('c');
  cluster.put('a', 'k', 'staged');
  cluster.crash('c');
  cluster.restart('b');
  return { cluster, staged: lastAt(cluster, 'b') };
}

t.test('a node catches up while the view is short', async (t) => {
  const cluster = new PureCluster();
  cluster.serve(chainOf(1, 'a b'));
  cluster.put('a', 'k', 'v');
  cluster.crash('b');
  cluster.start('c');
  show(cluster, chainOf(2, 'a', 'c', 'b'), 'ac');
  t.equal(committedAt(cluster, 'c'), committedAt(cluster, 'a'));
  t.not(committedAt(cluster, 'c'), 0);
});

t.test('an eligible store keeps the entries that its source has not committed', async (t) => {
  const { cluster, staged } = withStagedEntry();
  show(cluster, chainOf(2, 'a', 'b2', 'bc'), 'ab');
  t.ok(committedAt(cluster, 'a') < staged);
  t.equal(lastAt(cluster, 'b'), staged);
});

t.test('any other follower gives them up, because its source may yet cut them', async (t) => {
  const { cluster, staged } = withStagedEntry();
  show(cluster, chainOf(2, 'a', 'b2', 'c'), 'ab');
  t.equal(lastAt(cluster, 'a'), staged);
  t.equal(lastAt(cluster, 'b'), committedAt(cluster, 'a'));
});

t.test('a node follows nobody while its former process is in the chain', async (t) => {
  const { cluster, staged } = withStagedEntry();
  show(cluster, chainOf(2, 'a b c', 'b2'), 'ab');
  t.equal(cluster.node('b').state.active, undefined);
  t.equal(lastAt(cluster, 'b'), staged, 'the chain may have to go on from this store');
});
