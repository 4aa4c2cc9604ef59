import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { byFunction, byOwner, unbundled } from '../../tools/bench/cpu-profile.js';
import { answersIn, countsIn, grpcFrame } from '../../tools/bench/h2load.js';
import { sharesIn } from '../../tools/bench/perf.js';
import { alternate, together } from '../../tools/bench/report.js';
import { chosen } from '../../tools/bench/settings.js';
import { rowOf } from '../../tools/bench/speed.js';

t.test('the sides take turns to begin a round, and keep their places in its pair', async (t) => {
  const order: string[] = [];
  const pairs = await alternate(['a', 'b'], 3, async (side, round) => {
    order.push(side);
    return `${side}${round}`;
  });
  t.equal(order.join(''), 'abbaab');
  t.equal(pairs.join(' '), 'a0,b0 a1,b1 a2,b2');
});

t.test('a word of --rows names one row, or a family of them', async (t) => {
  const rows = ['put:1', 'put:128', 'cold-put:1', 'etcd-7'];
  t.same(chosen(rows, ['put:1', 'etcd']), ['put:1', 'etcd-7']);
  t.same(chosen(rows, ['put']), ['put:1', 'put:128']);
  t.same(chosen(rows, undefined), rows);
});

t.test('a gRPC message goes in a frame with its length before it', async (t) => {
  t.same([...grpcFrame(Uint8Array.of(7, 8))], [0, 0, 0, 0, 2, 7, 8]);
});

t.test('a run of h2load with a failed request gives no figure', async (t) => {
  const summary = 'requests: 920 total, 928 started, 920 done, 917 succeeded, 0 failed, 0 errored';
  t.equal(answersIn(summary), 917);
  t.throws(() => answersIn(summary.replace('0 failed', '3 failed')), /not every request/);
  t.throws(() => answersIn('could not connect'), /not every request/);
});

t.test('answers are counted once, at the proxy, and cancelled calls are no errors', async (t) => {
  const metrics = [
    'keychaindb_requests_total{verb="get",code="OK",role="proxy"} 5',
    'keychaindb_requests_total{verb="get",code="OK",role="node"} 5',
    'keychaindb_requests_total{verb="put",code="RESOURCE_EXHAUSTED",role="proxy"} 1e+3',
    'keychaindb_requests_total{verb="put",code="CANCELLED",role="proxy"} 7',
    'keychaindb_requests_total{verb="status",code="OK",role="proxy"} 9',
    'grpc_server_handled_total{grpc_code="OK",grpc_method="Range"} 2',
  ];
  t.same(countsIn(metrics.join('\n')), { ok: 7, refused: 1_000 });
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

t.test('a profile leaves out the time of its own start', async (t) => {
  const nodes = [
    { functionName: 'dispatch', url: '' },
    { functionName: 'post', url: 'node:inspector' },
    { functionName: 'fold', url: 'file:///k/dist/src/chain/fold.js' },
  ].map((frame, id) => ({ id, callFrame: { ...frame, lineNumber: 0 } }));
  const profile = { nodes, samples: [0, 1, 2], timeDeltas: [300, 300, 400] };
  t.same(byOwner([profile]), [{ name: 'src/chain', part: 1 }]);
});

t.test('a profile names the modules inside a bundle', async (t) => {
  const bundle =
    '// dist/src/log/engine/keys.js\nfunction a() {}\n// dist/src/net/grpc/call.js\nfunction b() {}';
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
    mainMicros: 4,
    p50: 1,
    p99: 2,
    max: 3,
  });
  const rounds = [
    [at(300), at(100)],
    [at(400), at(400)],
    [at(200), at(100)],
  ] as const;
  t.same(rowOf('put:1', 20_000, rounds).slice(0, 5), [
    'put:1',
    '300',
    '100',
    '2.00 (1.00 to 3.00)',
    '≥ 1',
  ]);
  t.equal(rowOf('put:1', 20_000, [[at(3), at(1_000)]])[3], '0.003 (0.003 to 0.003)');
});

t.test('each sample of perf counts for one kind of work', async (t) => {
  const report = [
    ' 10 \tV8Worker \t[kernel.kallsyms] \t[k] futex_wake',
    ' 5 \trocksdb:low0 \tlibc.so.6 \t[.] memmove',
    ' 15 \tlibuv-worker \tnode.napi.glibc.node \t[.] rocksdb::DBImpl::Write',
    ' 20 \tMainThread \t[JIT] tid 7 \t[.] 0x00007f10',
    ' 10 \tMainThread \tnode \t[.] Builtins_LoadIC',
    ' 4 \tV8Worker \tnode \t[.] v8::internal::Scavenger::Process',
    ' 6 \tV8Worker \tlibc.so.6 \t[.] malloc',
    ' 5 \tMainThread \tnode \t[.] v8::internal::maglev::MaglevCompiler::Compile',
    ' 25 \tMainThread \tnode \t[.] crc32_z',
    '',
  ];
  t.same(sharesIn(report.join('\n')), [10, 20, 30, 4, 11, 25]);
  t.throws(() => sharesIn(''), /no sample/);
});

t.test('sides that run together wait for each other, and take turns to begin', async (t) => {
  const events: string[] = [];
  const step = (name: string) => async (side: string) => {
    events.push(`${name} ${side}`);
    if (side === 'a') await setImmediate();
    events.push(`end ${side}`);
    return side;
  };
  const pairs = await together(['a', 'b'], 2, step('prepare'), step('run'));
  t.same(events, [
    ...['prepare a', 'prepare b', 'end b', 'end a', 'run a', 'run b', 'end b', 'end a'],
    ...['prepare b', 'end b', 'prepare a', 'end a', 'run b', 'end b', 'run a', 'end a'],
  ]);
  t.equal(pairs.join(' '), 'a,b a,b');
});

t.test('a side that fails does not leave the other one running', async (t) => {
  let hasEnded = false;
  const run = async (side: string) => {
    if (side === 'a') throw new Error('the client gave up');
    await setImmediate();
    hasEnded = true;
  };
  await t.rejects(together(['a', 'b'], 1, setImmediate, run), /gave up/);
  t.ok(hasEnded);
});
