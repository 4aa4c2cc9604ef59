import assert from 'node:assert/strict';
import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { idBytesMax } from '../../src/base/limits.js';
import { patienceMsMax, timingDefault } from '../../src/base/timing.js';
import { chainLengthMax, membersMax } from '../../src/coordinator/registry/member-name.js';
import { encodeRegistry } from '../../src/coordinator/registry/registry-state.js';
import { RegistryMachine } from '../../src/coordinator/registry-machine.js';
import { MemberState } from '../../src/gen/keychaindb/v1/coordinator.js';
import { ManualClock } from '../support/manual-clock.js';
import { refusal } from '../support/refusal.js';
import { clusterId, registryOf, viewOf } from '../support/views.js';
import { channelTo, coordinatorOf, leaderOf, timing } from './lone-coordinator.js';

t.test(
  'of the last two that are heard only one goes, though both are asked for at once',
  async (t) => {
    for (const verb of ['removeMember', 'drainMember'] as const) {
      const { coordinator, registry, hear } = coordinatorOf(['a', 'b', 'silent']);
      t.teardown(() => coordinator.close());
      hear('a');
      hear('b');
      const done = await Promise.allSettled(
        ['a', 'b'].map((id) => coordinator.operator[verb]({ id, expectedEpoch: 0 }, 5_000)),
      );
      t.same(
        registry.state.view.members.map(({ id }) => id),
        ['b', 'silent'],
        verb,
      );
      const [, second] = done;
      t.match(second, { status: 'rejected', reason: { reason: 'LAST_SERVING' } });
    }
  },
);

t.test('a member that was heard last when all died together is not removed', async (t) => {
  const { coordinator, hear, pass } = coordinatorOf(['a', 'b']);
  t.teardown(() => coordinator.close());
  hear('a');
  pass(timing.heartbeatMs);
  hear('b');
  pass(timing.detectionMs / 2);
  const removed = coordinator.operator.removeMember({ id: 'b', expectedEpoch: 0 }, 5_000);
  await t.rejects(removed, refusal('LAST_SERVING'));
});

t.test('the last intact copy is not taken out beside a damaged member', async (t) => {
  const { coordinator, registry, hear } = coordinatorOf(['a', 'b']);
  t.teardown(() => coordinator.close());
  hear('a', { damage: 'a record' });
  hear('b');
  for (const verb of ['removeMember', 'drainMember'] as const) {
    const taken = coordinator.operator[verb]({ id: 'b', expectedEpoch: 0 }, 5_000);
    await t.rejects(taken, {
      reason: 'LAST_SERVING',
      message: /b may have one of the last intact copies/,
    });
  }
  hear('b', { damage: 'another record' });
  await coordinator.operator.removeMember({ id: 'b', expectedEpoch: 0 }, 5_000);
  t.equal(registry.state.view.members.length, 1, 'one of two damaged stores may go');
});

t.test('only the minimum gives up an eligible store beside a damaged member', async (t) => {
  const { coordinator, registry, hear } = coordinatorOf(['a']);
  t.teardown(() => coordinator.close());
  const [a, b, c] = viewOf(5, ['a', 'b', 'c']).members;
  assert(a !== undefined && b !== undefined && c !== undefined);
  const short = {
    ...viewOf(5, ['a']),
    others: [b, c].map((member) => ({ ...member, state: MemberState.WAITING })),
    ofServers: true,
    minCopies: 2,
    eligible: { stores: [a, b].map(({ id, storeId }) => ({ id, storeId })), isNewChain: false },
  };
  registry.restore(encodeRegistry(registryOf(short)));
  hear('a', { damage: 'a record' });
  const { operator } = coordinator;
  await t.rejects(operator.removeMember({ id: 'b', expectedEpoch: 0 }, 5_000), {
    reason: 'LAST_SERVING',
    message: /^b may.*chain min-copies 1/,
  });
  await operator.setMinCopies({ count: 1, expectedEpoch: 0 }, 5_000);
  await t.resolves(operator.removeMember({ id: 'b', expectedEpoch: 0 }, 5_000));
});

