import t from 'tap';
import { recordLevelFloor } from '../../src/base/record-level.js';
import { factsOf } from '../../src/coordinator/detector/detector.js';
import {
  goBackMsDefault,
  olderPeerMs,
  prepareAgainMs,
} from '../../src/coordinator/detector/limits.js';
import {
  dueFloor,
  dueLevel,
  emptyLevel,
  type LevelAnswer,
  levelAnswered,
  type PrepareLevel,
} from '../../src/coordinator/detector/record-level.js';
import { emptyDetector, onHeartbeat } from '../../src/coordinator/detector/state.js';
import { whyWaits } from '../../src/coordinator/detector/status.js';
import { decide } from '../../src/coordinator/registry/registry.js';
import { evolve } from '../../src/coordinator/registry/registry-state.js';
import type { RegistryCommand } from '../../src/gen/keychaindb/v1/coordinator.js';
import { leader, registry, serving, timing, waiting } from '../support/detector.js';
import { beatOf } from '../support/heartbeats.js';

const now = 100_000;
const known = recordLevelFloor + 1;
const present = registry([serving('a'), serving('b')], [waiting('c')]);
const chain = { ...present, view: { ...present.view, records: recordLevelFloor } };
const raise = (expectedEpoch: number, records = known): RegistryCommand => ({
  command: { $case: 'raiseRecords', value: { records, expectedEpoch } },
});

/** Coordinator c1 leads c2. `of`: the record levels of the nodes a, b and c, as far as they are heard. */
function levels(of: Readonly<Record<string, number>>) {
  const detector = emptyDetector(0);
  for (const [id, records] of Object.entries(of))
    onHeartbeat(detector, beatOf(id, { records }), now);
  const coordinators = ['c1', 'c2'].map((id) => ({ id, address: `${id}:1` }));
  const level = emptyLevel(known);
  const hear = (at: number, news = of): void => {
    for (const [id, records] of Object.entries(news))
      onHeartbeat(detector, beatOf(id, { records }), at);
  };
  const due = (at = now, view = chain.view) =>
    dueLevel(level, view, detector, coordinators, timing, at);
  const answer = (given: LevelAnswer, at = now, asked: PrepareLevel = ask) =>
    levelAnswered(level, asked, given, at);
  return { level, hear, due, answer };
}

const group = `${known} c1=c1:1,c2=c2:1`;
const addresses = ['c1:1', 'c2:1'];
const ask = { type: 'prepareRecords', group, records: known, addresses, isDryRun: true } as const;
const mark = { ...ask, isDryRun: false };
const tomorrow = now + goBackMsDefault;
const upgraded = { a: known, b: known, c: known };

t.test(
  'the level rises a day after every node and every coordinator reads the records',
  async (t) => {
    const { hear, due, answer } = levels(upgraded);
    t.same(due(), ask);
    t.equal(due(), undefined, 'the answers are on their way');
    answer('ready');
    hear(tomorrow - prepareAgainMs);
    t.same(due(tomorrow - prepareAgainMs), ask, 'no directory is marked before');
    answer('ready', tomorrow - prepareAgainMs);
    hear(tomorrow);
    t.same(due(tomorrow), mark);
    answer('ready', tomorrow, mark);
    t.match(due(tomorrow), { command: { value: { records: known, because: /a day had passed/ } } });
  },
);

t.test(
  'a process that goes back begins the day again, and one that is down does not',
  async (t) => {
    const after = (event: (chain: ReturnType<typeof levels>) => void) => {
      const chain = levels(upgraded);
      chain.due();
      chain.answer('ready');
      event(chain);
      chain.hear(tomorrow);
      return chain.due(tomorrow);
    };
    t.same(
      after(({ answer }) => answer('silent')),
      mark,
    );
    t.same(
      after(({ answer }) => answer('older')),
      ask,
      'a coordinator',
    );
    t.same(
      after(({ hear, due }) => {
        hear(now + 1, { c: recordLevelFloor });
        due(now + 1);
      }),
      ask,
      'a node',
    );
  },
);

t.test('a new chain and a process of a later release do not wait', async (t) => {
  t.same(levels(upgraded).due(now, { ...chain.view, members: [] }), mark);
  t.same(levels({ ...upgraded, c: known + 1 }).due(), mark);
});

t.test('one node with an older program holds it', async (t) => {
  for (const old of ['a', 'b', 'c']) {
    t.equal(
      levels({ a: known, b: known, c: known, [old]: recordLevelFloor }).due(),
      undefined,
      `${old} is older`,
    );
  }
  t.same(
    levels({ a: known, b: known }).due(),
    ask,
    'a silent node outside of the chain holds nobody up',
  );
});

t.test('a coordinator with an older program holds it, and is asked again', async (t) => {
  const { due, answer } = levels({ a: known, b: known });
  t.same(due(), ask);
  answer('older');
  t.equal(due(now + prepareAgainMs - 1), undefined);
  t.same(due(now + prepareAgainMs), ask);
});

t.test(
  'a pause follows the time-out of a silent coordinator, so that a new chain can begin',
  async (t) => {
    const { due, answer } = levels({ a: known, b: known });
    t.same(due(), ask);
    answer('silent', now + prepareAgainMs);
    t.equal(due(now + prepareAgainMs + timing.heartbeatMs), undefined);
    t.same(due(now + 2 * prepareAgainMs), ask);
  },
);

t.test(
  'a view below the floor is raised without its members, unless an older peer runs',
  async (t) => {
    const low = { ...chain.view, records: 3 };
    const due = (hearsOlderPeer: boolean, at: number, view = low) =>
      dueFloor({ ...emptyLevel(known), hearsOlderPeer }, view, { startedAt: 0 }, at);
    t.same(due(false, now), raise(5, recordLevelFloor));
    t.equal(due(true, now), undefined, 'its operator may still go back');
    t.equal(due(false, olderPeerMs - 1), undefined, 'an older peer may not have called yet');
    t.same(
      due(true, 0, { ...low, members: [] }),
      raise(5, recordLevelFloor),
      'a new chain does not wait',
    );
  },
);

t.test('the level never falls', async (t) => {
  const { events } = decide(chain, raise(5));
  const raised = events.reduce((state, event) => evolve(state, event), chain);
  t.equal(raised.view.records, known);
  t.equal(raised.view.epoch, 6, 'a node that joins meanwhile is decided on again');
  t.same(decide(raised, raise(6, 0)).events, []);
  t.equal(decide(chain, raise(4)).reason, 'STALE_EPOCH');
});

t.test('a node with an older program is not given records that it would misread', async (t) => {
  const raised = { ...chain, view: { ...chain.view, records: known } };
  const beats = (records: number) =>
    [
      beatOf('a', { records: known }),
      beatOf('b', { records: known }),
      beatOf('c', { records }),
    ].map((each) => [each, 0] as const);
  t.equal(leader(raised, beats(known)).look(), 'startSync c at 5');
  const { look, detector } = leader(raised, beats(recordLevelFloor));
  t.equal(look(), '');
  t.match(
    whyWaits(waiting('c'), factsOf(raised, detector, timing, now)),
    /^its program is older than /,
  );
  const dead = registry([serving('a')], [waiting('a', 2)]);
  const alone = { ...dead, view: { ...dead.view, records: known } };
  const back = (records: number) =>
    leader(alone, [[beatOf('a', { incarnation: 2, records }), 0]]).look();
  t.equal(back(recordLevelFloor), '', 'nor does it go on alone');
  t.equal(back(known), 'reinstate a at 5');
});
