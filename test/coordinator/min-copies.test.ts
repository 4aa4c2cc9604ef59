import t from 'tap';
import { recordLevelKnown } from '../../src/base/record-level.js';
import { factsOf } from '../../src/coordinator/detector/detector.js';
import { copiesToKeep, openingMsMax } from '../../src/coordinator/detector/limits.js';
import { whyTooFewCopies } from '../../src/coordinator/detector/removal.js';
import { whyNotRecovered, whyWaits } from '../../src/coordinator/detector/status.js';
import { assertView } from '../../src/coordinator/registry/invariants.js';
import { decide } from '../../src/coordinator/registry/registry.js';
import { evolve } from '../../src/coordinator/registry/registry-state.js';
import type { ChangeView, RegistryCommand } from '../../src/gen/keychaindb/v1/coordinator.js';
import { MemberState, type NodeHeartbeat } from '../../src/gen/keychaindb/v1/coordinator.js';
import { followersOf, servingOf } from '../../src/model/view.js';
import { evicted, leader, timing } from '../support/detector.js';
import { beatOf } from '../support/heartbeats.js';
import { memberOf, registryOf, storeOf, view } from '../support/views.js';

/* C1, C4 and C5 at the coordinators. */

const records = recordLevelKnown;
const anyView = { expectedEpoch: 0 };

class Chain {
  state;

  constructor(members: string, others = '', ofServers = true, level = records) {
    this.state = registryOf({ ...view(1, members, others), records: level });
    if (ofServers) this.run({ $case: 'noteServers', value: {} });
  }

  /** The reason of the refusal, or the serving members, the minimum, and the eligible stores. */
  run(command: RegistryCommand['command']): string {
    const { events, reason } = decide(this.state, { command });
    for (const event of events) {
      assertView(this.state.view, event.view);
      this.state = evolve(this.state, event);
    }
    const { minCopies = 1, eligible } = this.state.view;
    const ids = (list: readonly { id: string }[]) => list.map(({ id }) => id).join('');
    return (
      reason ||
      `${ids(servingOf(this.state.view))} ${minCopies} ${ids(eligible?.stores ?? [])}`.trim()
    );
  }

  change($case: NonNullable<ChangeView['change']>['$case'], id: string): string {
    const change = { $case, value: { id, incarnation: this.state.incarnations.get(id) ?? 0 } };
    return this.run({
      $case: 'changeView',
      value: { expectedEpoch: this.state.view.epoch, change },
    });
  }

  join(id: string): string {
    this.change('startSync', id);
    this.change('startJoin', id);
    return this.change('promote', id);
  }

  restart(id: string, storeId = storeOf(id), keepsPlace = false): string {
    const incarnation = (this.state.incarnations.get(id) ?? 0) + 1;
    const value = { id, incarnation, storeId, address: `${id}:1`, keepsPlace, process: 0 };
    return this.run({ $case: 'register', value });
  }

  setMinimum(count: number): string {
    return this.run({ $case: 'setMinCopies', value: { count, ...anyView } });
  }

  /** A leader that hears these nodes, whose logs end at these indexes. */
  leader(lasts: Record<string, number>, more: Record<string, Partial<NodeHeartbeat>> = {}) {
    const beats = Object.entries(lasts).map(([id, index]) => {
      const [last, activeEpoch] = [{ generation: 1, index }, this.state.view.epoch];
      const incarnation = this.state.incarnations.get(id) ?? 0;
      const own = {
        incarnation,
        records: this.state.view.records,
        last,
        watermark: last,
        activeEpoch,
      };
      return [beatOf(id, { ...own, ...more[id] }), 0] as const;
    });
    return leader(this.state, beats);
  }
}

t.test('the minimum rises with the serving members, up to a majority of the servers', async (t) => {
  const chain = new Chain('a', 'b c d e');
  t.same(
    [...'bcde'].map((id) => chain.join(id)),
    ['ab 2', 'abc 3', 'abcd 3', 'abcde 3'],
  );
  t.equal(copiesToKeep(chain.state.view), 3, 'slowness and space leave as many');
  t.equal(new Chain('a b', 'c d').join('c'), 'abc 3');
  t.equal(new Chain('a', 'b s~spare t~spare').join('b'), 'ab 2', 'a replica is no member');
  t.equal(new Chain('', 'a b c').change('reinstate', 'a'), 'a 2', 'a new chain has it at once');
});

