import { execFileSync } from 'node:child_process';
import t from 'tap';
import { put } from '../../../src/log/engine/engine.js';
import { RocksEngine } from '../../../src/log/engine/rocks-engine.js';
import { key } from '../support.js';

t.test('the records of a scan die young, even after collections in its first pages', async (t) => {
  const [dir, count] = [t.testdir(), 150_000];
  const engine = await RocksEngine.open(dir);
  const ops = Array.from({ length: count }, (_, i) => put(key(`m${i}`), key('value')));
  await engine.write(ops, { sync: true });
  await engine.close();
  const script = `
    import { GCProfiler } from 'node:v8';
    import { everything } from '${new URL('../../../src/log/engine/engine.js', import.meta.url)}';
    import { RocksEngine } from '${new URL('../../../src/log/engine/rocks-engine.js', import.meta.url)}';
    const engine = await RocksEngine.open(process.argv[1]);
    for await (const page of engine.pages({ ...everything, limit: 5_000 })) gc(true);
    let records = 0;
    const profiler = new GCProfiler();
    profiler.start();
    for await (const page of engine.pages(everything)) records += page.length;
    const young = profiler.stop().statistics.filter(({ gcType }) => gcType === 'Scavenge');
    const kept = young.map(({ afterGC }) => afterGC.heapSpaceStatistics.find((s) => s.spaceName === 'new_space').spaceUsedSize);
    console.log([records, young.length, Math.max(...kept)].join(' '));
    await engine.close();`;
  const flags = [
    '--expose-gc',
    '--min-semi-space-size=16',
    '--max-semi-space-size=16',
    '--input-type=module',
  ];
  const output = execFileSync(process.execPath, [...flags, '-e', script, dir]);
  const [records, collections = 0, keptBytes = Number.NaN] = String(output).split(' ').map(Number);
  t.equal(records, count);
  t.ok(collections > 0 && keptBytes < 4 << 20, `${keptBytes} bytes have survived`);
});
