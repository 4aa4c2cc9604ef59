import t from 'tap';
import { recentReport } from '../../src/api/status/recent.js';
import { noBytes } from '../../src/base/bytes.js';
import { joined, pastOf, withNewest } from '../../src/console/model/past.js';
import { happeningsOf } from '../../src/console/model/time-line.js';
import { changesMax, RecentChanges } from '../../src/coordinator/recent-changes.js';
import { Member, MemberState, View } from '../../src/gen/keychaindb/v1/coordinator.js';
import { RequestMeter } from '../../src/telemetry/request-meter.js';
import { ratesOfSlots, recentMs, slotMs, Traffic } from '../../src/telemetry/traffic.js';

function view(epoch: number, serving: string, offline = ''): View {
  const all = (ids: string, state: MemberState) =>
    [...ids].map((id) => ({ ...Member.decode(noBytes), id, state }));
  return {
    ...View.decode(noBytes),
    epoch,
    members: all(serving, MemberState.SERVING),
    others: all(offline, MemberState.OFFLINE),
  };
}

t.test(
  'a new page shows what any coordinator remembers, on the clock of the browser',
  async (t) => {
    const [witness, restarted] = [new RecentChanges(), new RecentChanges()];
    witness.viewApplied(view(1, 'abc'), 1_000);
    witness.statusSeen({ term: 1, leader: 'a', role: 'follower' }, 1_000);
    witness.statusSeen({ term: 2, leader: 'b', role: 'follower' }, 4_000);
    witness.viewApplied(view(2, 'bc', 'a'), 5_000);
    witness.viewApplied(view(2, 'bc', 'a'), 6_000);
    restarted.viewApplied(view(2, 'bc', 'a'));
    restarted.statusSeen({ term: 2, leader: 'b', role: 'follower' }, 7_000);
    restarted.viewApplied(view(3, 'b', 'a'), 8_000);
    const report = recentReport([witness.until(9_000), restarted.until(9_000)], [], 9_000);
    const past = pastOf(report, { sentAt: 109_000, cameAt: 109_900 });
    t.same(
      happeningsOf({ ...past, now: 109_000, present: [] }).map(({ at, text }) => `${at} ${text}`),
      [
        '108000 b is now the only node',
        '108000 c, the tail, was removed',
        '105000 b is now the head',
        '105000 a, the head, was evicted from the chain',
        '104000 b was elected leader of the coordinators (term 2)',
      ],
    );
    t.equal(
      pastOf(report, { sentAt: 8_000, cameAt: 11_000 }).views[0]?.at,
      1_000,
      'a slow response',
    );
    t.match(past, { pauses: { length: 0 }, knownSince: null }, 'no pause is guessed');
  },
);

t.test('the past is bounded by number and by age', async (t) => {
  const [recent, traffic] = [new RecentChanges(), new Traffic()];
  for (let count = 1; count <= 1_000; count += 1) {
    recent.viewApplied(view(count, 'a'), count);
    traffic.sample(new RequestMeter(), count * slotMs);
  }
  t.equal(recent.until(1_000).views.length, changesMax);
  t.same(
    recent.until(2 * recentMs).views.map(({ at }) => at),
    [1_000],
  );
  t.equal(traffic.slots.length, recentMs / slotMs);
  traffic.sample(new RequestMeter(), slotMs);
  t.equal(traffic.slots.length, 1, 'the clock was set back');
});

t.test('the traffic of workers is added', async (t) => {
  const slots = [-2, 300].flatMap((lateMs) => {
    const [traffic, meter] = [new Traffic(), new RequestMeter()];
    for (const verb of ['put', 'txn', 'get', 'login']) meter.observe(verb, 'OK', '', 7);
    for (const at of [slotMs, 2 * slotMs]) traffic.sample(meter, at + lateMs);
    return traffic.slots;
  });
  t.has(ratesOfSlots(slots), [
    { at: slotMs, writesPerSecond: 0.4, readsPerSecond: 0.2, writeP50: 7.5 },
    { at: 2 * slotMs, writesPerSecond: 0, readsPerSecond: 0, writeP50: undefined },
  ]);
});

t.test('the servers fill the time in which a tab was hidden', async (t) => {
  const seen = [1, 2, 90_000, 90_500].reduce<readonly { at: number }[]>(
    (all, at) => withNewest(all, { at }),
    [],
  );
  t.same(
    joined([{ at: 50_000 }, { at: 90_200 }], seen).map(({ at }) => at),
    [50_000, 90_000, 90_500],
  );
});
