import t from 'tap';
import type { NodeRow, StatusReport } from '../../src/api/status/report.js';
import { replicasBySource } from '../../src/console/model/replicas.js';
import {
  happeningsOf,
  lanesOf,
  type Sample,
  writeGapsOf,
} from '../../src/console/model/time-line.js';

type Node = Partial<NodeRow> & Pick<NodeRow, 'id'>;

/** An answer in which the nodes serve, if they don't say otherwise. */
function sample(
  at: number,
  epoch: string,
  ...nodes: readonly Node[]
): Sample & { report: StatusReport } {
  const rows = nodes.map((node) => ({
    ...{ state: 'SERVING', role: '', drained: false, silentMs: 50, activeEpoch: epoch },
    ...node,
  }));
  return { at, report: { epoch, nodes: rows } as unknown as StatusReport };
}

const [head, tail] = [
  { id: 'a', role: 'head' },
  { id: 'b', role: 'tail' },
];
const lost = { id: 'a', state: 'OFFLINE', silentMs: null, activeEpoch: null };

t.test('a head that dies stops the writes until the others go on without it', async (t) => {
  const samples = [
    sample(1_000, '3', head, tail),
    sample(2_000, '3', { ...head, silentMs: 700 }, tail),
    sample(2_500, '4', { id: 'b', role: 'only', activeEpoch: '3' }, lost),
    sample(3_000, '4', { id: 'b', role: 'only' }, lost),
  ];
  t.same(writeGapsOf(samples), [{ from: 1_300, to: 3_000, lost: 'a' }]);
  t.same(
    happeningsOf(samples).map(({ at, text }) => `${at} ${text}`),
    [
      '3000 Writes go on, after at most 1.7 s',
      '2500 b is now the only node',
      '2500 a was evicted from the chain',
      '2000 a, the head, is silent',
    ],
  );
  t.same(writeGapsOf(samples.slice(0, 3)), [{ from: 1_300, to: undefined, lost: 'a' }]);
});

t.test('a node that is lost between two answers was heard last in the first one', async (t) => {
  const samples = [
    sample(1_000, '3', head, tail),
    sample(1_500, '4', { id: 'b', role: 'only' }, lost),
  ];
  t.same(writeGapsOf(samples), [{ from: 950, to: 1_500, lost: 'a' }]);
});

t.test('an order, a join and a coordinator that has heard nobody yet stop no write', async (t) => {
  const drained = { ...lost, drained: true };
  t.same(writeGapsOf([sample(0, '3', head, tail), sample(500, '4', tail, drained)]), []);
  const joining = { id: 'c', state: 'JOINING', activeEpoch: '3' };
  t.same(writeGapsOf([sample(0, '3', head, tail), sample(500, '4', head, tail, joining)]), []);
  const unheard = { ...tail, silentMs: null };
  t.same(writeGapsOf([sample(0, '3', head, tail), sample(500, '3', head, unheard)]), []);
});

t.test('a lane shows each time in which a node did not change', async (t) => {
  const samples = [
    sample(0, '3', head, tail),
    sample(500, '3', head, tail),
    { at: 1_000, report: undefined },
    sample(1_500, '4', { ...tail, role: 'only' }),
  ];
  t.same(lanesOf(samples), [
    {
      id: 'a',
      stretches: [
        { from: 0, to: 1_000, phase: 'serves', role: 'head' },
        { from: 1_000, to: 1_500, phase: 'unknown', role: '' },
        { from: 1_500, to: 1_500, phase: 'out', role: '' },
      ],
    },
    {
      id: 'b',
      stretches: [
        { from: 0, to: 1_000, phase: 'serves', role: 'tail' },
        { from: 1_000, to: 1_500, phase: 'unknown', role: '' },
        { from: 1_500, to: 1_500, phase: 'serves', role: 'only' },
      ],
    },
  ]);
});

t.test('a silence that is older than the page begins with the last heartbeat', async (t) => {
  const past = { ...sample(0, '3', head), isPast: true };
  const seen = sample(600_000, '3', { ...head, silentMs: 500_000 });
  t.match(happeningsOf([past, seen]), [{ at: 100_000, text: 'a, the head, is silent' }]);
});

function replica(id: string, source: string): Node {
  return { id, state: 'WAITING', role: 'replica', spare: true, replica: { current: true, source } };
}

t.test(
  'a spare has a lane only if it was in the chain, and leaves it without a loss',
  async (t) => {
    const samples = [
      sample(0, '3', head, { id: 'r', role: 'tail', spare: true }, replica('s', 'a')),
      sample(500, '4', head, replica('r', 'a'), replica('s', 'a')),
    ];
    t.same(
      lanesOf(samples).map(({ id }) => id),
      ['a', 'r'],
    );
    t.same(
      happeningsOf(samples).map(({ text }) => text),
      ['r, the tail, is now a read replica'],
    );
  },
);

t.test('replicas hang off the member at which their feed begins', async (t) => {
  const sources = { r10: 'r9', r9: 'b', x: 'y', y: 'x', z: '' };
  const spares = Object.entries(sources).map(([id, source]) => replica(id, source));
  const groups = replicasBySource(sample(0, '3', head, tail, ...spares).report.nodes);
  t.same(
    [...groups].map(([source, all]) => `${source}: ${all.map(({ id }) => id)}`),
    ['b: r9,r10', ': x,y,z'],
  );
});
