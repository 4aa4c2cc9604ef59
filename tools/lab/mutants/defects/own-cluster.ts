import { type Mutant, one } from './mutant.js';

export const ownCluster: readonly Mutant[] = [
  one(
    'a write goes to a node that has shown no view',
    'R34',
    'proxy/node-link.ts',
    'writes: sender(), held: [] }',
    'writes: sender(), held: undefined }',
  ),
  one(
    'a watch follows any node at the address of a member',
    'R34',
    'server/stored-cluster.ts',
    'decide(handshake.cluster.is(view.clusterId));',
    'decide(true);',
  ),
  one(
    'a process does not take its cluster from the data directory',
    'R34',
    'server/stored-cluster.ts',
    'if (clusterId.byteLength === 0 || cluster.adopt(clusterId)) return;',
    "if (clusterId.byteLength >= 0 && cluster.hex === '') return;\n  if (clusterId.byteLength === 0 || cluster.is(clusterId)) return;",
  ),
  one(
    'a process follows every coordinator that the handshake lets through',
    'R34',
    'server/stored-cluster.ts',
    'if (clusterId.byteLength > 0 && !accepts(clusterId, address)) {',
    'if (clusterId.byteLength > 0 && !accepts(clusterId, address) && address === "") {',
  ),
  one(
    'the latest wall clock is taken for the time of the cluster',
    'R29',
    'coordinator/clocks.ts',
    'sorted[(sorted.length - 1) >> 1]',
    'sorted[sorted.length - 1]',
  ),
  one(
    'the head drops tokens by its own wall clock',
    'R29',
    'chain/protocol/tokens.ts',
    'findExpired(ledger, wall + clockCorrectionMs)',
    'findExpired(ledger, wall)',
  ),
  one(
    'a learner that answers is removed by the next join',
    'one join at a time',
    'raft/change.ts',
    'now - heardAt >= learnerSilenceMs',
    'now - heardAt >= 0',
  ),
  one(
    'the handshake lets strangers through',
    'R34',
    'rpc/handshake.ts',
    'return this.cluster.rejects(peer);',
    'return this.cluster.rejects(peer) && cluster === "";',
  ),
];
