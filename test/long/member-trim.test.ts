import { dirname, join } from 'node:path';
import t from 'tap';
import { makeCerts } from '../../src/cmd/verbs/certs.js';
import { Lab, main } from '../../tools/lab/processes/cluster.js';
import { filesOf } from '../../tools/lab/processes/command-lines.js';
import { runProgram } from '../support/commands.js';
import { testDir } from '../support/test-dir.js';

const lab = await Lab.plan({ ids: ['db-0', 'db-1', 'db-2'], isSecure: true });
t.teardown(() => lab.stop());
const { ca, cert, key } = filesOf(lab, 'admin');

const listed = '--cluster=db-0=127.0.0.1:1,db-1=127.0.0.1:2,db-2=127.0.0.1:3';

const trim = (...words: readonly string[]) => asAdmin(['member', 'trim', ...words]);

function asAdmin(words: readonly string[], input = '') {
  const env = {
    KEYCHAINDB_ENDPOINTS: lab.addresses('proxy').join(),
    KEYCHAINDB_CACERT: ca,
    KEYCHAINDB_CERT: cert,
    KEYCHAINDB_KEY: key,
  };
  return runProgram([process.execPath, main, ...words], { env, input });
}

t.test('silence passes only if no listed server has to leave', async (t) => {
  t.match(await trim('db=3', '--if-running', listed), { code: 0 });
  const { code, stderr } = await trim('db=1', '--if-running', listed);
  t.not(code, 0);
  t.match(stderr, "db-1, db-2 can't be removed");
});

t.test('only --if-running succeeds before the cluster exists', async (t) => {
  const passes = { code: 0, stderr: /no cluster answers/ };
  t.match(await trim('db'), { code: 2, stderr: /not NAME=COUNT/ });
  t.not((await trim('db=1', '--timeout=1s')).code, 0);
  t.match(await trim('db=1', '--if-running', '--cert=absent'), passes);
  lab.start('db-0');
  await lab.logs('db-0', /db-0 waits/);
  t.match(await trim('db=1', '--if-running', listed, '--timeout=1s'), passes);
  await lab.launch('db-1', 'db-2');
  await lab.status('db-0', ({ healthy }) => healthy);
});

t.test('a wrong certificate does not pass for a cluster that is down', async (t) => {
  const dir = testDir(t);
  await makeCerts(['operator/admin'], { dir, days: 1 });
  await makeCerts(['operator/old'], { dir: dirname(ca), days: -0.01 });
  const expired = join(dirname(ca), 'old');
  for (const [cause, ...flags] of [
    [/not trusted/, `--cacert=${dir}/ca.crt`],
    [/expired/, `--cert=${expired}.crt`, `--key=${expired}.key`],
  ] as const) {
    const { code, stderr } = await trim('db=3', '--if-running', ...flags);
    t.not(code, 0);
    t.match(stderr, cause);
  }
});

t.test('without a quorum it succeeds only if nobody has to leave', async (t) => {
  const root = { roles: ['root'] };
  const users = JSON.stringify({ users: { root, admin: root, app: root } });
  t.match(await asAdmin(['auth', 'apply', '-', '--timeout=60s'], users), { code: 0 });
  await Promise.all([lab.kill('db-1'), lab.kill('db-2')]);
  await lab.status('db-0', ({ leader }) => leader === '');
  const [kept, shrunk] = await Promise.all([
    trim('db=3', 'd=0', '--if-running'),
    trim('db=1', '--if-running'),
  ]);
  t.match(kept, { code: 0, stderr: /no such servers/ });
  t.not(shrunk.code, 0, shrunk.stderr);
});

t.test('a server that is down leaves first, and the last one restarts alone', async (t) => {
  await lab.launch('db-2');
  await lab.serving(['db-0', 'db-2']);
  t.match(await trim('db=1', '-o', 'json', '--timeout=30s'), {
    code: 0,
    stdout: '{"removed":["db-1","db-2"]}',
  });
  t.match(await trim('db=0'), { stderr: /it is the last coordinator/ });
  await lab.killAll();
  await lab.launch('db-0');
  await t.resolves(lab.clientOf('db-0').put('a', 'v'));
});
