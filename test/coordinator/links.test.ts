import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { onHeartbeat } from '../../src/coordinator/detector/state.js';
import {
  LinkSymptom,
  MemberState,
  type NodeHeartbeat,
  NodeVitals,
} from '../../src/gen/keychaindb/v1/coordinator.js';
import { leader, timing } from '../support/detector.js';
import { beatOf } from '../support/heartbeats.js';
import { registryOf, view } from '../support/views.js';

/* What the coordinators do about bad links (N1 to N4). */

const { FLAPS, LOSES_LARGE, SILENT, UNSPECIFIED } = LinkSymptom;
type Said = Partial<NodeHeartbeat>;

function links(
  peers: string,
  symptom: LinkSymptom,
  { symptomMs = 5_000, proofMs = 0, stalledMs = 0 } = {},
): Said {
  const reports = [...peers].map((peer) => ({
    peer,
    symptom,
    symptomMs: symptom && symptomMs,
    proofMs,
  }));
  return { vitals: { ...NodeVitals.decode(noBytes), stalledMs, links: { peers: reports } } };
}

const stalled = (stalledMs: number): Said => links('', UNSPECIFIED, { stalledMs });
const entry = (index: number) => ({ generation: 1, index });

/** @param chain the members, and after a bar the others */
function leaderOf(
  chain: string,
  said: Record<string, Said>,
  silentMs: Record<string, number> = {},
) {
  const [members = '', others] = chain.split('|');
  const shown = { ...view(5, members, others), minCopies: 2 };
  const beats = [...shown.members, ...shown.others].map(
    ({ id }) => [beatOf(id, said[id]), silentMs[id] ?? 0] as const,
  );
  return leader(registryOf(shown), beats);
}

const decide = (...given: Parameters<typeof leaderOf>): string =>
  leaderOf(...given)
    .look()
    .replace(' at 5', '');

t.test('of the ends of a bad link, the one with more bad links is evicted', async (t) => {
  t.equal(decide('a b c', { b: links('a', LOSES_LARGE), c: links('a', LOSES_LARGE) }), 'evict a');
  t.equal(decide('a b c', { a: links('b', LOSES_LARGE) }), 'evict b', 'or the later one');
  t.equal(
    decide('a b c', { b: links('a', LOSES_LARGE, { symptomMs: 100 }) }),
    '',
    'others may follow',
  );
  t.equal(decide('a b c', { a: links('bc', FLAPS) }), 'evict a');
  t.equal(decide('a b c', { a: links('bc', FLAPS), b: links('c', FLAPS) }), '', 'all links flap');
  const beside = (b: Said): string => decide('a b c', { a: links('bc', FLAPS), b });
  t.equal(beside(links('c', FLAPS, { symptomMs: 100 })), '', 'one of them has just begun');
  t.equal(beside(links('c', UNSPECIFIED, { proofMs: 20_000 })), '', 'or just ended');
  t.equal(beside(links('c', UNSPECIFIED, { proofMs: 5_000 })), 'evict a', 'one outage is no flap');
});

t.test('a single flapping link waits for a witness before its later end is evicted', async (t) => {
  const b = links('a', FLAPS);
  t.equal(decide('a b c', { b }), '');
  t.equal(decide('a b c', { b, c: links('a', UNSPECIFIED, { proofMs: 3_000 }) }), 'evict a');
  t.equal(decide('a b c', { b: links('a', FLAPS, { symptomMs: 8_000 }) }), 'evict b');
});

t.test(
  'a bad link makes the view short only if commits stand, and another node can help',
  async (t) => {
    const c = links('a', LOSES_LARGE);
    const stuck = links('b', LOSES_LARGE, { stalledMs: 1_000 });
    t.equal(decide('a b c~sync', { a: links('b', FLAPS), c }), '');
    t.equal(decide('a b c~sync', { a: links('b', LOSES_LARGE), c }), '');
    t.equal(decide('a b c~sync', { a: stuck, c }), 'evict a');
    t.equal(decide('a b c~sync', { a: stuck, c: links('ab', LOSES_LARGE) }), '');
  },
);

