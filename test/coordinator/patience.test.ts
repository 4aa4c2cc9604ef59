import t from 'tap';
import { Lateness } from '../../src/base/lateness.js';
import { patienceMsMax, timingDefault } from '../../src/base/timing.js';
import {
  detectionPatienceMs,
  emptyPace,
  noteMistake,
} from '../../src/coordinator/detector/patience.js';
import { beatOf } from '../support/heartbeats.js';
import { ManualClock } from '../support/manual-clock.js';
import { viewOf } from '../support/views.js';

const { detectionMs } = timingDefault;

/** The patience of a leader with three members; `late`: the delays of their timers, milliseconds. */
function patience(late: readonly number[], pace = emptyPace()): number {
  const ids = ['a', 'b', 'c'];
  const heard = new Map(
    ids.map((id, place) => [id, { beat: beatOf(id, { lateMs: late[place] ?? 0 }) }]),
  );
  return detectionPatienceMs(viewOf(5, ids), heard, pace, timingDefault, 100_000);
}

t.test('silence is evidence later while most members, or the leader, are late', async (t) => {
  t.equal(patience([0, 0, 0]), detectionMs);
  t.equal(patience([900, 0, 0]), detectionMs, 'one late member changes nothing');
  t.ok(patience([300, 300, 0]) > detectionMs);
  t.ok(patience([0, 0, 0], { ...emptyPace(), lateMs: 300 }) > detectionMs);
  t.equal(patience([60_000, 60_000, 60_000]), patienceMsMax, 'two of three may really be gone');
});

t.test('each living process that has lost its place makes the leader more patient', async (t) => {
  t.equal(patience([], { ...emptyPace(), mistakes: [99_000] }), 2 * detectionMs);
  t.equal(patience([], { ...emptyPace(), mistakes: [1_000] }), detectionMs, 'long ago');
});

t.test('only a process that was taken for dead and lives is a mistake', async (t) => {
  const pace = emptyPace();
  const next = (incarnation: number): number => {
    noteMistake(
      pace,
      new Map([['a', { beat: beatOf('a', { process: 1, incarnation: incarnation - 1 }) }]]),
      beatOf('a', { process: 1, incarnation }),
      0,
    );
    return pace.mistakes.length;
  };
  t.equal(next(2), 0, 'an operator took it out');
  pace.takenForDead.set('a', 2);
  t.equal(next(3), 1);
});

t.test('a process is late when its timers are late again and again', async (t) => {
  const clock = new ManualClock();
  const lateness = new Lateness(clock, 100);
  const tick = (milliseconds: number): number => {
    clock.stall(milliseconds);
    lateness.ticked();
    return lateness.ms;
  };
  t.equal(tick(2_000), 0, 'one stall');
  tick(400);
  t.equal(tick(500), 300);
  for (let passed = 0; passed < 11_000; passed += 100) tick(100);
  t.equal(lateness.ms, 0, 'it keeps time again');
});