t.test('until its first full view, a chain may go on from any full member', async (t) => {
  const chain = new Chain('', 'a b c s~spare');
  chain.change('reinstate', 'a');
  chain.change('startSync', 'b');
  t.equal(chain.change('reinstate', 's'), 'LAST_SERVING');
  t.equal(chain.change('reinstate', 'c'), 'c 2 a');
  chain.restart('b');
  t.equal(chain.join('b'), 'cb 2');
  chain.change('evict', 'b');
  chain.restart('a');
  t.equal(chain.change('reinstate', 'a'), 'LAST_SERVING', 'a may lack writes now');
});

t.test('separate nodes go on with one copy, unless an operator sets a minimum', async (t) => {
  const chain = new Chain('a b', 'c', false);
  t.equal(chain.change('evict', 'b'), 'a 1');
  t.equal(chain.setMinimum(4), 'BAD_REQUEST');
  t.equal(chain.setMinimum(2), 'a 1');
  t.equal(chain.join('c'), 'ac 2');
  t.equal(chain.setMinimum(0), 'ac 1');
});

t.test('the members of the last full view stay eligible until the next one', async (t) => {
  const chain = new Chain('a b c d', 'e');
  t.equal(chain.restart('d'), 'abc 3');
  chain.change('startSync', 'e');
  t.equal(chain.restart('c'), 'ab 3 c');
  t.equal(chain.change('evict', 'b'), 'a 3 cb');
  t.equal(chain.change('reinstate', 'd'), 'LAST_SERVING', 'd has missed commits');
  chain.restart('b', storeOf('new'));
  t.equal(chain.change('reinstate', 'b'), 'LAST_SERVING', 'the store is eligible, not the name');
  t.equal(chain.change('reinstate', 'c'), 'c 3 ba');
  t.equal(chain.join('d'), 'cd 3 ba');
  t.equal(chain.join('b'), 'cdb 3');
});

t.test('a recovered chain waits for the servers that answer, and for no other', async (t) => {
  const chain = new Chain('a b', 'c d');
  const recover = { id: 'c', lostIds: ['a', 'b'], ...anyView };
  t.equal(chain.run({ $case: 'recoverChain', value: recover }), 'c 2');
  t.equal(chain.join('d'), 'cd 2');
});

t.test('a lower minimum or a recovery ends the eligibility of absent stores', async (t) => {
  const commands: readonly (readonly [RegistryCommand['command'], string])[] = [
    [{ $case: 'setMinCopies', value: { count: 1, ...anyView } }, 'a 1'],
    [{ $case: 'recoverChain', value: { id: 'c', lostIds: ['a'], ...anyView } }, 'c 2'],
  ];
  for (const [command, result] of commands) {
    const chain = new Chain('a b', 'c');
    t.equal(chain.restart('b'), 'a 2 b');
    t.equal(chain.run(command), result);
    t.equal(chain.change('reinstate', 'b'), 'LAST_SERVING');
  }
});

t.test('a drain or a removal never makes the view short', async (t) => {
  const chain = new Chain('a b c d', 'e');
  t.equal(chain.run({ $case: 'drainMember', value: { id: 'd', ...anyView } }), 'abc 3');
  for (const $case of ['drainMember', 'removeMember'] as const)
    t.equal(chain.run({ $case, value: { id: 'c', ...anyView } }), 'LAST_SERVING');
});

t.test(
  'a short view admits a node that has all that its source knows to be committed',
  async (t) => {
    const chain = new Chain('a b c', 'd e');
    for (const id of ['d', 'e']) chain.join(id);
    for (const id of ['e', 'd']) chain.restart(id);
    t.match(chain.change('evict', 'c'), /^ab 3/);
    // The old tail has told its last commit to the head alone.
    const unaware = { b: { watermark: { generation: 1, index: 104 } } };
    t.equal(chain.leader({ a: 105, b: 105, d: 103 }, unaware).look(), '');
    t.match(chain.leader({ a: 105, b: 105, d: 104 }, unaware).look(), 'startSync d');
  },
);

t.test('a short view admits a drained node', async (t) => {
  const chain = new Chain('a b', 'c');
  chain.run({ $case: 'drainMember', value: { id: 'c', ...anyView } });
  t.equal(chain.leader({ a: 1, b: 1, c: 1 }).look(), '');
  chain.change('evict', 'b');
  t.match(chain.leader({ a: 1, c: 1 }).look(), 'startSync c');
  t.equal(chain.join('c'), 'ac 2');
});