t.test('a change of the view in between does not refuse a removal that named none', async (t) => {
  const { coordinator, registry, hear } = coordinatorOf(['a', 'b', 'c']);
  t.teardown(() => coordinator.close());
  for (const id of ['a', 'b', 'c']) hear(id);
  const spare = { id: 'd', address: 'd:1', spare: true, expectedEpoch: 0 };
  const added = coordinator.operator.addMember(spare, 5_000);
  await coordinator.operator.removeMember({ id: 'a', expectedEpoch: 0 }, 5_000);
  await added;
  t.same(
    registry.state.view.members.map(({ id }) => id),
    ['b', 'c'],
  );
  await t.rejects(
    coordinator.operator.removeMember({ id: 'b', expectedEpoch: 5 }, 5_000),
    refusal('STALE_EPOCH'),
  );
});

t.test(
  'a change counts the nodes heard in the view that it names, not in an older one',
  async (t) => {
    const { coordinator, registry, hear, proposed, onRead } = coordinatorOf(['a', 'b', 'c']);
    t.teardown(() => coordinator.close());
    // The others have taken c out meanwhile, and b is gone.
    hear('a');
    hear('c');
    onRead(() => {
      registry.restore(encodeRegistry(registryOf(viewOf(6, ['a', 'b']))));
    });
    const removal = coordinator.operator.removeMember({ id: 'a', expectedEpoch: 6 }, 5_000);
    await t.rejects(removal, refusal('LAST_SERVING'));
    const request = { id: 'a', expectedEpoch: 7 };
    await t.rejects(coordinator.operator.drainMember(request, 5_000), refusal('STALE_EPOCH'));
    const recovery = coordinator.operator.recoverChain({ ...request, lostIds: [] }, 5_000);
    await t.rejects(recovery, refusal('STALE_EPOCH'));
    t.equal(proposed(), 0);
  },
);

t.test('a coordinator that does not know the serving nodes takes none out', async (t) => {
  const registry = new RegistryMachine();
  const { coordinator, proposed } = coordinatorOf(['a', 'b', 'c'], { registry });
  t.teardown(() => coordinator.close());
  const request = { id: 'a', expectedEpoch: 0 };
  const recovery = coordinator.operator.recoverChain({ ...request, lostIds: ['b', 'c'] }, 5_000);
  await t.rejects(recovery, refusal('NO_LEADER'));
  await t.rejects(coordinator.operator.removeMember(request, 5_000), refusal('NO_LEADER'));
  await t.rejects(coordinator.operator.drainMember(request, 5_000), refusal('NO_LEADER'));
  t.equal(proposed(), 0);
});

t.test('ids that no member can have, and more than there may be, get into no log', async (t) => {
  const { coordinator, proposed } = coordinatorOf(['a', 'b']);
  t.teardown(() => coordinator.close());
  const long = 'x'.repeat(idBytesMax + 1);
  const many = Array.from({ length: chainLengthMax + 1 }, (_, place) => `n${place}`);
  const named = { id: long, expectedEpoch: 0 };
  const refused = (field: string) => refusal('BAD_REQUEST', { field });
  await t.rejects(coordinator.operator.removeMember(named, 5_000), refused('id'));
  await t.rejects(coordinator.operator.drainMember(named, 5_000), refused('id'));
  await t.rejects(
    coordinator.operator.recoverChain({ ...named, lostIds: [] }, 5_000),
    refused('id'),
  );
  for (const ids of [[long], many]) {
    const order = coordinator.operator.reorderChain({ ids, expectedEpoch: 0 }, 5_000);
    await t.rejects(order, refused('ids'));
    const recovery = coordinator.operator.recoverChain(
      { id: 'a', lostIds: ids, expectedEpoch: 0 },
      5_000,
    );
    await t.rejects(recovery, refused('lost_ids'));
  }
  t.equal(proposed(), 0);
});

