import t from 'tap';
import { Operators } from '../../src/api/operators.js';
import { KeychainError } from '../../src/base/errors.js';
import { view } from '../support/views.js';

const root = { enabled: true, isRoot: true, caller: 'root' };
const ann = { enabled: true, isRoot: false, caller: 'ann' };
const usersOff = { enabled: false, isRoot: true, caller: '' };

interface World {
  /** What the chain, the serving members a and b, and the evicted node of this server say. */
  chain?: object;
  a?: object;
  b?: object;
  own?: object;
  epochOfB?: number;
  hasLeader?: boolean;
  isOpen?: boolean;
}

/** The reason of the refusal, or 'passes'. */
function verdict(call: string, world: World): Promise<string> {
  const { epochOfB = 5, hasLeader = true, isOpen = false } = world;
  const current = view(5, 'a b', 'own');
  const state = {
    view: current,
    near: { address: 'own:1' },
    nodes: new Map([['a', { connected: true }]]),
  };
  const execute = async ({
    operation,
  }: {
    operation: { value: { local: boolean; node?: 'a' | 'b' } };
  }) => {
    const { local, node = 'own' } = operation.value;
    const said = world[local ? node : 'chain'];
    const served = { epoch: node === 'b' ? epochOfB : 5 };
    const error = { $case: 'error', value: { reason: 'DEADLINE', message: '', metadata: {} } };
    return { result: said ? { $case: 'getAuth', value: { ...said, served } } : error };
  };
  const members = async () => {
    if (hasLeader) return current;
    throw new KeychainError('NO_LEADER', 'no leader');
  };
  const operators = new Operators({
    proxy: { state, execute } as never,
    cluster: { members },
    isOpen: () => isOpen,
  });
  const connection = { peer: { address: '', hasTls: false } };
  return operators
    .permit(`/keychaindb.v1.${call}`, { token: 'token', timeoutMs: 3_000, connection })
    .then(
      () => 'passes',
      (thrown) => KeychainError.from(thrown).reason,
    );
}

const add = 'Coordinator/AddMember';

t.test('the chain decides, or else a serving member', async (t) => {
  t.equal(await verdict(add, { chain: ann, own: usersOff }), 'NOT_PERMITTED');
  t.equal(await verdict(add, { chain: root, own: ann, hasLeader: false }), 'passes');
  t.equal(await verdict(add, { b: ann, own: usersOff }), 'NOT_PERMITTED');
  t.equal(await verdict(add, { b: root, own: ann }), 'passes');
});

t.test('old users admit nobody to a change of the members', async (t) => {
  t.equal(await verdict(add, { own: usersOff, hasLeader: false, isOpen: true }), 'NO_LEADER');
  t.equal(await verdict(add, { own: root }), 'NOT_SERVING');
  t.equal(await verdict(add, { b: root, epochOfB: 0 }), 'NOT_SERVING', 'b has restarted');
});

t.test('if no node answers, only an open cluster takes a stranger for an operator', async (t) => {
  for (const call of [add, 'Coordinator/RecoverChain']) {
    t.equal(await verdict(call, {}), 'NOT_SERVING');
    t.equal(await verdict(call, { isOpen: true }), 'passes');
  }
});

t.test('a recovery goes by the users of the copy that is left', async (t) => {
  t.equal(await verdict('Coordinator/RecoverChain', { own: root }), 'passes');
  t.equal(await verdict('Coordinator/RecoverChain', { own: ann }), 'NOT_PERMITTED');
  t.equal(await verdict('Coordinator/RecoverChain', { a: ann, own: root }), 'NOT_PERMITTED');
  t.equal(await verdict('Recovery/Recover', { own: root, hasLeader: false }), 'passes');
});
