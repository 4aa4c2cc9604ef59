import { createHash } from 'node:crypto';
import t from 'tap';
import { main } from '../../tools/lab/processes/cluster.js';
import { runCommand, runProgram } from '../support/commands.js';
import { clientFor, startLab } from '../support/labs.js';

const lab = await startLab(t, { servers: 1, hasArchive: true });
const client = lab.client();
const endpoints = `--endpoints ${lab.named('server-1').grpc} --timeout 60s`;

/** Runs the flags in a shell, as a user who copies them would. */
function undo(flags: string) {
  return runProgram(['sh', '-c', `echo secret | "$0" "$1" undo ${flags}`, process.execPath, main]);
}

const offeredIn = ({ stderr }: { stderr: string }) =>
  /(?:this|undo): .*? undo (.*)/.exec(stderr)?.[1] ?? '';

async function valuesOf(prefix: string | Uint8Array): Promise<string> {
  const values: string[] = [];
  for await (const { value } of client.entries({ prefix })) {
    values.push(
      value.length < 10 ? String(value) : createHash('sha256').update(value).digest('hex'),
    );
  }
  return values.join();
}

t.test('a preview by time, its command, a later write, and the way back', async (t) => {
  const { id: lease } = await client.leases.grant(600);
  for (const name of 'abcd') await client.put(`it's/${name}`, name);
  await client.put("it's/lock", 'held', { lease });
  const time = new Date().toISOString();
  const flags = `${endpoints} --prefix "it's/" --to-time ${time}`;
  t.match(await undo(flags), { code: 0, stderr: /0 to create, 0 to change, 0 to delete\n$/ });
  await client.txn({ success: [{ deleteRange: { from: "it's/b", to: "it's0" } }] });
  await client.put("it's/c", 'wrong');
  await client.put("it's/e\n", 'new');

  const preview = await undo(flags);
  t.equal(
    preview.stdout,
    "create  it's/b\nchange  it's/c\ncreate  it's/d\ndelete  it's/e\\u000a\nskip    it's/lock\n",
  );
  t.match(preview.stderr, /- wrong\n +\+ c\n.*from revision \d+ \(20.*Z\) back to \d+ \(20/s);
  await client.put("it's/d", 'later');
  t.equal(await valuesOf("it's/"), 'a,wrong,later,new');
  const applied = await undo(offeredIn(preview));
  t.match(applied, { code: 3, stderr: /conflict {2}it's\/d\n3 restored; 1 changed since/ });
  t.equal(await valuesOf("it's/"), 'a,b,c,later');
  t.equal((await undo(`${offeredIn(applied)} --apply`)).code, 0);
  t.equal(await valuesOf("it's/"), 'a,wrong,later,new');
});

t.test('a repeated undo revives nothing', async (t) => {
  const { revision } = await client.put('/registry/a', 'a');
  await client.delete('/registry/a');
  const preview = await undo(`${endpoints} --prefix / --to-revision ${revision}`);
  t.equal((await undo(offeredIn(preview))).code, 0);
  await client.delete('/registry/a');
  t.match(await undo(offeredIn(preview)), { code: 3, stderr: /conflict {2}\/registry\/a/ });
  t.equal(await valuesOf('/registry/'), '');
});

t.test('binary keys on several pages, and the largest values', async (t) => {
  const prefix = Buffer.of(0xff);
  for (let high = 0; high < 20; high += 1) {
    const keys = Array.from({ length: 128 }, (_, low) => Buffer.of(0xff, high, 2 * low));
    await client.txn({ success: keys.map((put) => ({ put, value: put.toString('hex') })) });
  }
  for (const at of [3, 4, 0xff]) await client.put(Buffer.of(0xff, at), Buffer.alloc(3 << 19, at));
  const before = await valuesOf(prefix);
  const { revision } = await client.txn({ success: [{ deleteRange: { prefix } }] });
  const flags = `${endpoints} --prefix /w== --base64 --to-revision ${revision - 1} --apply -o json`;
  t.match(await undo(flags), { code: 0, stdout: '{"restored":2563,"conflicts":0}' });
  t.equal(await valuesOf(prefix), before);
});

t.test('a state that cannot be read is refused', async (t) => {
  for (const [flags, stderr] of [
    ['', /--to-revision or --to-time/],
    ['--to-time 2020-01-01T00:00:00Z', /before the beginning of the archive/],
    ['--to-time 2999-01-01T00:00:00Z', /in the future/],
    ['--to-revision 99999', /no revision 99999 yet/],
  ] as const) {
    t.match(await undo(`${endpoints} --prefix a --apply ${flags}`), { code: /[1-3]/, stderr });
  }
});

t.test("a relative time counts back from the cluster's clock", async (t) => {
  const dayBehind = 'data:text/javascript,const{now}=Date;Date.now=()=>now()-86400000';
  const flags = `undo ${endpoints} --prefix none/ --to-time 1ms`.split(' ');
  t.match(await runProgram([process.execPath, '--import', dayBehind, main, ...flags]), {
    code: 0,
    stderr: /clock is 86\d{3} s behind the cluster's/,
  });
});

t.test('a state before history comes from the archive', async (t) => {
  const { revision } = await client.put('old/a', 'first');
  const time = new Date().toISOString();
  await lab.status('server-1', ({ archive }) => Number(archive?.revision) >= revision);
  await client.delete('old/a');
  const { revision: newest } = await client.put('old/b', 'second');
  await lab.status('server-1', ({ archive }) => Number(archive?.revision) >= newest);
  await client.compact(newest);
  const flags = `${endpoints} --prefix old/ --to-time ${time}`;
  const preview = await undo(`${flags} --only-missing`);
  t.match(preview, { stdout: /^create {2}old\/a\n$/, stderr: /reading the archive/ });
  t.equal((await undo(offeredIn(preview))).code, 0);
  t.equal(await valuesOf('old/'), 'first,second');
});

t.test('keys, prefixes and authors add up, and a key is no prefix', async (t) => {
  const names = ['sel/1', 'sel/10', 'sel/a/x', 'sel/b/x', 'sel/c/x', '-sel'];
  const putAll = (value: string) => client.txn({ success: names.map((put) => ({ put, value })) });
  const { revision } = await putAll('good');
  await putAll('bad');
  const flags = `${endpoints} --prefix sel/a/ --prefix sel/b/ --to-revision ${revision}`;
  t.match(await undo(`${flags} --by nobody`), { code: 3, stderr: /no change .* is by nobody/ });
  const preview = await undo(`${flags} --by nobody --by 127.0.0.1 -- sel/1 -sel`);
  t.match(preview, { code: 0, stderr: /is by nobody.*4 to change/s });
  t.equal((await undo(offeredIn(preview))).code, 0);
  t.equal(`${await valuesOf('sel/')} ${await valuesOf('-sel')}`, 'good,bad,good,good,bad good');
  t.match(await undo(`${endpoints} --to-revision 1`), { code: 2, stderr: /name the keys/ });
  const longest = 'k'.repeat(4_096);
  t.equal((await undo(`${endpoints} ${longest} --to-revision ${revision}`)).code, 0);
});

t.test('a key that got a lease is permanent again, and a new lock stays', async (t) => {
  const { id: lease } = await client.leases.grant(600);
  const { revision } = await client.put('ttl/db', 'good');
  for (const key of ['ttl/db', 'ttl/lock']) await client.put(key, 'bad', { lease });
  const preview = await undo(`${endpoints} --prefix ttl/ --to-revision ${revision}`);
  t.match(preview, { stdout: 'change  ttl/db\nskip    ttl/lock\n', stderr: /loses its lease/ });
  await undo(offeredIn(preview));
  await client.leases.revoke(lease);
  t.equal(await valuesOf('ttl/'), 'good');
});

t.test('a deleted namespace returns from the archive, in the order of its owners', async (t) => {
  const object = (kind: string, uid: string, more = {}) =>
    JSON.stringify({ kind, metadata: { uid, ...more } });
  const ownedBy = (uid: string) => ({ ownerReferences: [{ uid, name: 'web' }] });
  const inOrder = {
    '/k/replicasets/shop/web': object('ReplicaSet', 'r', ownedBy('w')),
    '/k/z.example/widgets/shop/w': object('Widget', 'w'),
    '/k/pods/shop/web': object('Pod', 'p', ownedBy('r')),
    '/k/namespaces/shop': object('Namespace', 'n'),
  };
  const others = ['/k/namespaces/shop-old', '/k/pods/shop-old/web', '/k/z.example/shop/w'];
  for (const key of others) await client.put(key, object('Other', key));
  for (const [key, value] of Object.entries(inOrder)) await client.put(key, value);
  const flags = `${endpoints} --etcd-prefix /k --namespace shop`;
  t.match(await undo(flags), { code: 2, stderr: /shop exists: name the past state/ });
  const terminating = object('Namespace', 'n', { deletionTimestamp: 'now' });
  const { revision: began } = await client.put('/k/namespaces/shop', terminating);
  await client.delete('/k/pods/shop/web');
  await client.put('/k/namespaces/shop', terminating);
  t.match(await undo(flags), { code: 3, stderr: /is terminating/ });
  await client.txn({ success: [{ deleteRange: { prefix: '/k/' } }] });
  t.match(await undo(`${flags} --to-revision ${began}`), {
    code: 3,
    stderr: /already terminating/,
  });
  const compact = async () => client.compact((await client.put('tick', '')).revision);
  await compact();
  const preview = await undo(flags);
  t.match(preview.stderr, new RegExp(`began in revision ${began}, 20.*4 to create`, 's'));
  await compact();
  await compact();
  t.match(await undo(offeredIn(preview)), { code: 0, stderr: /4 restored/ });
  const written = await Array.fromAsync(client.entries({ prefix: '/k/' }));
  t.strictSame(
    written.sort((a, b) => a.revision - b.revision).map(({ key, value }) => [`${key}`, `${value}`]),
    Object.entries(inOrder),
  );
  const first = written[0]?.revision ?? 0;
  t.strictSame(
    written.map(({ revision }) => revision - first),
    [0, 0, 1, 2],
    'the Widget returns with its ReplicaSet',
  );
  t.match(await undo(`${endpoints} --namespace shop`), { code: 3, stderr: /check its name/ });
  const exported = await runCommand(`export ${flags} --prefix tick`.split(' '));
  t.match(exported, { code: 0, stderr: /^5 keys$/m });
});

t.test('a compaction hides no deletion since the preview', async (t) => {
  const { revision } = await client.put('hidden', 'old');
  await client.delete('hidden');
  const preview = await undo(`${endpoints} hidden --to-revision ${revision}`);
  await client.put('hidden', 'new');
  await client.delete('hidden');
  await client.compact((await client.put('tick', '')).revision);
  t.match(await undo(offeredIn(preview)), { code: 3, stderr: /conflict {2}hidden/ });
});

t.test('a user needs rights only for the prefixes', async (t) => {
  const { auth } = client;
  await client.put('own/a', '1');
  await client.put('read/a', '1');
  const time = new Date().toISOString();
  for (const name of ['root', 'ann']) {
    await auth.addUser(name, 'secret');
    await auth.addRole(name);
    await auth.grantRole(name, name);
  }
  await auth.grantPermission('ann', 'both', { prefix: 'own/' });
  await auth.grantPermission('ann', 'read', { prefix: 'read/' });
  await client.txn({ success: [{ delete: 'own/a' }, { delete: 'read/a' }] });
  await auth.enable();
  const flags = `${endpoints} --user ann --password-file - --to-time ${time}`;
  const preview = await undo(`${flags} --prefix own/ read/b`);
  const root = { endpoints: [lab.named('server-1').grpc], user: 'root', password: 'secret' };
  await clientFor(t, { ...root, timeoutMs: 60_000 }).put('tick', '');
  t.match(await undo(offeredIn(preview)), {
    code: 0,
    stderr: /\n1 restored/,
  });
  t.match(await undo(`${flags} --prefix read/ --apply`), {
    code: 1,
    stderr: /NOT_PERMITTED.* 0 of 1/,
  });
});
