import t from 'tap';
import { dueGroupChanges } from '../../src/coordinator/detector/group-changes.js';
import type { RegistryState } from '../../src/coordinator/registry/registry-state.js';
import { registryOf, view } from '../support/views.js';
import { after, founded, groupOf, helloOf } from './server-table.js';

/* S7. */

function due({ view }: RegistryState, group: string, answering: string): readonly string[] {
  const addresses = answering.split(' ').map((name) => `${name}:1`);
  return dueGroupChanges(view, groupOf(group), addresses).map(
    ({ $case, value }) => `${$case} ${typeof value === 'string' ? value : value.id}`,
  );
}

const three = founded('a b c');

t.test('a replaced voter is removed, and its successor is added and promoted', async (t) => {
  const replaced = after(three, helloOf('c-1'));
  t.same(due(replaced, 'a b c', 'a b'), ['remove c', 'add c-1']);
  t.same(due(replaced, 'a b c-1~learner', 'a b c'), ['promote c-1']);
  t.same(due(replaced, 'a b c-1', 'a b c'), []);
});

t.test('a retired voter stays while the others that answer are no majority', async (t) => {
  t.same(due(after(three, helloOf('c-1')), 'a b c', 'a c'), ['add c-1']);
});

t.test('learners and replicas of the view join the group, and get no vote', async (t) => {
  const joined = after(three, helloOf('d-1'), helloOf('r-1', { spare: true }));
  t.same(due(joined, 'a b c', 'a b c'), ['add d-1', 'add r-1']);
  t.same(due(joined, 'a b c d-1~learner r-1~learner', 'a b c d r'), []);
});

t.test('an absent server gets its vote in advance if the number of voters is even', async (t) => {
  t.same(due(three, 'a b c~learner', 'a b'), ['promote c']);
  t.same(due(founded('a b c d'), 'a b c d~learner', 'a b c'), []);
  t.same(due(three, 'a b~learner c~learner', 'a c'), ['promote c']);
});

t.test('a separate coordinator is promoted when it answers, and is never removed', async (t) => {
  const separate = registryOf(view(1, 'n'));
  t.same(due(separate, 'x y z~learner', 'x y z'), ['promote z']);
  t.same(due(separate, 'x y z~learner', 'x y'), []);
});
