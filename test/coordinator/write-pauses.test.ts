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
  pauses.evicted('a', 2);
  beat(pauses, view(2, 'b c'), 'bc', { from: 1_100, to: 1_400, activeEpoch: 1 });
  beat(pauses, view(2, 'b c'), 'bc', { from: 1_500, to: 31_000 });
  return pauses;
}

const failover = {
  from: 1_000,
  to: 1_500,
  lost: ['a'],
  lostAt: [1_000],
  wasShort: false,
  beganEarlier: false,
};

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
  pauses.evicted('a', 2);
  beat(pauses, { ...view(2, 'b c'), minCopies: 3 }, 'bc', { from: 1_100, to: 9_000 });
  t.match(pausesOf(9_000, pauses), [{ from: 1_000, to: null, lost: ['a'], wasShort: true }]);
});

t.test('without a quorum a pause lasts until the last member is back', async (t) => {
  const pauses = working();
  beat(pauses, view(1, 'a b c'), 'a', { from: 1_100, to: 5_000 });
  beat(pauses, view(1, 'a b c'), 'ab', { from: 5_100, to: 8_000 });
  beat(pauses, view(1, 'a b c'), 'abc', { from: 8_100, to: 9_000 });
  t.match(pausesOf(9_000, pauses), [{ from: 1_000, to: 8_100, lost: ['b', 'c'], wasShort: false }]);
});

t.test('entries that wait for their commit are a pause, although all are heard', async (t) => {
  const pauses = working();
  beat(pauses, view(1, 'a b c'), 'abc', { from: 1_100, to: 4_000, isStalled: true });
  beat(pauses, view(1, 'a b c'), 'abc', { from: 4_100, to: 5_000 });
  t.match(pausesOf(5_000, pauses), [{ from: 1_100, to: 4_100, lost: [], wasShort: false }]);
});

t.test('a coordinator that is cut off is overruled by the others', async (t) => {
  const cutOff = working();
  beat(cutOff, view(1, 'a b c'), 'a', { from: 1_100, to: 31_000 });
  t.match(pausesOf(31_000, cutOff), [{ from: 1_000, to: null }]);
  t.same(pausesOf(31_000, cutOff, failedOver()), [failover]);
});

t.test('a coordinator that stalled while nothing changed states no pause', async (t) => {
  const stalled = working();
  beat(stalled, view(1, 'a b c'), 'abc', { from: 16_000, to: 17_000 });
  t.same(pausesReport([answerOf(stalled, 17_000)]), { knownSince: 16_700, pauses: [] });
});

t.test('a coordinator that wakes to old heartbeats and an old view states no pause', async (t) => {
  const [stalled, old] = [working(), view(1, 'a b c')];
  beat(stalled, old, 'abc', { from: 16_000, to: 16_000 });
  beat(stalled, old, 'bc', { from: 16_100, to: 16_300, activeEpoch: 2 });
  stalled.evicted('a', 2);
  beat(stalled, view(2, 'b c'), 'bc', { from: 16_400, to: 18_000 });
  t.same(pausesOf(18_000, stalled), []);
});

t.test('a coordinator that starts during an outage states a part of it', async (t) => {
  const [restarted, old] = [new WritePauses(), working()];
  beat(old, view(1, 'a b c'), 'c', { from: 1_100, to: 9_900 });
  for (const each of [restarted, old]) {
    beat(each, view(1, 'a b c'), 'c', { from: 10_000, to: 60_000 });
    for (const id of 'ab') each.evicted(id, 2);
    beat(each, view(2, 'c'), 'c', { from: 60_100, to: 61_000 });
  }
  const outage = { to: 60_100, lost: ['a', 'b'], wasShort: false };
  t.same(pausesOf(61_000, restarted), [
    { ...outage, from: 10_000, lostAt: [10_000, 10_000], beganEarlier: true },
  ]);
  t.same(pausesOf(61_000, restarted, old), [
    { ...outage, from: 1_000, lostAt: [1_000, 1_000], beganEarlier: false },
  ]);
});

t.test('a coordinator that was cut off, or has restarted, changes no pause', async (t) => {
  const [cutOff, restarted] = [working(), new WritePauses()];
  t.equal(restarted.until(0), undefined);
  beat(cutOff, view(1, 'a b c'), 'a', { from: 1_100, to: 29_900 });
  for (const each of [cutOff, restarted]) {
    each.evicted('a', 2);
    beat(each, view(2, 'b c'), 'bc', { from: 30_000, to: 31_000 });
  }
  t.same(pausesReport([answerOf(cutOff, 31_000)]), { knownSince: 30_000, pauses: [] });
  t.same(pausesOf(31_000, cutOff, restarted, failedOver(), failedOver()), [failover]);
  t.same(pausesReport([answerOf(restarted, 31_000)]), { knownSince: 30_000, pauses: [] });
});
