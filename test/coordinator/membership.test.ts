import t from 'tap';
import { assertView } from '../../src/coordinator/registry/invariants.js';
import { removedMembers } from '../../src/coordinator/registry/membership.js';
import { decide } from '../../src/coordinator/registry/registry.js';
import { evolve, type RegistryState } from '../../src/coordinator/registry/registry-state.js';
import { keptOutMax } from '../../src/coordinator/registry/server-table.js';
import type { RegistryCommand } from '../../src/gen/keychaindb/v1/coordinator.js';
import { kindOf, nodesOf, removedIn } from '../../src/model/view.js';
import { registryOf, view } from '../support/views.js';

/* S3 to S5 in the registry. */

type Command = RegistryCommand['command'];

function after(from: RegistryState, ...commands: readonly Command[]): RegistryState {
  return commands.reduce((state, command) => {
    const { events, message } = decide(state, { command });
    if (message !== '') throw new Error(message);
    const next = events.reduce((before, event) => evolve(before, event), state);
    assertView(state.view, next.view);
    return next;
  }, from);
}

const at = (records: number) => registryOf({ ...view(1, 'a b c'), records, ofServers: true });
const add = (id: string): Command => ({
  $case: 'addMember',
  value: { id, address: `${id}:1`, spare: false, learner: true, expectedEpoch: 0 },
});
const remove = (id: string): Command => ({
  $case: 'removeMember',
  value: { id, expectedEpoch: 0 },
});
const promote: Command = { $case: 'promoteLearner', value: { id: 'd', incarnation: 0 } };
const kinds = ({ view }: RegistryState) => nodesOf(view).map(kindOf).join();
const idsOut = (state: RegistryState) => removedMembers(state).map(({ id }) => id);

t.test('a learner always becomes a full member, also under a length', async (t) => {
  const length: Command = { $case: 'setChainLength', value: { length: 3, expectedEpoch: 0 } };
  const learning = after(at(5), length, add('d'));
  t.equal(kinds(learning), 'full,full,full,learner');
  t.equal(after(learning, add('d')), learning, 'a repeated call changes nothing');
  const promoted = after(learning, promote);
  t.equal(kinds(promoted), 'full,full,full,full');
  t.match(promoted.view.others, [{ id: 'd', surplus: true }]);
  t.equal(kinds(after(at(4), add('d'))), 'full,full,full,full', '0.6.0 decides the same');
});

t.test('a removed id stays out until it is added, also across the upgrade', async (t) => {
  const before = after(at(4), remove('c'));
  t.same([before.view.removed, idsOut(before)], [undefined, ['c']]);
  const raised = after(before, { $case: 'raiseRecords', value: { records: 5, expectedEpoch: 0 } });
  t.same(removedIn(raised.view), [{ id: 'c', address: '' }]);
  t.equal(after(raised, remove('c')), raised);
  t.same(idsOut(after(raised, add('c'))), []);
  t.same(idsOut(after(raised, { $case: 'readmitMember', value: { id: 'c' } })), []);
  const witness: Command = { $case: 'addWitness', value: { id: 'c', address: 'c:1' } };
  t.throws(() => after(raised, witness), /c was removed/);
});

t.test('the view keeps only the newest removed ids', async (t) => {
  const ids = Array.from({ length: keptOutMax + 1 }, (_, count) => `r${count}`);
  t.same(idsOut(after(at(5), ...ids.flatMap((id) => [add(id), remove(id)]))), ids.slice(1));
});
