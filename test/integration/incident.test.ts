import { symlinkSync, writeFileSync } from 'node:fs';
import { Agent } from 'node:http';
import { join } from 'node:path';
import t from 'tap';
import { until } from '../../tools/lab/base/until.js';
import { ask } from '../support/asking.js';
import { runProgram } from '../support/commands.js';
import { clientFor, enableUsers, startLab } from '../support/labs.js';
import { commandsOf, documentAt, samplesOf } from '../support/manual-pages.js';
import { root } from '../support/release-builds.js';

/* The incident of docs/log-tools.md, on a real server with an archive. */

const lab = await startLab(t, { servers: 1, hasArchive: true });
const { grpc: address } = lab.named('server-1');
const archive = join(lab.dir, 'archive');
const open = lab.client();

/** The archive has nothing from before its first snapshot. */
const untilArchived = (client: typeof open, revision: number) =>
  until(
    `the archive has revision ${revision}`,
    async () =>
      (await client.chainStatus()).nodes.some(
        ({ vitals }) => vitals?.archive?.shipping?.revision === revision,
      ),
    60_000,
  );
await untilArchived(open, 1);
await open.auth.addRole('app');
await open.auth.grantPermission('app', 'both', { prefix: 'app/' });
for (const user of ['ann', 'bob']) {
  await open.auth.addUser(user, 'secret');
  await open.auth.grantRole(user, 'app');
}
await enableUsers(open);
const admin = clientFor(t, {
  endpoints: [address],
  user: 'root',
  password: 'secret',
  timeoutMs: 60_000,
});

/** Logs in at etcd's gateway, from an address of its own. */
async function userAt(name: string, localAddress: string) {
  const agent = new Agent({ localAddress });
  const post = async (path: string, body: object, headers = {}) =>
    JSON.parse(
      (
        await ask(address, `/v3/${path}`, {
          method: 'POST',
          body: JSON.stringify(body),
          headers,
          agent,
        })
      ).text,
    );
  const { token } = await post('auth/authenticate', { name, password: 'secret' });
  const call = (path: string, body: object) => post(path, body, { authorization: token });
  const put = (key: string, value: string) =>
    call('kv/put', { key: btoa(key), value: btoa(value) });
  return { call, put };
}

const [ann, bob] = [await userAt('ann', '127.0.0.21'), await userAt('bob', '127.0.0.22')];
for (const [key, value] of Object.entries({
  'db/host': 'db1',
  'db/port': '5432',
  mode: 'fast',
  limit: '10',
}))
  await ann.put(`app/${key}`, value);
await bob.call('kv/deleterange', { key: btoa('app/db/'), range_end: btoa('app/db0') });
await bob.put('app/mode', 'broken');
await bob.put('app/limit', '0');
await ann.put('app/limit', '20');
await admin.put('app/leader', 'pod-1', { ttlSeconds: 1 });
await until('the lease expires', async () => (await admin.get('app/leader')) === undefined, 60_000);
await admin.compact(11);
await untilArchived(admin, 11);

writeFileSync(join(lab.dir, 'password'), 'secret');
symlinkSync(join(root, 'keychaindb'), join(lab.dir, 'keychaindb'));
const env = {
  PATH: `${lab.dir}:${process.env['PATH']}`,
  KEYCHAINDB_ENDPOINTS: address,
  KEYCHAINDB_TIMEOUT: '60s',
  KEYCHAINDB_USER: 'root',
  KEYCHAINDB_PASSWORD_FILE: join(lab.dir, 'password'),
};

/** The output as the machines of the manual would give it. */
async function run(command: string): Promise<string> {
  const { stdout } = await runProgram(
    ['sh', '-c', `${command.replaceAll('/mnt/backup/prod', archive)} 2>&1`],
    { env },
  );
  return stdout.replaceAll(archive, '/mnt/backup/prod').replaceAll('127.0.0.2', '10.0.0.2');
}

/** Without times, ids, epochs, log indexes and the widths of columns. */
function lasting(text: string): string {
  return text
    .replaceAll(
      /^\d+(?= +\d+ +\d+ +20)|[\d-]+T[\d:.]+Z|[\da-f]{16,}[:\d-]*|(entry|epoch|lease) \d+|\d+ sessions?/gm,
      '*',
    )
    .replaceAll(/\d+(?= +\* +[a-z-]+ +app)/g, '*')
    .replaceAll(/\s+/g, ' ')
    .trim();
}

t.test('the commands of the manual lead from the symptom to the undo', async (t) => {
  const [, section = ''] = documentAt('docs/log-tools.md').split(/^## /m);
  const commands = samplesOf(section).flatMap(commandsOf);
  t.ok(commands.length >= 7);
  for (const [command = '', ...shown] of commands) {
    const parts = lasting(shown.join('\n')).split(/ ?… ?/);
    const pattern = new RegExp(
      `^${parts.map((part) => part.replaceAll(/[^\w ]/g, '\\$&')).join('.*')}$`,
    );
    const printed = await run(command);
    t.match(lasting(printed), pattern, command);
  }
  const values = await run('keychaindb get app/ --prefix');
  t.equal(lasting(values), 'app/db/host db1 app/db/port 5432 app/limit 20 app/mode fast');
});

t.test('indexes are no revisions in this log', async (t) => {
  const { index, revision, author } = JSON.parse(
    await run('keychaindb log history /mnt/backup/prod app/db/host --type delete -o json'),
  );
  t.same([revision, author], [6, { user: 'bob', address: '10.0.0.22' }]);
  t.ok(index > revision);
});

t.test('a user without root sees no author, and cannot undo by one', async (t) => {
  t.match(await run('keychaindb history app/mode --user ann'), /Z {2}- +fast\n/);
  t.match(
    await run('keychaindb undo --prefix app/ --by bob --user ann'),
    /NOT_PERMITTED: --by needs the role root/,
  );
  t.notMatch(await run('keychaindb undo --prefix app/ --to-revision 11 --user ann'), /\bby\b/);
});
