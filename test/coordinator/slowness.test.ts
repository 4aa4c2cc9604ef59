import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import type { Timing } from '../../src/base/timing.js';
import { detect, factsOf } from '../../src/coordinator/detector/detector.js';
import { emptyDetector, onHeartbeat, patientTiming } from '../../src/coordinator/detector/state.js';
import {
  MemberState,
  type NodeHeartbeat,
  NodeVitals,
} from '../../src/gen/keychaindb/v1/coordinator.js';
import { say, timing } from '../support/detector.js';
import { beatOf } from '../support/heartbeats.js';
import { registryOf, view } from '../support/views.js';

type Sickness = Partial<NodeVitals> & {
  /** As each witness measures it, by the id of the witness. */
  readonly answerMs?: Readonly<Record<string, number>>;
  readonly stuckMs?: number;
  readonly isOld?: true;
};

const well = { syncMs: 2, syncPeakMs: 3, syncIsRecent: true, tickGapMs: 26 };
const slowDisk = { syncMs: 500, syncPeakMs: 500 };
const hung = { syncMs: 1_300, syncPeakMs: 1_300, stuckMs: 1_300 };
const seenByAll = (ms: number) => ({ answerMs: { a: ms, b: ms, c: ms, d: ms } });

/** A leader that hears every node of a view at each heartbeat interval. */
class Leader {
  readonly detector = emptyDetector(0);
  now = 100_000;
  view;
  readonly #timing: Timing;

  constructor(members: string, others = '', flags: Partial<Timing> = {}) {
    this.view = view(5, members, others);
    this.#timing = { ...timing, ...flags };
  }

