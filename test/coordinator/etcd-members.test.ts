import t from 'tap';
import { recordLevelKnown } from '../../src/base/record-level.js';
import { assertView } from '../../src/coordinator/registry/invariants.js';
import { decide } from '../../src/coordinator/registry/registry.js';
import { evolve } from '../../src/coordinator/registry/registry-state.js';
import type {
  ChangeEtcdMemberRequest,
  RegistryCommand,
} from '../../src/gen/keychaindb/v1/coordinator.js';
import { etcdMembersOf } from '../../src/model/view.js';
import { registryOf, storeOf, view } from '../support/views.js';

class Registry {
  state = registryOf({ ...view(1, 'a b'), records: recordLevelKnown });

  /** The reason of the refusal, or the announced members. */
  run(command: RegistryCommand['command']): string {
    const { events, reason } = decide(this.state, { command });
    for (const event of events) {
      assertView(this.state.view, event.view);
      this.state = evolve(this.state, event);
    }
    const members = etcdMembersOf(this.state.view).map(({ id, node, address, learner }) =>
      [id, node, address, learner && 'learner'].filter(Boolean).join(' '),
    );
    return reason || members.join(', ');
  }

  change(id: string, change: ChangeEtcdMemberRequest['change'], node = ''): string {
    return this.run({ $case: 'changeEtcdMember', value: { id, node, change } });
  }

  add(id: string, address: string): string {
    return this.change(id, { $case: 'add', value: { address, learner: true } });
  }

  start(id: string, address: string): string {
    const incarnation = (this.state.incarnations.get(id) ?? 0) + 1;
    const value = { id, incarnation, storeId: storeOf(id), address, keepsPlace: false, process: 0 };
    return this.run({ $case: 'register', value });
  }
}

const promote = { $case: 'promote', value: {} } as const;
const withdraw = { $case: 'withdraw', value: {} } as const;

t.test(
  'an announced member keeps its number from before its start until its removal',
  async (t) => {
    const r = new Registry();
    t.equal(r.add('7', 'c:1'), '7 c:1 learner');
    const { epoch } = r.state.view;
    t.same([r.add('7', 'c:1'), r.state.view.epoch], ['7 c:1 learner', epoch], 'a repeated request');
    t.same([r.add('8', 'c:1'), r.add('8', 'a:1')], ['ADDRESS_IN_USE', 'ADDRESS_IN_USE']);
    t.equal(r.change('7', promote), 'MEMBER_BEHIND');
    const added = { id: 'c', address: 'c:1', spare: false, expectedEpoch: 0 };
    t.equal(r.run({ $case: 'addMember', value: added }), '7 c learner');
    t.equal(r.change('7', withdraw), 'MEMBER_EXISTS');
    r.start('c', 'c:1');
    for (const $case of ['startSync', 'startJoin', 'promote'] as const) {
      t.equal(r.change('7', promote), 'MEMBER_BEHIND');
      const change = { $case, value: { id: 'c', incarnation: 1 } };
      r.run({ $case: 'changeView', value: { expectedEpoch: r.state.view.epoch, change } });
    }
    t.equal(r.change('7', promote), '7 c');
    t.equal(r.run({ $case: 'removeMember', value: { id: 'c', expectedEpoch: 0 } }), '');
    t.equal(r.change('7', promote), 'MEMBER_NOT_FOUND');
  },
);

t.test('an announced address lasts until the server moves', async (t) => {
  const r = new Registry();
  const move = (value: string, node = 'b') => r.change('2', { $case: 'address', value }, node);
  t.same([move('x:1', 'nobody'), move('a:1')], ['MEMBER_NOT_FOUND', 'ADDRESS_IN_USE']);
  t.equal(move('b:2'), '2 b b:2');
  t.equal(r.start('b', 'b:1'), '2 b b:2');
  t.equal(r.start('b', 'b:3'), '2 b');
  t.same([move('b:4'), move('b:3')], ['2 b b:4', '2 b']);
});

t.test('members that never start are bounded, and can be withdrawn', async (t) => {
  const r = new Registry();
  for (let n = 1; n <= 64; n += 1) r.add(`${n}`, `x:${n}`);
  t.equal(r.add('65', 'x:65'), 'BAD_REQUEST');
  r.change('1', withdraw);
  t.match(r.add('65', 'x:65'), /^2 x:2 .* 65 x:65 learner$/);
});

t.test('each peer URL of a member counts, until its server moves elsewhere', async (t) => {
  const r = new Registry();
  const add = (id: string, urls: string, address: string) =>
    r.run({
      $case: 'changeEtcdMember',
      value: { id, node: '', urls, change: { $case: 'add', value: { address, learner: true } } },
    });
  const urls = 'https://c:1,https://c2:1';
  t.equal(add('7', urls, 'c:1'), '7 c:1 learner');
  t.equal(r.add('8', 'c2:1'), 'ADDRESS_IN_USE');
  t.equal(add('8', 'https://d:1,https://a:1', 'd:1'), 'ADDRESS_IN_USE');
  const added = { id: 'c', address: 'c2:1', spare: false, expectedEpoch: 0 };
  t.equal(r.run({ $case: 'addMember', value: added }), '7 c learner');
  const urlsAfter = (address: string) =>
    r.start('c', address) && etcdMembersOf(r.state.view)[0]?.urls;
  t.same([urlsAfter('c:1'), urlsAfter('e:1')], [urls, undefined]);
});
