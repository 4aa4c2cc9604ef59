import { fileURLToPath } from 'node:url';
import t from 'tap';
import { runProgram } from '../support/commands.js';

const bin = fileURLToPath(new URL('../../src/cmd/main.js', import.meta.url));
const skip = process.platform !== 'linux' && 'needs /proc';

t.test(
  "the package's command has a pool of eight threads, or the given size",
  { skip },
  async (t) => {
    const dir = t.testdir({
      'count.cjs': `const fs = require('node:fs');
      process.on('exit', () => {
        fs.stat('.', () => {});
        const names = fs.readdirSync('/proc/self/task').map((id) => fs.readFileSync('/proc/self/task/' + id + '/comm', 'utf8'));
        console.error(names.filter((name) => name.startsWith('libuv-worker')).length);
      });`,
    });
    async function threads(...variables: readonly string[]): Promise<number> {
      const node = [process.execPath, `--require=${dir}/count.cjs`];
      const { code, stderr } = await runProgram([
        'env',
        '-i',
        ...variables,
        ...node,
        bin,
        '--version',
      ]);
      t.equal(code, 0);
      return Number(stderr);
    }
    t.same([await threads(), await threads('UV_THREADPOOL_SIZE=2')], [8, 2]);
  },
);
