import { execFileSync } from 'node:child_process';
import t from 'tap';
import { HeapPolicy } from '../../src/cmd/v8/heap.js';

t.test('each generation may grow only while its collections are frequent', async (t) => {
  const policy = new HeapPolicy();
  let now = 0;
  const after = (kind: 'collectedYoung' | 'collectedAll', everyMs: number): string => {
    for (let i = 0; i < 20; i += 1) {
      now += everyMs;
      policy[kind](now, 1, 2 << 20);
    }
    return policy.flags.map((flag) => flag.split('=')[1]).join();
  };
  t.equal(after('collectedYoung', 500), '1,50');
  t.equal(after('collectedYoung', 50), '2,50');
  t.equal(after('collectedYoung', 500), '1,50');
  t.equal(after('collectedAll', 20_000), '1,50');
  t.equal(after('collectedAll', 1_000), '1,200');
  t.equal(after('collectedAll', 20_000), '1,200', 'a larger heap alone makes no process calm');
  t.equal(after('collectedAll', 90_000), '1,50');
});

t.test('a large young generation may grow only while its collections are costly', async (t) => {
  const policy = new HeapPolicy();
  let now = 0;
  const after = (ms: number, semiMb: number, count = 100): string | undefined => {
    for (let i = 0; i < count; i += 1) {
      now += 50;
      policy.collectedYoung(now, ms, semiMb << 20);
    }
    return policy.flags[0]?.split('=')[1];
  };
  t.same([after(1, 4), after(1, 8), after(5, 8)], ['2', '1', '2']);
  t.equal(after(5, 16, 10), '1', 'the cost at the size before does not count');
  t.equal(after(5, 16), '2');
});

t.test('in a pause, much garbage is worth a full collection', async (t) => {
  const isWorth = (policy: HeapPolicy, heapMb: number, ...bufferMbs: number[]): boolean[] =>
    bufferMbs.map((mb) =>
      policy.isWorthCollecting({ heapBytes: heapMb << 20, bufferBytes: mb << 20 }),
    );
  t.same(isWorth(new HeapPolicy(), 40, 30, 10, 20, 25, 30), [false, false, false, true, false]);
  t.same(isWorth(new HeapPolicy(), 400, 10, 100), [false, false], 'a large heap');
  const policy = new HeapPolicy();
  for (const now of [0, 1_000]) policy.collectedAll(now);
  isWorth(policy, 40, 0, 20);
  policy.collectedAll(2_000);
  t.match(policy.flags, [/=1$/, /=50$/], 'such a collection is no sign of a busy process');
});

t.test('garbage may take only half of the free memory', async (t) => {
  const policy = new HeapPolicy();
  for (const now of [0, 1_000]) policy.collectedAll(now);
  const after = (bufferMb: number, freeMb: number) => [
    policy.isCrowded({ heapBytes: 50 << 20, bufferBytes: bufferMb << 20 }, freeMb << 20),
    policy.flags[1]?.split('=')[1],
  ];
  t.same(after(0, 1_000), [false, '200']);
  t.same(after(40, 100), [false, '100']);
  t.same(after(40, 60), [true, '60']);
  t.same(after(44, 0), [false, '10'], 'little has come since the last collection');
});

t.test('a full collection that we start keeps optimized code, and takes no memory', async (t) => {
  const script = `
    import { constants, PerformanceObserver } from 'node:perf_hooks';
    import { startFullCollection } from '${new URL('../../src/cmd/v8/heap.js', import.meta.url)}';
    // V8 collects a heap of less than 8 MB in one go.
    globalThis.kept = Array.from({ length: 5e5 }, (_, i) => ({ i }));
    globalThis.Turn = class { constructor(n) { this.n = n; } };
    function step(n) { globalThis.turn = new Turn(n); globalThis.turn = undefined; }
    const fullCollection = () => new Promise((resolve) => {
      const awake = setInterval(() => undefined, 10);
      new PerformanceObserver((list) => {
        if (list.getEntries().some(({ detail }) => detail.kind === constants.NODE_PERFORMANCE_GC_MAJOR))
          resolve(clearInterval(awake));
      }).observe({ entryTypes: ['gc'] });
      startFullCollection();
    });
    // The allocations above may have started a collection, which would pass for ours.
    gc();
    await fullCollection();
    %PrepareFunctionForOptimization(step); %PrepareFunctionForOptimization(Turn); step(1); step(2);
    %OptimizeFunctionOnNextCall(step); step(3);
    const [status, peakKb] = [%GetOptimizationStatus(step), process.resourceUsage().maxRSS];
    await fullCollection();
    console.log(status === %GetOptimizationStatus(step), process.resourceUsage().maxRSS - peakKb < 32_000);`;
  const flags = ['--allow-natives-syntax', '--expose-gc', '--input-type=module'];
  const output = execFileSync(process.execPath, [...flags, '-e', script], { timeout: 20_000 });
  t.equal(String(output).trim(), 'true true');
});