t.test('a link at which entries stop is bad, even if its probes pass', async (t) => {
  t.equal(decide('a b c', { a: { ...stalled(8_000), last: entry(2) } }), 'evict b');
  t.equal(decide('a b c', { a: { ...stalled(2_000), last: entry(2) } }), '');
});

t.test('a JOINING member that holds up commits falls back', async (t) => {
  const ahead = { last: entry(9), watermark: entry(8) };
  t.equal(decide('a b c~join', { b: { ...stalled(800), ...ahead } }), 'evict c');
  t.equal(decide('a b c~join', { b: { ...stalled(100), ...ahead } }), '');
});

t.test(
  'a node joins when all its links have proved themselves, or the view is short',
  async (t) => {
    const b = { report: { epoch: 5, id: 'c', incarnation: 1, next: MemberState.JOINING } };
    const proving = links('b', UNSPECIFIED, { proofMs: 9_000 });
    t.equal(decide('a b c~sync', { b, c: links('', UNSPECIFIED) }), 'startJoin c');
    t.equal(decide('a b c~sync', { b, c: links('a', SILENT) }), '');
    t.equal(decide('a b c~sync', { b, c: proving }), '');
    const lossy = links('b', FLAPS);
    t.equal(decide('a b c~sync', { a: lossy, b, c: lossy }), 'startJoin c', 'so that b can leave');
    t.equal(
      decide('a b c~sync', { a: lossy, b, c: links('ab', FLAPS) }),
      'startJoin c',
      'all flap',
    );
    t.equal(decide('b c~sync', { b, c: proving }), 'startJoin c');
    t.equal(decide('a b c~sync|d', { b, c: proving }), 'evict c', 'it keeps no other node out');
    t.equal(decide('a b|c', { c: links('a', SILENT) }), '', 'it follows from outside meanwhile');
    t.equal(decide('a b|c', { c: proving }), '');
    t.equal(decide('b|c', { c: proving }), 'startSync c');
  },
);

t.test('a node joins only when every member has dialed it', async (t) => {
  const well = links('', UNSPECIFIED);
  const report = { epoch: 5, id: 'c', incarnation: 1, next: MemberState.JOINING };
  for (const [a, why] of [
    [links('c', SILENT), 'it has failed'],
    [links('c', UNSPECIFIED), 'it has no answer yet'],
    [{ ...well, seenEpoch: 4 }, 'it may not know this incarnation'],
  ] as const) {
    t.equal(decide('a b|c', { a, b: well, c: well }), '', why);
    t.equal(decide('a b c~sync', { a, b: { ...well, report }, c: well }), '', why);
  }
  t.equal(decide('a b|c', { a: well, b: well, c: well }), 'startSync c');
  t.equal(decide('a b|c d', { a: links('c', SILENT) }), 'startSync d', 'it keeps no other out');
  t.equal(decide('a|c', { a: links('c', SILENT) }), 'startSync c', 'a short view loses nothing');
});

t.test('the leader waits before it evicts a member that the others still hear', async (t) => {
  const b = { readLeaseMs: timing.readLeaseMs - 50 };
  t.equal(decide('a b c', {}, { c: 800 }), 'evict c');
  t.equal(decide('a b c', { b }, { c: 800 }), '');
  t.equal(decide('a b c', { b }, { c: 4_000 }), 'evict c');
  t.equal(decide('a b c', { a: { silentPeers: ['c'] }, b }, { c: 800 }), 'evict c');
});

t.test(
  'the eviction of a node that was out of reach does not lengthen the detection time',
  async (t) => {
    const mistakesAfter = (said: Said): number => {
      const { detector, look } = leaderOf('a b c', {}, { c: 800 });
      look();
      onHeartbeat(detector, beatOf('c', { ...said, incarnation: 2 }), 103_000);
      return detector.pace.mistakes.length;
    };
    t.same([links('ab', SILENT), links('', UNSPECIFIED)].map(mistakesAfter), [0, 1]);
  },
);

t.test('a member that catches up may be silent for longer, unless another one waits', async (t) => {
  const silentFor = (detections: number) => ({ c: detections * timing.detectionMs });
  t.equal(decide('a b c~sync', {}, silentFor(2)), '');
  t.equal(decide('a b c~sync', {}, silentFor(8)), 'evict c');
  t.equal(decide('a b c~sync|d', {}, silentFor(2)), 'evict c');
});
