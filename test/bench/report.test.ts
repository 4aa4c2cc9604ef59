import t from 'tap';
import { rowOf } from '../../tools/bench/parts/beside-etcd.js';
import { chosen, partNames } from '../../tools/bench/parts/parts.js';
import { countsOf } from '../../tools/bench/systems/system.js';
import { rowsOf } from '../../tools/bench/trials/comparison.js';
import { byFunction, byOwner, unbundled } from '../../tools/bench/trials/cpu-profile.js';
import { difference, type Trial } from '../../tools/bench/trials/trial.js';

function trialOf(perSecond: number, cpuMicros: number): Trial {
  return {
    ...{ perSecond, cpuMicros, cpuByRole: { node: cpuMicros }, generatorMicros: 10 },
    refused: { Unavailable: 2 },
  };
}

const cases = [
  { name: 'ours', isPeer: false },
  { name: 'slow peer', isPeer: true },
  { name: 'fast peer', isPeer: true },
];

t.test('ratios are to the fastest peer, round by round, and their medians', async (t) => {
  const rows = rowsOf(cases, [
    [trialOf(200, 50), trialOf(90, 60), trialOf(300, 40)],
    [trialOf(10, 200), trialOf(10, 200), trialOf(10, 200)],
    [trialOf(100, 100), trialOf(30, 120), trialOf(150, 100)],
  ]);
  const [ours, , peer] = rows;
  t.equal(ours?.throughputRatio, 2, 'a round that was slow for both counts as any other');
  t.equal(ours?.cpuRatio, 0.5);
  t.equal(ours?.perSecond, 200);
  t.same(ours?.refused, { Unavailable: 6 });
  t.equal(peer?.throughputRatio, 1);
  const alone = rowsOf([{ name: 'ours', isPeer: false }], [[trialOf(1, 1)]]);
  t.equal(alone[0]?.throughputRatio, undefined);
});

t.test("the server's counts are summed by code, over processes", async (t) => {
  const text = [
    'keychaindb_requests_total{verb="get",code="OK",reason="",role="node",id="n"} 5',
    'keychaindb_requests_total{verb="put",code="RESOURCE_EXHAUSTED",reason="OVERLOADED"} 1e+3',
    'keychaindb_requests_total{verb="status",code="OK"} 9',
    'keychaindb_requests_total_other{verb="get",code="OK"} 9',
  ].join('\n');
  t.same(countsOf([text, text], 'keychaindb_requests_total', 'code', /verb="(get|put)"/), {
    OK: 10,
    RESOURCE_EXHAUSTED: 2_000,
  });
  t.same(difference({ OK: 12, GONE: 3 }, { OK: 10, GONE: 3 }), { OK: 2 });
});

t.test('parts are those named, or those of a default run, or all', async (t) => {
  t.same(chosen(['growth', 'etcd'], false), ['etcd', 'growth']);
  t.same(chosen([], true), partNames);
  t.ok(chosen([], false).length < partNames.length);
  t.throws(() => chosen(['raeds'], false), /there is no part "raeds"/);
});

t.test(
  'a CPU profile is summed up by package, room, Node and garbage, idle time apart',
  async (t) => {
    const frame = (id: number, functionName: string, url = '') => ({
      id,
      callFrame: { functionName, url, lineNumber: 9 },
    });
    const profile = {
      nodes: [
        frame(1, '(idle)'),
        frame(2, '(garbage collector)'),
        frame(3, 'send', 'file:///k/node_modules/@grpc/grpc-js/build/src/server.js'),
        frame(4, 'fold', 'file:///k/dist/src/chain/fold.js'),
        frame(5, 'request', 'node:internal/http2/core'),
        frame(6, 'tick', 'node:internal/timers'),
      ],
      samples: [1, 2, 3, 3, 4, 5, 6],
      timeDeltas: [900, 10, 20, 20, 30, 15, 5],
    };
    t.same(byOwner([profile]), [
      { name: '@grpc/grpc-js', part: 0.4 },
      { name: 'src/chain', part: 0.3 },
      { name: 'node: http2, http, net, streams', part: 0.15 },
      { name: 'garbage collection', part: 0.1 },
      { name: 'node: others', part: 0.05 },
    ]);
    t.equal(byFunction([profile])[0]?.name, 'send @grpc/grpc-js/build/src/server.js:10');
  },
);

t.test('a profile names the modules inside a bundle', async (t) => {
  const bundle =
    '// dist/src/log/keys.js\nfunction a() {}\n// dist/src/net/grpc/call.js\nfunction b() {}';
  const url = 'file:///k/dist/program/chunk.js';
  const nodes = [1, 3].map((id) => ({ id, callFrame: { functionName: '', url, lineNumber: id } }));
  const profile = unbundled({ nodes, samples: [1, 3], timeDeltas: [1e6, 3e6] }, () => bundle);
  t.same(byOwner([profile]), [
    { name: 'src/net', part: 0.75 },
    { name: 'src/log', part: 0.25 },
  ]);
});

t.test('a row has the median of the ratios of its rounds, with their spread', async (t) => {
  const at = (perSecond: number) => ({
    perSecond,
    seconds: 1,
    cpuMicros: 9,
    p50: 1,
    p99: 2,
    max: 3,
  });
  const rounds = [
    [at(300), at(100)],
    [at(400), at(400)],
    [at(200), at(100)],
  ] as const;
  t.same(rowOf('put:1', rounds).slice(0, 5), ['put:1', '300', '100', '2.00 (1.00, 3.00)', '1']);
});
