import { mkdirSync, readdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { until } from '../../tools/lab/base/until.js';
import { runProgram } from '../support/commands.js';
import { needs, programPath } from '../support/programs.js';
import { root } from '../support/release-builds.js';
import { testDir } from '../support/test-dir.js';

const program = `
import { startTestServer } from 'keychaindb/testing';
const server = await startTestServer({ servers: 3 });
await server.kill(0);
await server.client.put('a', 'b', { timeoutMs: 60_000 });
await server.restart(0);
console.log(await server.client.text('').get('a', { timeoutMs: 60_000 }));
if (process.argv.includes('forget')) process.kill(process.pid, 'SIGKILL');
await server.stop();`;

for (const [runtime = '', ...flags] of [['bun'], ['deno', 'run', '-A']]) {
  t.test(
    `test servers run under ${runtime}, and leave nothing behind`,
    needs(runtime),
    async (t) => {
      const cwd = testDir(t, { 'test.mjs': program, 'package.json': '{}', node_modules: {} });
      const TMPDIR = join(cwd, 'tmp');
      mkdirSync(TMPDIR);
      symlinkSync(root, join(cwd, 'node_modules/keychaindb'));
      const env = { TMPDIR, DENO_NO_UPDATE_CHECK: '1', DO_NOT_TRACK: '1' };
      for (const end of ['stop', 'forget']) {
        const ran = await runProgram([programPath(runtime), ...flags, 'test.mjs', end], {
          cwd,
          env,
        });
        t.equal(ran.stdout, 'b\n', end, { ...ran });
        await until(
          'the data is gone',
          () => !readdirSync(TMPDIR).join().includes('keychaindb-test'),
        );
      }
    },
  );
}
