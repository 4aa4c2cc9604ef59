import t from 'tap';
import { timingDefault } from '../../src/base/timing.js';
import { Vitals } from '../../src/chain/vitals.js';

function setUp() {
  const time = { now: 0, cpuMs: 0 };
  const entry = { generation: 1, index: 1 };
  const probes: number[] = [];
  const space = () => ({ freeBytes: 3, totalBytes: 10 });
  const log = { last: entry, synced: entry };
  const records = { space, fileBytes: 0, write: () => probes.push(time.now) };
  const usage = {
    cpuMs: () => time.cpuMs,
    uptimeMs: () => time.now,
    residentBytes: () => 7,
    heldBytes: () => 0,
    limitBytes: 2 ** 30,
  };
  const clock = { monotonic: () => time.now };
  const vitals = new Vitals({ clock, timing: timingDefault, log, records, usage }, []);
  const tick = (ms: number, cpuMs = 0): void => {
    time.now += ms;
    time.cpuMs += cpuMs;
    vitals.ticked(time.now);
  };
  const run = (ms: number): void => {
    for (let left = ms; left > 0; left -= 25) tick(Math.min(left, 25));
  };
  const sync = (ms: number): void => {
    vitals.syncAsked();
    run(ms);
    vitals.synced();
  };
  tick(0);
  return { vitals, probes, time, tick, run, sync, report: () => vitals.report(time.now) };
}

t.test('the sync time is the median of the last second, and then the last one', async (t) => {
  const { sync, run, report } = setUp();
  for (const ms of [2, 300, 3, 1, 4]) sync(ms);
  t.has(report(), {
    syncMs: 3,
    syncPeakMs: 300,
    syncIsRecent: true,
    diskFreeBytes: 3,
    diskTotalBytes: 10,
  });
  run(1_000);
  t.has(report(), { syncMs: 4, syncIsRecent: false, uptimeMs: 1_310, residentBytes: 7 });
});

t.test('a sync that hangs counts from its start, but not through a pause', async (t) => {
  const { vitals, run, tick, report } = setUp();
  vitals.syncAsked();
  run(500);
  vitals.syncAsked();
  run(1_500);
  t.has(report(), { syncMs: 2_000, syncIsRecent: true });
  tick(60_000);
  t.equal(vitals.stuckMs, 2_200);
  vitals.synced();
  t.equal(vitals.stuckMs, 0);
});

t.test('a probe syncs only a disk that has been idle', async (t) => {
  const { vitals, probes, run, sync } = setUp();
  sync(5);
  for (let i = 0; i < 10; i += 1) {
    run(100);
    vitals.probe();
  }
  t.same(probes, [405]);
  t.equal(vitals.stuckMs, 600, 'a probe that hangs shows a hung disk');
});

t.test('a late tick is a pause only if the process did not work meanwhile', async (t) => {
  const { tick, run, report } = setUp();
  tick(2_000, 900);
  t.has(report(), { tickGapMs: 2_000, busy: true, pauses: 0 });
  run(1_000);
  tick(2_000, 20);
  t.has(report(), { tickGapMs: 2_000, busy: false, pauses: 1 });
  run(30_100);
  t.has(report(), { tickGapMs: 25, pauses: 0 });
});

t.test(
  'the rare ticks of a resting node are no gaps, and a late or busy one ends the rest',
  async (t) => {
    const { vitals, time, report } = setUp();
    const tick = (ms: number, cpuMs: number) => {
      time.now += ms;
      time.cpuMs += cpuMs;
      vitals.ticked(time.now, 100);
      return [report().tickGapMs, vitals.isStrained];
    };
    tick(0, 0);
    t.same(tick(100, 2), [25, false]);
    t.same(tick(100, 30), [25, true]);
    t.same(tick(140, 2), [65, true]);
  },
);

t.test('the longest round trip of the last two seconds is reported', async (t) => {
  const { vitals, time, run, report } = setUp();
  vitals.answered('b', 200, time.now);
  run(900);
  vitals.answered('b', 190, time.now);
  run(1_000);
  vitals.answered('b', 1, time.now);
  t.same(report().roundTrips, [{ peer: 'b', ms: 200 }]);
  run(100);
  t.same(report().roundTrips, [{ peer: 'b', ms: 190 }], 'a longer one has not hidden it');
  run(900);
  t.same(report().roundTrips, [{ peer: 'b', ms: 1 }]);
  run(2_100);
  t.same(report().roundTrips, [], 'a peer that is gone is forgotten');
});