t.test('V8 obeys in a running process', async (t) => {
  // The policy hears of collections only between turns, so the first turn stands for a calm process.
  const script = `
    import { setImmediate } from 'node:timers/promises';
    import { getHeapSpaceStatistics } from 'node:v8';
    import { sizeHeapByWork } from '${new URL('../../src/cmd/v8/heap.js', import.meta.url)}';
    const youngMb = () => getHeapSpaceStatistics().find((s) => s.space_name === 'new_space').space_size / 2 ** 20;
    const kept = [];
    const work = () => { for (let i = 0; i < 2e6; i += 1) kept[i % 3e4] = { i }; };
    sizeHeapByWork();
    work();
    const calm = youngMb();
    for (let i = 0; i < 100 && youngMb() <= calm; i += 1) await setImmediate(work());
    console.log(calm, youngMb());`;
  const output = execFileSync(process.execPath, ['--input-type=module', '-e', script]);
  const [calm = 0, busy = 0] = String(output).split(' ').map(Number);
  // Without the policy it is 16 MB. With it, V8 still adds a few megabytes at times.
  t.ok(calm < 12, `${calm} MB while calm`);
  t.ok(busy > calm, `${busy} MB while busy`);
});

t.test(
  'large buffers that die young do not cause one full collection after the other',
  async (t) => {
    const script = `
    import { constants, PerformanceObserver } from 'node:perf_hooks';
    import { setTimeout } from 'node:timers/promises';
    import { collect, sizeHeapByWork } from '${new URL('../../src/cmd/v8/heap.js', import.meta.url)}';
    const seen = { young: 0, full: 0 };
    sizeHeapByWork();
    collect('all');
    new PerformanceObserver((list) => {
      for (const { detail: { kind } } of list.getEntries()) {
        if (kind === constants.NODE_PERFORMANCE_GC_MAJOR) seen.full += 1;
        else if (kind === constants.NODE_PERFORMANCE_GC_MINOR) seen.young += 1;
      }
    }).observe({ entryTypes: ['gc'] });
    for (let mb = 0; mb < 250; mb += 1) await setTimeout(8, Buffer.allocUnsafe(1 << 20));
    console.log(seen.young, seen.full);`;
    const output = execFileSync(process.execPath, ['--input-type=module', '-e', script]);
    const [young = 0, full = 0] = String(output).split(' ').map(Number);
    // By itself V8 collects the whole heap every 64 MB.
    t.ok(young > 250 / 28, `${young} collections of the young generation`);
    t.ok(full <= 2, `${full} full collections`);
  },
);

t.test('while V8 marks, only a lack of memory is a reason to collect', async (t) => {
  const policy = new HeapPolicy();
  const isCrowded = (bufferMb: number): boolean =>
    policy.isCrowded({ heapBytes: 50 << 20, bufferBytes: bufferMb << 20 }, 60 << 20);
  t.same([isCrowded(0), isCrowded(40)], [false, true]);
  policy.beganMarking();
  t.notOk(isCrowded(40 + 64), 'the buffer that has started the collection starts no other');
  t.same([policy.mayCollect(60 << 20), policy.mayCollect(10 << 20)], [false, true]);
  policy.collectedAll(0);
  t.ok(policy.mayCollect(60 << 20));
});

t.test('after a pause, the polls count only buffers that are new since then', async (t) => {
  const script = `
    import { setImmediate } from 'node:timers/promises';
    import { GCProfiler } from 'node:v8';
    import { collect, sizeHeapByWork } from '${new URL('../../src/cmd/v8/heap.js', import.meta.url)}';
    let poll;
    globalThis.setInterval = (work) => ({ unref: () => (poll = work) });
    globalThis.clearInterval = () => (poll = undefined);
    const startPolls = async () => { for (collect('all'); !poll; ) await setImmediate(); };
    const collectionsOfPoll = () => {
      const profiler = new GCProfiler();
      profiler.start();
      poll();
      return profiler.stop().statistics.length;
    };
    sizeHeapByWork();
    await startPolls();
    while (poll) poll();
    const kept = [Buffer.alloc(16 << 20)];
    await startPolls();
    const atFirst = collectionsOfPoll();
    kept.push(Buffer.alloc(16 << 20));
    console.log([atFirst, collectionsOfPoll(), kept.length].join(' '));`;
  const output = execFileSync(process.execPath, ['--input-type=module', '-e', script]);
  t.equal(String(output).trim(), '0 1 2');
});