t.test('a member whose id an earlier version let in is named as any other', async (t) => {
  const long = 'x'.repeat(idBytesMax + 1);
  const { coordinator, registry, hear } = coordinatorOf(['a', long]);
  t.teardown(() => coordinator.close());
  hear('a');
  hear(long);
  await coordinator.operator.reorderChain({ ids: [long, 'a'], expectedEpoch: 0 }, 5_000);
  await coordinator.operator.removeMember({ id: long, expectedEpoch: 0 }, 5_000);
  t.same(
    registry.state.view.members.map(({ id }) => id),
    ['a'],
  );
});

t.test('one member too many is refused, and told so where it joins by itself', async (t) => {
  const ids = Array.from({ length: membersMax }, (_, place) => `n${place}`);
  const { coordinator, hear, notices, proposed } = coordinatorOf(ids);
  t.teardown(() => coordinator.close());
  const request = { id: 'd', address: 'd:1', spare: false, expectedEpoch: 0 };
  await t.rejects(coordinator.operator.addMember(request, 5_000), refusal('BAD_REQUEST'));
  t.equal(proposed(), 0);
  hear('d', { join: true });
  t.match(notices, [/d is not admitted: there are 1024 members, and the limit is 1024: remove/]);
  await coordinator.operator.addMember({ ...request, id: 'n1', address: 'n1:1' }, 5_000);
});

t.test('a node that no request could name is told why it is not taken in', async (t) => {
  const { coordinator, hear, notices } = coordinatorOf(['a']);
  t.teardown(() => coordinator.close());
  hear('nπ', { join: true });
  hear('__proto__', { join: true });
  hear('n2', { join: true, address: 'n2:65536' });
  t.match(notices, [
    /not admitted: id: 1 to 253 letters/,
    /not admitted: id: .* not __proto__/,
    /not admitted: address: host:port is wanted, not "n2:65536"/,
  ]);
  hear('n3', { join: true });
  t.same(
    coordinator.chainStatus().nodes.map(({ id }) => id),
    ['n3'],
  );
});

