import { spawn } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { freePorts } from '../../src/net/socket/free-ports.js';
import { until } from '../../tools/lab/base/until.js';
import { runProgram } from '../support/commands.js';
import { needs, programPath } from '../support/programs.js';

const echo = fileURLToPath(new URL('../../tools/lab/http2-echo.js', import.meta.url));

t.test('our HTTP/2 passes h2spec', needs('h2spec'), async (t) => {
  const [port] = await freePorts(1);
  const server = spawn(process.execPath, [echo, `${port}`], { stdio: 'inherit' });
  t.teardown(() => server.kill());
  const h2spec = (...sections: string[]) =>
    runProgram([
      programPath('h2spec'),
      '-h',
      '127.0.0.1',
      '-p',
      `${port}`,
      '-o',
      '10',
      ...sections,
    ]);
  await until('the server listens', async () => (await h2spec('generic/1')).code === 0);
  const { code, stdout } = await h2spec();
  t.match(stdout, /^1\d\d tests, \d+ passed, [01] skipped, 0 failed/m);
  t.equal(code, 0);
});
