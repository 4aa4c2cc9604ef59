import t from 'tap';
import { recordLevelKnown } from '../../src/base/record-level.js';
import { copiesToKeep } from '../../src/coordinator/detector/limits.js';
import { awaitsServers, noteServers } from '../../src/coordinator/detector/servers.js';
import { emptyDetector } from '../../src/coordinator/detector/state.js';
import { assertView } from '../../src/coordinator/registry/invariants.js';
import { decide } from '../../src/coordinator/registry/registry.js';
import { evolve } from '../../src/coordinator/registry/registry-state.js';
import type { ChangeView, RegistryCommand } from '../../src/gen/keychaindb/v1/coordinator.js';
import { servingOf, sparesOf } from '../../src/model/view.js';
import { leader, timing } from '../support/detector.js';
import { beatOf } from '../support/heartbeats.js';
import { registryOf, storeOf, view } from '../support/views.js';

/* C1, C4 and C5 at the coordinators. */

const records = recordLevelKnown;
const anyView = { expectedEpoch: 0 };

class Chain {
  state;

  constructor(members: string, others = '', ofServers = true) {
    this.state = registryOf({ ...view(1, members, others), records });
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

  restart(id: string, storeId = storeOf(id)): string {
    const incarnation = (this.state.incarnations.get(id) ?? 0) + 1;
    const value = { id, incarnation, storeId, address: `${id}:1`, keepsPlace: false, process: 0 };
    return this.run({ $case: 'register', value });
  }

  setMinimum(count: number): string {
    return this.run({ $case: 'setMinCopies', value: { count, ...anyView } });
  }

  /** A leader that hears these nodes, whose logs end at these indexes. */
  leader(lasts: Record<string, number>) {
    const beats = Object.entries(lasts).map(([id, index]) => {
      const [last, activeEpoch] = [{ generation: 1, index }, this.state.view.epoch];
      const incarnation = this.state.incarnations.get(id) ?? 0;
      return [beatOf(id, { incarnation, records, last, watermark: last, activeEpoch }), 0] as const;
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
  t.equal(new Chain('a', 'b s~spare').join('b'), 'ab 1', 'a replica is no member');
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

t.test('each command that lowers the minimum ends the eligibility of absent stores', async (t) => {
  const commands: readonly (readonly [RegistryCommand['command'], string])[] = [
    [{ $case: 'setMinCopies', value: { count: 1, ...anyView } }, 'a 1'],
    [{ $case: 'removeMember', value: { id: 'c', ...anyView } }, 'a 1'],
    [{ $case: 'recoverChain', value: { id: 'c', lostIds: ['a'], ...anyView } }, 'c 1'],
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

t.test('a short view admits a drained node', async (t) => {
  const chain = new Chain('a b', 'c');
  chain.run({ $case: 'drainMember', value: { id: 'c', ...anyView } });
  t.equal(chain.leader({ a: 1, b: 1, c: 1 }).look(), '');
  chain.change('evict', 'b');
  t.match(chain.leader({ a: 1, c: 1 }).look(), 'startSync c');
  t.equal(chain.join('c'), 'ac 2');
});

t.test(
  'an eligible spare does not follow as a replica, which would cut its staged entries',
  async (t) => {
    const chain = new Chain('a s~spare', 'b c');
    chain.restart('s');
    t.same(sparesOf(chain.state.view), []);
    chain.join('b');
    t.match(sparesOf(chain.state.view), [{ id: 's' }]);
  },
);

t.test('an eligible store goes on if the serving one is silent, or cannot feed it', async (t) => {
  const chain = new Chain('a b', 'c');
  chain.restart('b');
  const alone = chain.leader({ b: 5, c: 9 });
  alone.detector.survivorSince = 0;
  t.match(alone.look(), 'reinstate b');
  const { detector, look } = chain.leader({ a: 5, b: 5 });
  t.match(look(), 'startSync b');
  detector.failedJoins.set('b', 2);
  t.match(look(), 'reinstate b');
});

t.test(
  'the node with the least lag joins first, and displaces one that is far behind',
  async (t) => {
    const chain = new Chain('a b', 'c');
    chain.restart('b');
    t.match(chain.leader({ a: 900, b: 900, c: 3 }).look(), 'startSync b');
    chain.change('startSync', 'c');
    t.equal(chain.leader({ a: 900, b: 100, c: 3 }).look(), '');
    const { detector, look } = chain.leader({ a: 900, b: 900, c: 3 });
    t.match(look(), 'evict c');
    detector.failedJoins.set('b', 1);
    t.equal(look(), '', 'but only once');
  },
);

t.test('three servers get the minimum when all of them obey it', async (t) => {
  const known = (nodes: string, level = records) => ({
    registry: registryOf({ ...view(1, '', nodes), records: level }),
    coordinators: [...'abc'].map((id) => ({ id, address: `${id}:1` })),
    ...{ isLeader: true, isInformed: true, address: 'a:1', addresses: [] },
  });
  t.equal(noteServers(known('a b c'))?.command?.$case, 'noteServers');
  t.equal(noteServers(known('a b c', 2)), undefined);
  t.equal(noteServers(known('a b x')), undefined);
  const waits = (nodes: string, now: number) =>
    awaitsServers(known(nodes), emptyDetector(0), timing, now);
  t.same([waits('a b', 1_000), waits('a b', 60_000), waits('x y', 1_000)], [true, false, false]);
});
