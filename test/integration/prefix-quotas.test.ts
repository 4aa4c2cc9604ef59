import { join } from 'node:path';
import t from 'tap';
import type { KeychainClient, QuotaLimits } from '../../src/client/client.js';
import { applyAccounts, declaredAccounts } from '../../src/copy/import/declared-accounts.js';
import { until } from '../../tools/lab/base/until.js';
import { servingIds } from '../../tools/lab/processes/cluster.js';
import { type Ran, runCommand } from '../support/commands.js';
import { clientFor, enableUsers, patientFlags, startLab } from '../support/labs.js';
import { restoreServer, startServer } from '../support/lone-server.js';
import { refusal } from '../support/refusal.js';
import { testDir } from '../support/test-dir.js';

/* Quotas through each API, on three servers. While revisions are small, a record has 10 bytes besides its key and value. */

const dir = testDir(t);
const lab = await startLab(t, { servers: 3, args: [...patientFlags] });
const client = lab.client({ timeoutMs: 30_000 });
const endpoints = lab.addresses('proxy');
const exceeded = refusal('QUOTA_EXCEEDED');
const server = 'server-2';

function run(words: string, input = ''): Promise<Ran> {
  return runCommand([...words.split(' '), `--endpoints=${endpoints}`, '--timeout=30s'], { input });
}

t.test('the command line sets, lists and removes quotas', async (t) => {
  await client.quotas.set('r/pods/', { maxBytes: 2_048 });
  t.match(await run('quota set r/ --each --keys 5 --bytes 1MiB'), { code: 0, stdout: 'done' });
  for (const key of ['a/1', 'a/2', 'a/3', 'b/1', 'c/1', 'c/2', 'x'])
    await client.put(`r/${key}`, 'value');
  await client.put('r/pods/1', 'v'.repeat(1_005));
  const { stdout, stderr } = await run('quota ls --limit 2');
  t.same(
    stdout
      .trimEnd()
      .split('\n')
      .map((line) => line.split(/ {2,}/)),
    [
      ['PREFIX', 'KEYS', 'BYTES', 'QUOTA OF'],
      ['r/a/', '3 of 5 (60 %)', '60 bytes of 1 MiB (0 %)', 'each in r/'],
      ['r/c/', '2 of 5 (40 %)', '40 bytes of 1 MiB (0 %)', 'each in r/'],
      ['r/pods/', '1', '1 KiB of 2 KiB (50 %)', 'r/pods/'],
    ],
  );
  t.match(stderr, 'each in r/: these are the fullest 2 of 3 folders');
  t.match(await run('quota rm r/pods'), {
    code: 3,
    stderr: 'no quota with exactly the prefix "r/pods"',
  });
  t.match(await run('quota set r/ --bytes 1G'), { code: 2, stderr: '1GB or 1GiB?' });
  t.match(await run('quota set r/'), { code: 2, stderr: 'give --keys, --bytes, or both' });
  t.match(await run('quota set r --each --keys 1'), { code: 2, stderr: 'ends with a slash' });
});

