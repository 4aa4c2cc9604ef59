import { type Mutant, one } from './mutant.js';

export const standby: readonly Mutant[] = [
  one(
    'standby: it ends a lease',
    'M2',
    'chain/protocol/leases.ts',
    'const isFrozen = freezeInStandby(state);',
    'const isFrozen = now < 0;',
  ),
  one(
    "standby: it takes a client's write",
    'M1',
    'chain/protocol/draft.ts',
    '!standbyTakes(write.asked)',
    'ledger.revision < 0',
  ),
  one(
    'standby: it answers a strong read',
    'M1',
    'chain/protocol/read.ts',
    'showsKeys && !isLocal && !isPast',
    'revision < 0',
  ),
  one(
    'standby: it takes a revision twice',
    'M1',
    'model/operations/standby.ts',
    'request.revision === next',
    'request.revision <= next',
  ),
  one(
    'standby: an earlier term opens it',
    'M3',
    'model/operations/standby.ts',
    'expectedTerm !== term',
    'expectedTerm > term',
  ),
  one(
    'standby: a restarted head forgets it',
    'M1',
    'chain/store/node-store.ts',
    'fromState(AuthState.decode(value))',
    'fromState({ ...AuthState.decode(value), standby: undefined })',
  ),
  one(
    'standby: a watch skips a change from before the snapshot',
    'M1',
    'chain/watches/watches.ts',
    'version.revision < watch.next',
    'version.revision <= watch.next',
  ),
  one(
    'move: a series deletes a key that it has put',
    'M4',
    'copy/move/etcd-txn.ts',
    'for (const { key } of puts) written.add(toMapKey(key));',
    'written.add(toMapKey(witnessOf(replay)));',
  ),
];