t.test('every waiting node follows, unless it is drained', async (t) => {
  const chain = new Chain('a s~spare', 'b c');
  chain.restart('s');
  const ids = () => followersOf(chain.state.view).map(({ id }) => id);
  t.same(ids(), ['b', 'c', 's']);
  chain.join('b');
  t.same(ids(), ['c', 's']);
  chain.run({ $case: 'drainMember', value: { id: 'c', ...anyView } });
  t.same(ids(), ['s']);
});

t.test(
  'a new server raises the minimum when it has served, and two servers need both',
  async (t) => {
    const chain = new Chain('a b c');
    const add = { id: 'd', address: 'd:1', spare: false, ...anyView };
    t.equal(chain.run({ $case: 'addMember', value: add }), 'abc 2');
    t.equal(chain.restart('d'), 'abc 2');
    t.equal(chain.restart('d'), 'abc 2', 'also after a restart during its copy');
    t.equal(chain.join('d'), 'abcd 3');
    t.equal(chain.restart('d'), 'abc 3');
    const two = new Chain('a b');
    t.equal(two.restart('b'), 'a 2 b');
    const older = new Chain('a b', '', true, 3);
    t.equal(older.restart('b'), 'a 1', 'a log of 0.5.0 is replayed as it was decided');
  },
);

t.test('an eligible store goes on if the serving one is silent, or cannot feed it', async (t) => {
  const chain = new Chain('a b', 'c');
  chain.restart('b');
  const alone = chain.leader({ b: 5, c: 4 });
  alone.detector.survivorSince = 0;
  t.match(alone.look(), 'reinstate b');
  const afterFailure = (lasts: Record<string, number>, source = '') => {
    const { detector, look } = chain.leader(lasts, { c: { replica: { current: false, source } } });
    t.match(look(), 'startSync b');
    evicted(detector, 'b', 'late-join', 99_000, MemberState.JOINING);
    return look();
  };
  t.match(afterFailure({ a: 5, b: 5 }), 'reinstate b');
  t.match(afterFailure({ a: 5, b: 5, c: 5 }), 'startSync c', 'another one tries first');
  t.match(afterFailure({ a: 5, b: 5, c: 1 }), 'reinstate b');
  t.match(afterFailure({ a: 5, b: 5, c: 1 }, 'a'), 'startSync b', 'a feeds c, so a works');
});

t.test('only a node that is current gets the place', async (t) => {
  const chain = new Chain('a b', 'c');
  chain.restart('b');
  t.match(chain.leader({ a: 900, b: 900, c: 3 }).look(), 'startSync b');
  t.equal(chain.leader({ a: 900, c: 3 }).look(), '');
});

/** All three have lost power, and `a` was reinstated before the others were back. */
function afterPowerCut(): Chain {
  const chain = new Chain('a b c');
  chain.restart('a', storeOf('a'), true);
  t.equal(chain.change('reinstate', 'a'), 'a 2 bc');
  return chain;
}

t.test('the longest log wins against a reinstated store', async (t) => {
  const chain = afterPowerCut();
  for (const id of 'bc') chain.restart(id);
  const staged = { watermark: { generation: 1, index: 5 } };
  const look = (lasts: Record<string, number>) =>
    chain.leader(lasts, { b: staged, c: staged }).look();
  t.match(look({ a: 5, b: 6, c: 7 }), 'reinstate c', 'although only its watermark is stored late');
  t.match(look({ a: 7, b: 7, c: 7 }), 'startSync b');
  const { detector, look: again } = chain.leader({ a: 5, b: 6 }, { b: staged });
  evicted(detector, 'b', 'blocked', 99_900);
  t.equal(again(), '', 'one that has just blocked the chain waits, and cuts nothing');
  const running = new Chain('a b', 'c');
  running.restart('a');
  t.match(
    running.leader({ a: 6, b: 5 }, { a: staged }).look(),
    'startSync a',
    'b has forgotten nothing',
  );
});