  /** Lets time pass until the leader proposes something. Returns the command and the seconds before it; '' if there is none. */
  run(seconds: number, sick: Readonly<Record<string, Sickness>> = {}): string {
    const from = this.now;
    while (this.now - from < 1_000 * seconds) {
      this.now += timing.heartbeatMs;
      for (const { id } of [...this.view.members, ...this.view.others]) {
        onHeartbeat(this.detector, this.#beat(id, sick), this.now);
      }
      this.detector.slow.judge(this.view, this.detector.heard, this.#timing, this.now);
      const command = say(
        detect(factsOf(registryOf(this.view), this.detector, this.#timing, this.now)),
      );
      const after = Math.ceil((this.now - from) / 1_000);
      if (command !== '') return command.replace('at 5', `after ${after} s`);
    }
    return '';
  }

  #beat(id: string, sick: Readonly<Record<string, Sickness>>): NodeHeartbeat {
    const { stuckMs = 0, isOld, ...own } = sick[id] ?? {};
    const roundTrips = this.view.members.map((m) => ({
      peer: m.id,
      ms: sick[m.id]?.answerMs?.[id] ?? 1,
    }));
    const vitals = isOld
      ? undefined
      : { ...NodeVitals.decode(noBytes), ...well, roundTrips, ...own };
    const fed = this.view.members.find((m) => m.state === MemberState.SYNCING);
    const report = fed && { epoch: 5, id: fed.id, incarnation: 1, next: MemberState.JOINING };
    return beatOf(id, { stuckMs, vitals, report });
  }
}

t.test('a member that is much slower than its peers is named, and then evicted', async (t) => {
  const cases: readonly (readonly [string, Sickness])[] = [
    ['disk', slowDisk],
    ['network', seenByAll(200)],
    ['network', { ...seenByAll(400), busy: true }],
    ['network', { ...seenByAll(200), busy: true, tickGapMs: 60 }],
    ['process', { ...seenByAll(95), tickGapMs: 100 }],
  ];
  for (const [cause, b] of cases) {
    const leader = new Leader('a b c');
    t.equal(leader.run(2, { b }), '');
    t.equal(leader.detector.slow.findingOf('b', leader.now), undefined);
    t.equal(leader.run(1, { b }), '');
    t.has(leader.detector.slow.findingOf('b', leader.now), {
      cause,
      othersMs: 3,
      probationSeconds: 0,
    });
    t.equal(leader.run(20, { b }), 'evict b after 5 s', cause);
  }
});

t.test('a hung disk and repeated pauses need no further evidence', async (t) => {
  t.equal(new Leader('a b c').run(0.1, { a: hung }), 'evict a after 1 s');
  t.equal(new Leader('a b c').run(0.1, { c: { pauses: 3 } }), 'evict c after 1 s');
});

t.test('nobody is blamed for load, or without clear evidence', async (t) => {
  const cases: Readonly<Record<string, Readonly<Record<string, Sickness>>>> = {
    'all disks are slow': { a: slowDisk, b: slowDisk, c: slowDisk },
    'two disks hang': { a: hung, b: hung },
    'another member had a long sync, too': { a: hung, b: { syncPeakMs: 600 } },
    'the others have not synced since': { a: hung, b: { syncIsRecent: false } },
    'its slow sync is old': { a: { ...slowDisk, syncIsRecent: false } },
    'its engine throttles writes': { a: { ...hung, throttled: true } },
    'it is busy with clients': {
      a: { ...seenByAll(300), syncMs: 150, tickGapMs: 120, busy: true },
    },
    'one witness alone': { a: { answerMs: { b: 300 } } },
    'a small delay': { a: { syncMs: 39 } },
    'the whole machine pauses': { a: { pauses: 4 }, b: { pauses: 1 } },
    'an older release measures nothing': { a: slowDisk, b: { isOld: true } },
  };
  for (const [name, sick] of Object.entries(cases)) {
    t.equal(new Leader('a b c').run(60, sick), '', name);
  }
  const joining = new Leader('a b c~sync');
  for (let i = 0; i < 300; i += 1) joining.run(1, { c: slowDisk });
  t.equal(joining.run(1), 'startJoin c after 1 s', 'a new member that catches up');
});

t.test('one slow second in four never adds up', async (t) => {
  const leader = new Leader('a b c');
  for (let i = 0; i < 30; i += 1) t.equal(leader.run(1, { b: slowDisk }) + leader.run(3), '');
});

t.test('peaks of its peers delay the eviction of a slow disk, but do not prevent it', async (t) => {
  const leader = new Leader('a b c');
  const noisy = { b: slowDisk, c: { syncPeakMs: 200 } };
  for (let i = 0; i < 7; i += 1) t.equal(leader.run(1, { b: slowDisk }) + leader.run(3, noisy), '');
  t.equal(leader.run(1, { b: slowDisk }), 'evict b after 1 s');
});

t.test('of two members, and with --slow-member-ms 0, a slow one is only named', async (t) => {
  for (const leader of [new Leader('a b'), new Leader('a b c', '', { slowMemberMs: 0 })]) {
    t.equal(leader.run(30, { b: slowDisk }), '');
    t.has(leader.detector.slow.findingOf('b', leader.now), { cause: 'disk', delayMs: 500 });
  }
});

/** c was evicted for its slow disk. */
function afterEviction(members: string, others = ''): Leader {
  const leader = new Leader(members.includes('d') ? 'a b c d' : 'a b c');
  leader.run(20, { c: slowDisk });
  leader.view = view(5, members, others);
  return leader;
}

t.test('an evicted member joins after 30 good seconds in a row', async (t) => {
  const leader = afterEviction('a b', 'c');
  t.equal(leader.run(100, { c: slowDisk }) + leader.run(25) + leader.run(1, { c: slowDisk }), '');
  t.equal(leader.run(60), 'startSync c after 30 s');
  t.equal(
    afterEviction('a b c~sync').run(30, { c: slowDisk }),
    '',
    'nor does it go on if it is fed',
  );
});

t.test('probation yields to a short chain, to another member, and to an operator', async (t) => {
  t.equal(afterEviction('a c~sync').run(1, { c: slowDisk }), 'startJoin c after 1 s');
  t.equal(afterEviction('a b c~sync', 'e').run(1, { c: slowDisk }), 'evict c after 1 s');
  t.equal(afterEviction('a b', 'c e').run(1, { c: slowDisk }), 'startSync e after 1 s');
  const leader = afterEviction('a b c~sync');
  leader.detector.slow.pardon('c');
  t.equal(leader.run(1, { c: slowDisk }), 'startJoin c after 1 s');
});

t.test('only one member is out for slowness', async (t) => {
  const sick = { c: { syncMs: 6_000 }, d: slowDisk };
  t.equal(afterEviction('a b d c~sync').run(60, sick), '');
});

t.test('a member that is slow for 20 s of every minute is evicted twice in an hour', async (t) => {
  const leader = new Leader('a b c');
  let evictions = 0;
  for (let second = 0; second < 3_600; second += 1) {
    const command = leader.run(1, second % 60 < 20 ? { c: slowDisk } : {});
    if (command.startsWith('evict')) evictions += 1;
    if (command !== '') leader.view = view(5, command.startsWith('evict') ? 'a b c~sync' : 'a b c');
  }
  t.equal(evictions, 2);
});

t.test('a member that alone stood still earns no patience', async (t) => {
  const patienceAfter = (sick: Readonly<Record<string, Sickness>>): number => {
    const leader = new Leader('a b c');
    const { detector } = leader;
    leader.run(1, sick);
    detector.pace.takenForDead.set('c', 1);
    const vitals = detector.heard.get('c')?.beat.vitals;
    onHeartbeat(detector, beatOf('c', { incarnation: 2, vitals }), leader.now);
    return patientTiming(leader.view, detector, timing, leader.now).detectionMs;
  };
  t.equal(patienceAfter({ c: { pauses: 1 } }), timing.detectionMs);
  t.equal(patienceAfter({ a: { pauses: 1 }, c: { pauses: 1 } }), 2 * timing.detectionMs);
  t.equal(patienceAfter({}), 2 * timing.detectionMs, 'it was busy, or cut off');
});

t.test('a member that is short of space leaves only if two others have clearly more', async (t) => {
  const disk = (diskRoomBytes: number) => ({ diskRoomBytes, diskFreeBytes: 1_000 + diskRoomBytes });
  const sick = { a: disk(600), b: disk(0), c: disk(600) };
  t.equal(new Leader('a b c').run(1, sick), 'evict b after 1 s');
  t.equal(new Leader('a c', 'b').run(1, sick), '', 'and it is not fed');
  const compacted = new Leader('a b c');
  t.equal(compacted.run(1, { a: disk(0), b: disk(0), c: disk(0) }), '');
  t.equal(
    compacted.run(20, sick),
    'evict b after 10 s',
    'it may only be the last to free its disk',
  );
  t.equal(new Leader('a b c').run(20, { ...sick, c: disk(300) }), '');
  t.equal(new Leader('a b c').run(1, { ...sick, c: { isOld: true } }), '');
  t.equal(new Leader('a b').run(1, sick), '');
  t.equal(
    new Leader('a c', 'b').run(1, { a: disk(0), b: disk(0), c: disk(0) }),
    'startSync b after 1 s',
  );
});

t.test('a serving member whose slow disk falls idle is named for half a minute', async (t) => {
  const leader = new Leader('a b c');
  const idle = { b: { syncIsRecent: false } };
  t.equal(leader.run(4, { b: slowDisk }) + leader.run(25, idle), '');
  t.has(leader.detector.slow.findingOf('b', leader.now), { cause: 'disk' });
  leader.run(7, idle);
  t.equal(leader.detector.slow.findingOf('b', leader.now), undefined);
});
