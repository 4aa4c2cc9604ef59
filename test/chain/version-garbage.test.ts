import { execFileSync } from 'node:child_process';
import t from 'tap';

t.test('decoded versions die young, even after whole pages have survived', async (t) => {
  const module = new URL('../../src/chain/store/version-record.js', import.meta.url);
  const script = `
    import { GCProfiler } from 'node:v8';
    import { decodeVersion, encodeVersion } from '${module}';
    const record = encodeVersion(Buffer.from('key'), 1, { value: Buffer.from('value') });
    const page = () => Array.from({ length: 2_000 }, (_, entry) => decodeVersion(record, entry));
    for (let pages = 0; pages < 5; pages += 1) {
      globalThis.held = page();
      gc(true);
    }
    const profiler = new GCProfiler();
    profiler.start();
    for (let pages = 0; pages < 200; pages += 1) globalThis.held = page();
    const young = profiler.stop().statistics.filter(({ gcType }) => gcType === 'Scavenge');
    const kept = young.map(({ afterGC }) => afterGC.heapSpaceStatistics.find((s) => s.spaceName === 'new_space').spaceUsedSize);
    console.log([young.length, Math.max(...kept)].join(' '));`;
  const flags = [
    '--expose-gc',
    '--min-semi-space-size=16',
    '--max-semi-space-size=16',
    '--input-type=module',
  ];
  const output = execFileSync(process.execPath, [...flags, '-e', script]);
  const [collections = 0, keptBytes = Number.NaN] = String(output).split(' ').map(Number);
  t.ok(collections > 0 && keptBytes < 2 << 20, `${keptBytes} bytes have survived`);
});