t.test('HTTP shows exact usage with each quota, and changes quotas', async (t) => {
  const each = { prefix: btoa('r/'), each: true, maxKeys: '5', maxBytes: '1048576' };
  const own = { prefix: btoa('r/pods/'), each: false, maxKeys: null, maxBytes: '2048' };
  const { served: _, ...usage } = await lab.json(server, '/v1/usage?prefix=r/&limit=2');
  t.strictSame(usage, {
    prefix: btoa('r/'),
    keys: '8',
    bytes: '1162',
    quota: null,
    quotaState: null,
    folders: [
      { prefix: btoa('r/pods/'), keys: '1', bytes: '1024', quota: own, quotaState: 'ok' },
      { prefix: btoa('r/a/'), keys: '3', bytes: '60', quota: each, quotaState: 'ok' },
    ],
    folderCount: '4',
    direct: { keys: '1', bytes: '18' },
    revision: '9',
  });
  t.has(await lab.json(server, '/v1/keys?prefix=r/a/&count=true&sizes=true'), {
    count: '3',
    bytes: '60',
  });
  await lab.json(server, '/v1/quotas', { prefix: 'r/x', maxKeys: '1' });
  t.strictSame((await lab.json(server, '/v1/quotas?limit=1'))['quotas'], [
    {
      ...each,
      usage: [{ prefix: btoa('r/a/'), keys: '3', bytes: '60', quotaState: 'ok' }],
      folderCount: '3',
    },
    {
      ...own,
      usage: [{ prefix: own.prefix, keys: '1', bytes: '1024', quotaState: 'ok' }],
      folderCount: '0',
    },
    {
      prefix: btoa('r/x'),
      each: false,
      maxKeys: '1',
      maxBytes: null,
      usage: [{ prefix: btoa('r/x'), keys: '1', bytes: '18', quotaState: 'full' }],
      folderCount: '0',
    },
  ]);
  const statusOf = async (method: string, path: string, body?: string): Promise<number> =>
    (await lab.fetch(server, path, { method, ...(body && { body }) })).status;
  t.equal(await statusOf('PUT', '/v1/keys/r/x2', '{"valueText":""}'), 429);
  t.equal(await statusOf('POST', '/v1/quotas', '{"maxKeys":1}'), 400);
  t.equal(await statusOf('DELETE', '/v1/quotas'), 400);
  t.equal(await statusOf('DELETE', '/v1/quotas?prefix=r/x'), 200);
  t.equal(await statusOf('DELETE', '/v1/quotas?prefix=r/x'), 404);
});

t.test('the client refuses a limit that it would drop', async (t) => {
  const set = (limits: object): Promise<void> => client.quotas.set('r/', limits as QuotaLimits);
  await t.rejects(set({ maxKeys: 1, bytes: 5 }), { reason: 'BAD_REQUEST', message: /bytes/ });
  await t.rejects(set({ maxBytes: '1GB' }), refusal('BAD_REQUEST', { field: 'maxBytes' }));
});

t.test('status and a metric warn, and a full prefix raises no alarm', async (t) => {
  await client.put('r/a/4', 'value');
  const near = await lab.status(server, ({ problems }) => problems[0]?.kind === 'quota-near');
  t.match(near, { healthy: true, problems: [{ message: 'r/a/ has 4 of the 5 keys' }] });
  const [head = ''] = servingIds(await client.members());
  t.match(await lab.metrics(head), /^keychaindb_prefix_quota_used_ratio\S* 0.8$/m);
  const { keys } = (await client.usage('')).total ?? {};
  const used = new RegExp(`^keychaindb_limit_used\\S*limit="keys"\\S* ${keys}$`, 'm');
  t.match(await lab.metrics(head), used);
  t.match(await lab.metrics(head), /^keychaindb_limit_max\S*limit="keys"\S* \d{5,}$/m);
  await client.put('r/a/5', 'value');
  t.match(await lab.json(server, '/v3/kv/put', { key: btoa('r/a/6') }), {
    code: 8,
    message: /^etcdserver: mvcc: database space exceeded: r\/a\/ has 5 keys, .* allows 5: /,
  });
  await lab.status(server, ({ problems }) => problems[0]?.kind === 'quota-reached');
  t.notOk((await lab.json(server, '/v3/maintenance/alarm', {}))['alarms']);
  t.has(await lab.json(server, '/health'), { health: 'true' });
});

t.test('a refused put with a TTL leaves no lease', async (t) => {
  await t.rejects(client.put('r/a/6', 'value', { ttlSeconds: 600 }), exceeded);
  t.same((await client.leases.list()).leases, []);
});

t.test('import and undo name the quota, and how to go on', async (t) => {
  const { stdout: lines } = await run('export --prefix r/a/5');
  const { revision } = await client.delete('r/a/5');
  await client.put('r/a/6', 'value');
  const { stderr: ofImport } = await run('import -', lines);
  t.match(ofImport, /line 1: r\/a\/ has 5 keys, .*; import it again/);
  const preview = async (keys: string) =>
    (await run(`undo ${keys} --to-revision ${revision - 1}`)).stderr;
  t.match(await preview('r/a/5'), 'warning: r/a/ would have 6 keys, and its quota allows 5');
  t.notMatch(await preview('r/a/5 r/a/6'), 'warning', 'its deletion makes room');
  const { stderr: ofUndo } = await run(`undo r/a/5 --to-revision ${revision - 1} --apply`);
  t.match(ofUndo, /r\/a\/ has 5 keys, .*; to go on: \S+ undo r\/a\/5 /);
});

