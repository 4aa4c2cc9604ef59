import t from 'tap';
import { type HeardPauses, pausesReport } from '../../src/api/status/pauses.js';
import { WritePauses } from '../../src/coordinator/write-pauses.js';
import type { View } from '../../src/gen/keychaindb/v1/coordinator.js';
import { view } from '../support/views.js';

interface Period {
  readonly from: number;
  readonly to: number;
  readonly activeEpoch?: number;
  readonly isStalled?: boolean;
}

/** These members send a heartbeat every 100 ms. */
function beat(pauses: WritePauses, seen: View, ids: string, period: Period): void {
  const { from, to, activeEpoch = seen.epoch, isStalled } = period;
  for (let now = from; now <= to; now += 100) {
    const vitals = { stalledMs: isStalled ? now - from : 0 };
    for (const id of ids)
      pauses.heard({ id, incarnation: 1, activeEpoch, vitals }, seen, { now, silenceMs: 700 });
  }
}

function working(): WritePauses {
  const pauses = new WritePauses();
  beat(pauses, view(1, 'a b c'), 'abc', { from: 0, to: 1_000 });
  return pauses;
}

function answerOf(pauses: WritePauses, now: number): HeardPauses {
  return { watchedMs: 0, pauses: [], ...pauses.until(now), arrivedAt: now };
}

function pausesOf(now: number, ...coordinators: readonly WritePauses[]) {
  return pausesReport(coordinators.map((each) => answerOf(each, now))).pauses;
}

function failedOver(): WritePauses {
  const pauses = working();
  pauses.evicted('a');
  beat(pauses, view(2, 'b c'), 'bc', { from: 1_100, to: 1_400, activeEpoch: 1 });
  beat(pauses, view(2, 'b c'), 'bc', { from: 1_500, to: 31_000 });
  return pauses;
}

const failover = { from: 1_000, to: 1_500, lost: ['a'], wasShort: false };

t.test('a pause lasts from the last heartbeat until the others are in the new view', async (t) => {
  t.same(pausesOf(31_000, failedOver()), [failover]);
});

t.test('a quick change without a loss is no pause', async (t) => {
  const pauses = working();
  beat(pauses, view(2, 'b c'), 'bc', { from: 1_100, to: 3_000 });
  t.same(pausesOf(3_000, pauses), []);
});

t.test('a view with too few copies ends no pause', async (t) => {
  const pauses = working();
  pauses.evicted('a');
  beat(pauses, { ...view(2, 'b c'), minCopies: 3 }, 'bc', { from: 1_100, to: 9_000 });
  t.same(pausesOf(9_000, pauses), [{ from: 1_000, to: null, lost: ['a'], wasShort: true }]);
});

t.test('without a quorum a pause lasts until the last member is back', async (t) => {
  const pauses = working();
  beat(pauses, view(1, 'a b c'), 'a', { from: 1_100, to: 5_000 });
  beat(pauses, view(1, 'a b c'), 'ab', { from: 5_100, to: 8_000 });
  beat(pauses, view(1, 'a b c'), 'abc', { from: 8_100, to: 9_000 });
  t.same(pausesOf(9_000, pauses), [{ from: 1_000, to: 8_100, lost: ['b', 'c'], wasShort: false }]);
});

t.test('entries that wait for their commit are a pause, although all are heard', async (t) => {
  const pauses = working();
  beat(pauses, view(1, 'a b c'), 'abc', { from: 1_100, to: 4_000, isStalled: true });
  beat(pauses, view(1, 'a b c'), 'abc', { from: 4_100, to: 5_000 });
  t.same(pausesOf(5_000, pauses), [{ from: 1_100, to: 4_100, lost: [], wasShort: false }]);
});

t.test('a coordinator that was cut off, or has restarted, changes no pause', async (t) => {
  const [cutOff, restarted] = [working(), new WritePauses()];
  t.equal(restarted.until(0), undefined);
  for (const each of [cutOff, restarted])
    beat(each, view(2, 'b c'), 'bc', { from: 30_000, to: 31_000 });
  t.match(pausesOf(31_000, cutOff), [{ from: 1_000, to: 30_000 }]);
  t.same(pausesOf(31_000, cutOff, restarted, failedOver(), failedOver()), [failover]);
  t.same(pausesReport([answerOf(restarted, 31_000)]), { knownSince: 30_000, pauses: [] });
});
