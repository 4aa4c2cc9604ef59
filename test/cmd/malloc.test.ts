import { spawnSync } from 'node:child_process';
import t from 'tap';

t.test('free memory between used buffers goes back to the kernel, without a warning', async (t) => {
  const script = `
    import { setInterval } from 'node:timers/promises';
    import { tuneV8 } from '${new URL('../../src/cmd/v8/tuning.js', import.meta.url)}';
    tuneV8('server');
    const all = Array.from({ length: 2_000 }, () => Buffer.alloc(100_000, 1));
    globalThis.kept = all.splice(0).filter((_, at) => at % 20 === 19);
    const peak = process.memoryUsage.rss();
    gc();
    for await (const _ of setInterval(100)) if (process.memoryUsage.rss() < peak - 150e6) break;`;
  const flags = ['--expose-gc', '--input-type=module', '-e', script];
  t.has(spawnSync(process.execPath, flags, { timeout: 20_000, encoding: 'utf8' }), {
    status: 0,
    stderr: '',
  });
});
