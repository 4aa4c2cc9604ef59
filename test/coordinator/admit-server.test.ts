import t from 'tap';
import type { RegistryState } from '../../src/coordinator/registry/registry-state.js';
import { memberNumberIn, numberOfName } from '../../src/model/etcd-numbers.js';
import { retiredIn, serversOf } from '../../src/model/servers.js';
import { kindOf, nodesOf } from '../../src/model/view.js';
import { registryOf, view } from '../support/views.js';
import { after, type Command, founded, helloOf, removal } from './server-table.js';

/* S6 in the registry. */

const three = founded('a b c');
const table = ({ view }: RegistryState): string =>
  serversOf(view)
    .map(({ name, memberId }) => `${name}=${memberId}`)
    .sort()
    .join(' ');
const retired = ({ view }: RegistryState) => retiredIn(view).map(({ memberId }) => memberId);
const lastKind = ({ view }: RegistryState) => nodesOf(view).map(kindOf).at(-1);
const add = (id: string, address: string): Command => ({
  $case: 'addMember',
  value: { id, address, spare: false, learner: true, expectedEpoch: 0 },
});
const witness = { witness: { id: '', address: '' } };

t.test('an unknown directory with a new name is a learner, or a replica if it asks', async (t) => {
  const joined = after(three, helloOf('d-1'));
  t.same([table(joined), lastKind(joined)], ['a=a b=b c=c d=d-1', 'learner']);
  t.equal(after(joined, helloOf('d-1')), joined, 'a repeated hello changes nothing');
  t.equal(lastKind(after(three, helloOf('d-1', { spare: true }))), 'replica');
  t.throws(() => after(three, helloOf('d-1', { address: 'c:1' })), /ADDRESS_IN_USE/);
  t.throws(() => after(three, helloOf('d-1', { onlyReplaces: true })), /MEMBER_NOT_FOUND/);
});

t.test('an unknown directory with a known name replaces that member, at any address', async (t) => {
  const replaced = after(three, helloOf('c-1', { address: 'new:1' }));
  t.same([table(replaced), retired(replaced)], ['a=a b=b c=c-1', ['c']]);
  t.same(replaced.view.members, three.view.members);
});

t.test('a directory that was retired returns only at the address of its name', async (t) => {
  const replaced = after(three, helloOf('c-1'));
  const again = (address: string) => after(replaced, helloOf('c-2', { formerId: 'c', address }));
  t.throws(() => again('old:1'), /MEMBER_REMOVED/);
  t.same(retired(again('c:1')), ['c', 'c-1']);
});

t.test('a known directory keeps its place under a name that is free', async (t) => {
  const renamed = after(three, helloOf('b', { name: 'x' }));
  t.equal(table(renamed), 'a=a c=c x=b');
  t.same(renamed.view.members[1], { ...three.view.members[1], id: 'x' });
  t.equal(table(after(renamed, helloOf('b-1', { address: 'new:1' }))), 'a=a b=b-1 c=c x=b');
  t.throws(() => after(three, helloOf('b', { name: 'c' })), /MEMBER_EXISTS/);
});

t.test('a removed machine stays out, also beside a successor of its name', async (t) => {
  const removed = after(three, removal('c'));
  t.same([table(removed), retired(removed)], ['a=a b=b', ['c']]);
  t.throws(() => after(removed, helloOf('c-2')), /MEMBER_REMOVED/);
  const otherName = helloOf('x-2', { formerId: 'c' });
  t.throws(() => after(removed, otherName), /MEMBER_REMOVED/, 'under another name');
  const succeeded = after(removed, add('c', 'new:1'), helloOf('c-1', { address: 'new:1' }));
  t.throws(() => after(succeeded, helloOf('c-2', { formerId: 'c' })), /c is at new:1 now/);
  t.throws(() => after(succeeded, helloOf('c-2')), /c is at new:1 now/, 'with an empty disk');
});

t.test('the address of a withdrawn member stays out until it is added again', async (t) => {
  const announce = (id: string): Command => ({
    $case: 'changeEtcdMember',
    value: { id, node: '', change: { $case: 'add', value: { address: 'd:1', learner: true } } },
  });
  const withdrawn = after(three, announce('1'), {
    $case: 'changeEtcdMember',
    value: { id: '1', node: '', change: { $case: 'withdraw', value: {} } },
  });
  t.throws(() => after(withdrawn, helloOf('d-1')), /MEMBER_REMOVED/);
  t.equal(memberNumberIn(after(withdrawn, announce('2'), helloOf('d-1')).view, 'd'), '2');
});

t.test('an eighth member is a replica, and the witness counts among the seven', async (t) => {
  const six = founded('a b c d e f');
  const seven = after(six, helloOf('g-1'));
  t.same([lastKind(seven), lastKind(after(seven, helloOf('h-1')))], ['learner', 'replica']);
  t.equal(lastKind(after(six, helloOf('w-1', witness), helloOf('g-1'))), 'replica');
  t.throws(() => after(seven, helloOf('w-1', witness)), /all 7 votes are taken/);
});

t.test('a witness replaces only the witness, and only a witness does', async (t) => {
  const witnessed = after(founded('a b'), helloOf('w-1', witness));
  t.equal(table(after(witnessed, helloOf('w-2', witness))), 'a=a b=b w=w-2');
  t.throws(() => after(witnessed, helloOf('w-2')), /start it with --witness/);
  t.throws(() => after(founded('a b'), helloOf('b-1', witness)), /MEMBER_EXISTS/);
});

t.test('a number of etcd belongs to one member of one cluster', async (t) => {
  const numberOf = ({ view }: RegistryState, name = 'c'): string => memberNumberIn(view, name);
  const number = numberOf(three);
  t.not(numberOf(founded('a b c', new Uint8Array(16).fill(8))), number);
  t.not(numberOf(after(three, removal('c'), add('c', 'c:1'), helloOf('c-1'))), number);
  t.equal(numberOf(after(three, helloOf('c-1'))), number, 'it stays across a replaced disk');
  t.equal(numberOf(after(three, helloOf('c', { name: 'x' })), 'x'), number, 'and a rename');
  const upgraded = registryOf({ ...view(1, 'a b c'), ofServers: true });
  t.equal(numberOf(after(upgraded, helloOf('c'))), numberOfName('c'), 'and the upgrade');
});