t.test('more folders than one turn visits are measured whole', async (t) => {
  const batches = Array.from({ length: 160 }, (_, batch) =>
    Array.from({ length: 128 }, (_, at) => ({ put: `many/${batch}-${at}/key`, value: '' })),
  );
  await Promise.all(batches.map((success) => client.txn({ success })));
  await client.put('many/99-99/large', 'v'.repeat(100));
  const { total, folders, folderCount, directKeys, directBytes } = await client.usage('many/');
  t.same([total?.keys, folderCount, directKeys, directBytes], [20_481, 20_480, 0, 0]);
  t.same([folders.length, Buffer.from(folders[0]?.prefix ?? []).toString()], [100, 'many/99-99/']);
  await client.txn({ success: [{ deleteRange: { prefix: 'many/' } }] });
});

t.test('a restored backup has the quotas, and all keys beyond them', async (t) => {
  await client.quotas.set('r/c/', { maxKeys: 1 });
  const file = join(dir, 'backup');
  t.match(await run(`snapshot save ${file}`), { code: 0 });
  const restored = startServer(t, await restoreServer(file, join(dir, 'restored')))();
  await t.rejects(restored.put('r/a/7', 'value'), exceeded);
  t.strictSame((await restored.quotas.list()).quotas, (await client.quotas.list()).quotas);
  await client.quotas.remove('r/c/');
});

t.test('the next head refuses and warns, also after a restart of all', async (t) => {
  const [head = ''] = servingIds(await client.members());
  await lab.kill(head);
  const [next = ''] = servingIds(await lab.serving(lab.ids.filter((id) => id !== head)));
  const isFull = /^keychaindb_prefix_quota_used_ratio\S* 1$/m;
  await until('the new head measures', async () => isFull.test(await lab.metrics(next)));
  await t.rejects(lab.clientOf(next).put('r/a/7', 'value'), exceeded);
  await lab.killAll();
  await lab.launch();
  await client.put('r/b/2', 'value');
  await t.rejects(client.put('r/a/7', 'value'), exceeded);
});

t.test(
  'only root sees quotas, and changes of quotas and users leave each other alone',
  async (t) => {
    await enableUsers(client);
    const as = (user: string): KeychainClient =>
      clientFor(t, { endpoints, user, password: 'secret', timeoutMs: 30_000 });
    const root = as('root');
    const users = {
      root: { roles: ['root'], passwordFile: 'secret' },
      ann: { roles: ['app'], passwordFile: 'secret' },
    };
    const file = { users, roles: { app: [{ access: 'both', prefix: 'r/' }] } };
    const accounts = await declaredAccounts(file, async (name) => name);
    await applyAccounts(accounts, root.auth, { prune: true, hasCertificate: false });
    const ann = as('ann');
    t.has((await root.usage('r/a/')).total, { keys: 5, quota: { maxKeys: 5 } });
    t.equal((await ann.usage('r/a/')).total?.quota, undefined);
    const { problems } = await lab.status(server, (report) =>
      report.problems.some(({ kind }) => kind === 'quota-reached'),
    );
    t.notMatch(JSON.stringify(problems), 'r/a/');

    const token = await ann.token();
    await using watch = ann.watch({ prefix: 'r/' });
    await watch.ready();
    await root.quotas.set('r/a/', { maxKeys: 6 });
    const { revision } = await ann.put('r/a/7', 'value');
    t.has((await watch[Symbol.asyncIterator]().next()).value, { revision });
    t.equal(await ann.token(), token);

    await root.quotas.set('r', { maxKeys: 1 });
    await t.rejects(root.put('r/z/1', 'value'), { message: /^r has \d+ keys, the write adds 1/ });
    await t.rejects(ann.put('r/z/1', 'value'), {
      message: /^r has no room for the keys of this write, and its quota allows 1:/,
    });
    const {
      authRevision: _,
      header: __,
      ...status
    } = await lab.json(server, '/v3/auth/status', {});
    t.same(status, { enabled: true }, 'as in etcd, anybody learns that a login is needed');
  },
);
