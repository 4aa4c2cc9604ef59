import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import t from 'tap';
import { main } from '../../tools/lab/processes/cluster.js';

const printsFlags = `import v8 from 'node:v8';
import { syncBuiltinESMExports } from 'node:module';
v8.setFlagsFromString = (flag) => process.stdout.write(flag + ' ');
syncBuiltinESMExports();`;

t.test("the program turns V8's fast API calls off, also without its tuning", async (t) => {
  const preload = `--import=data:text/javascript,${encodeURIComponent(printsFlags)}`;
  const env = { ...process.env, KEYCHAINDB_V8_TUNING: 'off' };
  const { stdout } = await promisify(execFile)(process.execPath, [preload, main, '--version'], {
    env,
  });
  t.match(stdout, '--no-turbo-fast-api-calls');
});
