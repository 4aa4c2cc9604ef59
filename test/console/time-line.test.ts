import t from 'tap';
import type { NodeRow } from '../../src/api/status/report.js';
import { replicasBySource } from '../../src/console/model/replicas.js';
import { type History, happeningsOf, lanesOf } from '../../src/console/model/time-line.js';

type Node = Partial<NodeRow> & Pick<NodeRow, 'id'>;

/** The nodes serve, if they don't say otherwise. */
function rows(...nodes: readonly Node[]): readonly NodeRow[] {
  return nodes.map((node) => ({ state: 'SERVING', role: '', drained: false, ...node }) as NodeRow);
}

/** @param views by their times */
function history(
  views: Readonly<Record<number, readonly Node[]>>,
  more: Partial<History> = {},
): History {
  return {
    views: Object.entries(views).map(([at, nodes]) => ({ at: Number(at), nodes: rows(...nodes) })),
    pauses: [],
    elections: [],
    present: [],
    now: 600_000,
    ...more,
  };
}

const [head, tail] = [
  { id: 'a', role: 'head' },
  { id: 'b', role: 'tail' },
];

t.test('the events are those of the views, and the pauses that the servers state', async (t) => {
  const views = {
    0: [head, tail],
    2500: [
      { id: 'b', role: 'only' },
      { id: 'a', state: 'OFFLINE' },
    ],
  };
  const pauses = [
    { from: 1_300, to: 3_000, lost: ['a'], lostAt: [1_300], wasShort: false, beganEarlier: false },
    { from: 9_000, to: null, lost: [], lostAt: [], wasShort: true, beganEarlier: false },
  ];
  t.same(
    happeningsOf(history(views, { pauses })).map(({ at, text }) => `${at} ${text}`),
    [
      '9000 Writes stopped: the chain had too few copies',
      '3000 Writes went on after a pause of 1.7 s: the chain lost a',
      '2500 b is now the only node',
      '2500 a, the head, was evicted from the chain',
    ],
  );
});

t.test('a lane shows each time in which a node did not change', async (t) => {
  const views = { 0: [head, tail], 500: [head, tail], 1500: [{ ...tail, role: 'only' }] };
  t.same(
    lanesOf(history(views)).map(({ stretches }) =>
      stretches.map(({ from, to, phase, role }) => `${from}-${to} ${role || phase}`),
    ),
    [
      ['0-1500 head', '1500-600000 out'],
      ['0-1500 tail', '1500-600000 only'],
    ],
  );
});

t.test('a loss that no view records begins with the last heartbeat, or is unknown', async (t) => {
  const present = rows({ ...head, silentMs: 500_000 }, { ...tail, silentMs: null });
  const lost = history({ 0: [head, tail] }, { present });
  t.same(happeningsOf(lost), [
    { at: 100_000, id: 'a', text: 'a, the head, is silent', tone: 'bad' },
  ]);
  t.match(lanesOf(lost)[1]?.stretches.at(-1), { from: 0, phase: 'unknown' });
});

t.test('a member that was evicted long after its loss is silent meanwhile', async (t) => {
  const views = { 0: [head, tail], 90000: [{ ...tail, role: 'only' }] };
  const pause = { from: 5_000, to: 91_000, lost: ['a'], lostAt: [7_000], wasShort: false };
  const past = history(views, { pauses: [{ ...pause, beganEarlier: true }] });
  t.same(
    lanesOf(past)[0]?.stretches.map(({ from, phase }) => `${from} ${phase}`),
    ['0 serves', '7000 silent', '90000 out'],
  );
  t.match(happeningsOf(past)[0]?.text, 'a pause of at least 86.0 s');
});

function replica(id: string, source: string): Node {
  return { id, state: 'WAITING', role: 'replica', spare: true, replica: { current: true, source } };
}

t.test(
  'a spare has a lane only if it was in the chain, and leaves it without a loss',
  async (t) => {
    const past = history({
      0: [head, { id: 'r', role: 'tail', spare: true }, replica('s', 'a')],
      500: [head, replica('r', 'a'), replica('s', 'a')],
    });
    t.same(
      lanesOf(past).map(({ id }) => id),
      ['a', 'r'],
    );
    t.same(
      happeningsOf(past).map(({ text }) => text),
      ['r, the tail, is now a read replica'],
    );
  },
);

t.test('replicas hang off the member at which their feed begins', async (t) => {
  const sources = { r10: 'r9', r9: 'b', x: 'y', y: 'x', z: '' };
  const spares = Object.entries(sources).map(([id, source]) => replica(id, source));
  const groups = replicasBySource(rows(head, tail, ...spares));
  t.same(
    [...groups].map(([source, all]) => `${source}: ${all.map(({ id }) => id)}`),
    ['b: r9,r10', ': x,y,z'],
  );
});
