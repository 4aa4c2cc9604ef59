import t from 'tap';
import { recordLevelKnown } from '../../src/base/record-level.js';
import { heartbeatOf } from '../../src/chain/protocol/links/report.js';
import { factsOf, newProcess } from '../../src/coordinator/detector/detector.js';
import { isGone } from '../../src/coordinator/detector/notices.js';
import { decide } from '../../src/coordinator/registry/registry.js';
import { evolve } from '../../src/coordinator/registry/registry-state.js';
import { leader, timing } from '../support/detector.js';
import { PureCluster } from '../support/pure-cluster.js';
import { clusterId, registryOf, view } from '../support/views.js';

/* Invariant 2: a machine that is reverted with its clock starts twice with the same store and the same incarnation. */

function startOfB(nonce: number) {
  const cluster = new PureCluster();
  const node = cluster.start('b', 2);
  node.state = { ...node.state, self: { ...node.state.self, nonce: Uint8Array.of(nonce) } };
  return { cluster, node, beat: heartbeatOf(node.state, false, clusterId, cluster.now, 0) };
}

/** The registry after the leader has heard the first start. */
function registered() {
  const before = registryOf({ ...view(5, 'a', 'b'), records: recordLevelKnown });
  const { detector } = leader(before, [[startOfB(1).beat, 0]], 0);
  const command = newProcess(factsOf(before, detector, timing, 0))?.command;
  return decide(before, { command }).events.reduce((state, event) => evolve(state, event), before);
}

t.test('a coordinator hears only the start that it has registered', async (t) => {
  t.equal(isGone(registered(), startOfB(1).beat), false);
  t.equal(isGone(registered(), startOfB(2).beat), true);
});

t.test('a node takes no place that the view gives to another start', async (t) => {
  const [first, second] = [startOfB(1), startOfB(2)];
  for (const { cluster } of [first, second]) cluster.show(registered().view, 'b');
  t.equal(first.node.stopped, undefined);
  t.match(second.node.stopped, { wipe: false, why: /another process has this name/ });
});