t.test(
  'a node of another cluster that was heard before the cluster began is no member',
  async (t) => {
    const clock = new ManualClock();
    const registry = new RegistryMachine();
    const of = coordinatorOf([], { clock, timing: timingDefault, registry });
    t.teardown(() => of.coordinator.close());
    const other = { join: true, clusterId: Buffer.alloc(16, 9) };
    of.hear('old', other);
    of.hear('new', { join: true, clusterId: noBytes });
    const { state } = registry;
    const incarnations = new Map<string, number>();
    const view = { ...state.view, clusterId, epoch: 1, lineage: 1 };
    registry.restore(encodeRegistry({ ...state, clusterId, view, incarnations }));
    t.same(
      of.coordinator.chainStatus().nodes.map(({ id }) => id),
      ['new'],
    );
    of.hear('old', other);
    t.match(of.notices, [/old's data directory belongs to cluster 0909/]);
  },
);

t.test('a member that beat before its coordinator knew the cluster was not silent', async (t) => {
  const clock = new ManualClock();
  const registry = new RegistryMachine();
  const own = { clock, timing: timingDefault, registry };
  const { coordinator, hear, registry: known } = coordinatorOf(['a', 'b'], own);
  t.teardown(() => coordinator.close());
  for (let passed = 0; passed < 2 * timingDefault.detectionMs; passed += 100) {
    hear('a');
    hear('b');
    await clock.pass(100);
  }
  registry.restore(encodeRegistry(known.state));
  const { SERVING } = MemberState;
  t.same(
    coordinator.shownView().members.map(({ state }) => state),
    [SERVING, SERVING],
  );
});

t.test('of two processes with one id the one that serves stays', async (t) => {
  const { coordinator, hear, notices, beat, clock } = await leaderOf(['a', 'b']);
  t.teardown(() => coordinator.close());
  const elsewhere = { incarnation: 2, address: 'a2:1', storeId: Buffer.alloc(16, 'x'), process: 2 };
  for (let beats = 0; beats < 20; beats += 1) {
    hear('a', elsewhere);
    await beat(1, 'a', 'b');
  }
  t.equal(coordinator.proposingForMs, undefined);
  t.match(notices, [/^a runs at a:1 with another store: choose another --id$/]);
  await beat(timingDefault.detectionMs / timingDefault.heartbeatMs, 'b');
  hear('a', elsewhere);
  await clock.pass(timingDefault.heartbeatMs);
  t.not(coordinator.proposingForMs, undefined, 'the first one is silent');
});

t.test('a member of an earlier version is heard under any id', async (t) => {
  const { coordinator, hear, notices } = coordinatorOf(['nπ']);
  t.teardown(() => coordinator.close());
  hear('nπ');
  t.same(
    coordinator.chainStatus().nodes.map(({ id }) => id),
    ['nπ'],
  );
  t.same(notices, []);
});

t.test(
  'after a stall of the whole machine no node goes for a beat that is less than T late',
  async (t) => {
    const { coordinator, clock, hear, beat } = await leaderOf(['a', 'b', 'c']);
    t.teardown(() => coordinator.close());
    await beat(10, 'a', 'b', 'c');
    clock.stall(2 * timingDefault.detectionMs);
    const states = coordinator.shownView().members.map(({ state }) => state);
    const { SERVING } = MemberState;
    t.same(states, [SERVING, SERVING, SERVING], 'also for who asks before they beat');
    hear('a');
    t.equal(coordinator.proposingForMs, undefined, 'at the first beat');
    await clock.pass(0);
    t.equal(coordinator.proposingForMs, undefined, 'at the first look');
    await beat(4, 'a', 'b');
    t.equal(coordinator.proposingForMs, undefined);
    await beat(1, 'a', 'b', 'c');
    await beat(5, 'a', 'b');
    t.equal(coordinator.proposingForMs, undefined, 'c was heard');
    await beat(3, 'a', 'b');
    t.not(coordinator.proposingForMs, undefined, 'c is silent');
  },
);

t.test(
  'beats that came while the coordinator stood still are heard before any node goes',
  async (t) => {
    const { coordinator, clock, hear, beat } = await leaderOf(['a', 'b', 'c']);
    t.teardown(() => coordinator.close());
    await beat(10, 'a', 'b', 'c');
    await beat(5, 'a', 'b');
    const arrivals: (() => void)[] = [];
    clock.soon = (then) => void arrivals.push(then);
    clock.stall(2 * timingDefault.heartbeatMs);
    await clock.pass(0);
    t.equal(coordinator.proposingForMs, undefined, 'its timers come before what has arrived');
    for (const id of ['a', 'b', 'c']) hear(id);
    for (let turn = 0; turn < 2; turn += 1) for (const then of arrivals.splice(0)) then();
    t.equal(coordinator.proposingForMs, undefined);
  },
);

t.test(
  'short stalls, one after the other, keep no node in the chain that is in its way',
  async (t) => {
    const { coordinator, clock, hear, beat } = await leaderOf(['a', 'b', 'c']);
    t.teardown(() => coordinator.close());
    for (let seconds = 0; seconds < 8 && coordinator.proposingForMs === undefined; seconds += 1) {
      for (let beats = 0; beats < 5; beats += 1) {
        for (const id of ['a', 'b']) hear(id, { activeEpoch: 5, silentPeers: ['c'] });
        await beat(1, 'c');
      }
      clock.stall(timingDefault.heartbeatMs * 2);
    }
    t.not(coordinator.proposingForMs, undefined, 'c is named as the silent one');
  },
);

t.test('a coordinator that always looks late still sees that a node is gone', async (t) => {
  const { coordinator, clock, hear } = await leaderOf(['a', 'b', 'c']);
  t.teardown(() => coordinator.close());
  const lateMs = 2 * timingDefault.heartbeatMs;
  for (let passed = 0; passed <= patienceMsMax; passed += lateMs) {
    clock.stall(lateMs);
    hear('a');
    hear('b');
    await clock.pass(0);
  }
  t.not(coordinator.proposingForMs, undefined);
});

t.test('a coordinator that has just started does not take silent nodes for gone', async (t) => {
  const clock = new ManualClock();
  const { coordinator, registry } = coordinatorOf(['a', 'b'], { clock, timing: timingDefault });
  t.teardown(() => coordinator.close());
  const states = () => coordinator.members().members.map(({ state }) => state);
  const drain = () => coordinator.operator.drainMember({ id: 'a', expectedEpoch: 0 }, 5_000);
  t.same(states(), [MemberState.SERVING, MemberState.SERVING], 'as decided');
  await t.rejects(drain(), refusal('NO_LEADER'), 'ask again');
  await clock.pass(2 * timingDefault.detectionMs);
  t.same(states(), [MemberState.LASTSRV, MemberState.LASTSRV]);
  await t.rejects(drain(), refusal('LAST_SERVING'));
  t.equal(registry.state.view.epoch, 5);
});

t.test(
  'an incarnation that was heard and never registered does not keep a lower one out',
  async (t) => {
    const clock = new ManualClock();
    const { coordinator, registry, hear, status$ } = coordinatorOf(['a'], {
      clock,
      timing: timingDefault,
    });
    t.teardown(() => coordinator.close());
    const added = { id: 'b', address: 'b:1', spare: false, expectedEpoch: 0 };
    await coordinator.operator.addMember(added, 5_000);
    hear('b', { incarnation: 9 });
    await clock.pass(timingDefault.detectionMs);
    status$.next({ ...status$.value, role: 'leader', isCurrent: true });
    for (let beats = 0; beats < 20; beats += 1) {
      hear('a');
      hear('b', { incarnation: 8 });
      await clock.pass(timingDefault.heartbeatMs);
      await new Promise(setImmediate);
    }
    const { members, others } = registry.state.view;
    t.equal([...members, ...others].find(({ id }) => id === 'b')?.incarnation, 8);
  },
);

t.test('S8: a coordinator shows no view before it has caught up', async (t) => {
  const { coordinator, status$, hear, notices } = coordinatorOf(['a'], {}, false);
  t.teardown(() => coordinator.close());
  const shown: string[] = [];
  const channel = <Message>(note: (message: Message) => unknown) => ({
    ...channelTo([]),
    send(message: Message) {
      note(message);
      return true;
    },
  });
  coordinator.acceptHeartbeat(channel(({ view }) => view && shown.push(`node ${view.epoch}`)));
  coordinator.acceptWatch(channel(({ epoch }) => shown.push(`proxy ${epoch}`)));
  t.same(shown, []);
  t.throws(() => coordinator.members(), refusal('NO_LEADER'));
  t.throws(() => coordinator.chainStatus(), refusal('NO_LEADER'));
  hear('b');
  t.same(notices, [], 'b may have been added since');
  status$.next({ ...status$.value, isCaughtUp: true });
  t.same(shown.sort(), ['node 5', 'proxy 5']);
  t.equal(coordinator.members().epoch, 5);
});

t.test(
  'S8: a coordinator without a leader shows no view once it hears of a newer one',
  async (t) => {
    const { coordinator, status$, hear } = coordinatorOf(['a']);
    t.teardown(() => coordinator.close());
    status$.next({ ...status$.value, leader: undefined });
    hear('a', { seenEpoch: 5 });
    t.equal(coordinator.members().epoch, 5);
    hear('a', { seenEpoch: 6 });
    t.throws(() => coordinator.members(), refusal('NO_LEADER'));
  },
);