t.test('no view gets full on a store that lacks what another one has committed', async (t) => {
  const chain = new Chain('a b', 'c');
  chain.restart('a', storeOf('a'), true);
  const alone = chain.leader({ a: 5, c: 6 });
  alone.detector.survivorSince = 0;
  t.equal(alone.look(), '');
  chain.change('reinstate', 'a');
  const { detector, look } = chain.leader({ a: 5, c: 6 });
  t.equal(look(), '');
  const facts = factsOf(chain.state, detector, timing, 100_000);
  t.match(whyWaits(memberOf('c', MemberState.WAITING), facts), /a is an older copy.*Start b/);
  t.equal(whyNotRecovered(facts, 'c'), '');
});

t.test('the chain waits for a survivor whose server is opening its store', async (t) => {
  const chain = new Chain('a b', 'c');
  chain.restart('a', storeOf('a'), true);
  const { detector, look } = chain.leader({ a: 5, c: 1 });
  detector.survivorSince = 0;
  [detector.openingSince, detector.answering] = [100_000 - openingMsMax + 1, ['b:1']];
  t.equal(look(), '');
  detector.openingSince -= 1;
  t.match(look(), 'reinstate a', 'but not for ever');
});

t.test('an operator gives up no store unless the minimum remains, heard and intact', async (t) => {
  const chain = new Chain('a b c');
  const drain = { $case: 'drainMember', value: { id: 'c', ...anyView } } as const;
  const next = decide(chain.state, { command: drain }).events[0]?.view ?? chain.state.view;
  const why = (lasts: Record<string, number>, more = {}) => {
    const facts = factsOf(chain.state, chain.leader(lasts, more).detector, timing, 100_000);
    return whyTooFewCopies(facts, next, { acceptsDamage: false });
  };
  const [all, damaged] = [{ a: 1, b: 1, c: 1 }, { damage: 'record' }];
  t.equal(why(all), '');
  t.match(why({ a: 1, c: 1 }), /too few serving members are heard.*bring one of b back/);
  t.match(why(all, { b: damaged }), /the stores of b are damaged/);
  t.equal(why(all, { b: damaged, c: damaged }), '', 'c is no better');
});

/** A short view in which a was reinstated, and b is eligible. */
function reinstated(others = 'c', level = records): Chain {
  const chain = new Chain('a b', others, true, level);
  chain.restart('a', storeOf('a'), true);
  chain.change('reinstate', 'a');
  chain.restart('b');
  return chain;
}

t.test(
  'nobody joins a reinstated store while a survivor that came later opens its own',
  async (t) => {
    const chain = reinstated();
    const { detector, look } = chain.leader({ a: 5, c: 5 });
    t.match(look(), 'startSync c');
    detector.answering = ['b:1'];
    t.equal(look(), '');
    chain.change('startSync', 'c');
    chain.change('startJoin', 'c');
    const { epoch } = chain.state.view;
    const report = { epoch, id: 'c', incarnation: 1, next: MemberState.SERVING };
    const joining = chain.leader({ a: 5, c: 5 }, { a: { report } });
    joining.detector.answering = ['b:1'];
    t.equal(joining.look(), '');
    joining.detector.openingSince = 100_000 - openingMsMax;
    t.match(joining.look(), 'promote c', 'but not for ever');
  },
);

t.test('a replica that can never join does not keep a blocked view alive', async (t) => {
  const { detector, look } = reinstated('c s~spare').leader({ a: 5, b: 5, s: 5 });
  evicted(detector, 'b', 'late-join', 99_000, MemberState.JOINING);
  t.match(look(), 'reinstate b');
});

t.test('a store that has blocked the chain waits until the others have their copies', async (t) => {
  const staged = { watermark: { generation: 1, index: 5 } };
  const look = (lasts: Record<string, number>, blockedAt: number): string => {
    const c = { replica: { current: false, source: 'a' } };
    const heard = reinstated().leader(lasts, { b: staged, c });
    evicted(heard.detector, 'b', 'blocked', blockedAt);
    // A promotion gives the others more time.
    heard.detector.losses.servingSince = blockedAt + 1;
    return heard.look();
  };
  t.match(look({ a: 5, b: 6, c: 5 }, 99_000), 'startSync c');
  t.equal(look({ a: 5, b: 6, c: 1 }, 50_000), '');
  t.match(look({ a: 5, b: 6, c: 5 }, 50_000), 'reinstate b', 'then it gets another turn');
  t.match(look({ a: 5, b: 6 }, 50_000), 'reinstate b', 'as it does if too few others come');
});
