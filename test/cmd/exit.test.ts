import { spawnSync } from 'node:child_process';
import t from 'tap';
import { exitCodes } from '../../src/base/exit-codes.js';
import { main } from '../../tools/lab/processes/cluster.js';

/** At the exit, a compiler thread has begun a long function, and a buffer has taken the heap above its limit. */
const compilesAtExit = `
  const long = new Function('a', 'if (a === 0) return a;' + 'a = a.x || a;'.repeat(30_000));
  long(0);
  process.on('exit', () => {
    for (let calls = 0; calls < 12; calls += 1) long(1);
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2);
    globalThis.pressure = new ArrayBuffer(40 << 20);
    console.log('compiling');
  });`;

for (const tuning of ['on', 'off']) {
  t.test(`a failed command exits while V8 compiles, with the tuning ${tuning}`, async (t) => {
    const flags = [
      '--no-incremental-marking',
      '--heap-growing-percent=10',
      '--initial-old-space-size=16',
      `--import=data:text/javascript,${encodeURIComponent(compilesAtExit)}`,
    ];
    const { status, signal, stdout } = spawnSync(
      process.execPath,
      [...flags, main, 'server', '--config', `${main}.missing.yml`],
      {
        env: { ...process.env, KEYCHAINDB_V8_TUNING: tuning },
        encoding: 'utf8',
        timeout: 30_000,
        killSignal: 'SIGKILL',
      },
    );
    t.equal(stdout, 'compiling\n');
    t.same({ status, signal }, { status: exitCodes.usage, signal: null });
  });
}
