import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { createServer } from 'node:net';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { until } from '../../tools/lab/base/until.js';
import { type Lab, main } from '../../tools/lab/processes/cluster.js';
import { runCommand as run } from '../support/commands.js';
import { startLab } from '../support/labs.js';
import { testDir } from '../support/test-dir.js';

/** The arguments of a process of the lab, with some of them changed. */
function argsOf(lab: Lab, id: string, changes: Readonly<Record<string, string>> = {}): string[] {
  const args = lab.named(id).argv.slice(2);
  for (const [flag, value] of Object.entries(changes)) {
    const at = args.indexOf(flag);
    if (at >= 0) args[at + 1] = value;
    else args.push(flag, value);
  }
  return args;
}

t.test('usage errors say what is meant and end with 2', async (t) => {
  const verb = await run(['stauts']);
  t.equal(verb.code, 2);
  t.match(verb.stderr, /Did you mean status\?/);
  t.notMatch((await run(['audit'])).stderr, /Did you mean/);
  const option = await run(['get', 'key', '--endpoint', 'x:1']);
  t.equal(option.code, 2);
  t.match(option.stderr, /Did you mean --endpoints\?/);
  const missing = await run(['node', '--id', 'n1']);
  t.equal(missing.code, 2);
  t.match(missing.stderr, /--listen/);
  for (const id of ['nπ', '__proto__', 'n 1', '']) {
    const named = await run(['node', '--id', id, '--listen', 'h:1']);
    t.equal(named.code, 2, id);
    t.match(named.stderr, /'--id <id>'.* wanted: 1 to 253 letters, digits/, id);
  }
  const at = ['--data-dir', '/dev/null/none', '--coordinators', 'h:1'];
  for (const listen of ['0.0.0.0:0', '[::]:0']) {
    const wild = await run(['node', '--id', 'n1', '--listen', listen, ...at]);
    t.equal(wild.code, 2, listen);
    t.match(wild.stderr, /--listen .* needs --advertise HOST:PORT/);
  }
  const bad = await run(['demo', '--nodes', 'many']);
  t.equal(bad.code, 2);
  t.match(bad.stderr, /whole number from 1 to 16/);
});

t.test('the version is printed by a verb and by a flag', async (t) => {
  const { stdout } = await run(['version']);
  t.match(stdout, /^\d+\.\d+\.\d+\n$/);
  t.match(await run(['--version']), { code: 0, stdout });
});

t.test('variables that Kubernetes sets for a Service are no flags', async (t) => {
  const variables = {
    KEYCHAINDB_GRPC_PORT: 'tcp://10.0.0.1:7400',
    KEYCHAINDB_BASE_PORT: 'tcp://10.0.0.1:7100',
  };
  const ended = await run(['demo', '--nodes', 'many'], { env: variables });
  t.match(ended.stderr, /--nodes/);
  t.notMatch(ended.stderr, /tcp:/);
  const wrong = await run(['demo'], { env: { KEYCHAINDB_GRPC_PORT: 'http' } });
  t.match(wrong, { code: 2, stderr: /KEYCHAINDB_GRPC_PORT/ });
});

t.test('every verb has help', async (t) => {
  const verbs = ['coordinator', 'node', 'proxy', 'demo', 'get', 'put', 'del', 'status', 'version'];
  const helps = await Promise.all(
    [...verbs.map((v) => [v]), ['chain', 'members'], ['chain', 'add'], ['chain', 'remove']].map(
      (words) => run([...words, '--help']),
    ),
  );
  for (const { code, stdout } of helps) {
    t.equal(code, 0);
    t.match(stdout, /^Usage: keychaindb /);
  }
});

t.test('without a proxy the client verbs end with 4', async (t) => {
  const ended = await run(['get', 'key', '--endpoints', '127.0.0.1:1', '--timeout', '300ms']);
  t.equal(ended.code, 4);
  t.match(ended.stderr, /nothing listens at 127\.0\.0\.1:1\b.*keychaindb demo/);
});

async function transactions(t: Test, at: readonly string[]): Promise<void> {
  const created = await run(['cas', 'lock', '0', 'mine', ...at]);
  t.match(created, { code: 0, stdout: /^revision \d+\n$/ });
  const refused = { code: 3, stdout: '', stderr: /CONDITION_FAILED: the key exists/ };
  t.match(await run(['cas', 'lock', '0', 'yours', ...at]), refused);
  const [revision = ''] = created.stdout.match(/\d+/) ?? [];
  t.match(await run(['cas', 'lock', revision, '-', ...at], { input: 'still mine' }), { code: 0 });
  t.match(await run(['incr', 'n', ...at]), { code: 0, stdout: '1\n' });
  t.match(await run(['incr', 'n', '-5', ...at]), { code: 0, stdout: '-4\n' });
  t.match(await run(['incr', 'n', 'x', ...at]), { code: 2, stderr: /an integer of 64 bits/ });
  t.match(await run(['incr', 'lock', ...at]), { code: 3, stderr: /CONDITION_FAILED/ });
  t.match(await run(['append', 'lock', '!', ...at]), { code: 0, stdout: /^revision/ });
  const body = {
    compare: [{ key: 'lock', valueText: 'still mine!' }],
    success: [
      { get: { key: 'lock' } },
      { delete: { key: 'lock' } },
      { put: { key: 'o', value: '' } },
    ],
  };
  const input = JSON.stringify(body);
  const ran = await run(['txn', ...at], { input });
  t.match(ran, {
    code: 0,
    stdout: /^success, revision \d+\n1: still mine!\n2: deleted\n3: -\n$/,
  });
  t.match(await run(['txn', ...at], { input }), { code: 0, stdout: /^failure, revision \d+\n$/ });
  const json = await run(['txn', ...at, '-o', 'json'], { input });
  t.match(JSON.parse(json.stdout), { succeeded: false, results: [] });
  t.match(await run(['txn', ...at], { input: 'compare' }), {
    code: 2,
    stderr: /BAD_REQUEST: stdin: it is not JSON: .* line 1, column 1/,
  });
  const compacted = { code: 0, stdout: 'history begins at revision 2\n' };
  t.match(await run(['compact', '2', ...at]), compacted);
  t.match(await run(['compact', '999', ...at]), { code: 3, stderr: /REVISION_NOT_FOUND/ });
}

async function leases(t: Test, at: readonly string[]): Promise<void> {
  const granted = await run(['lease', 'grant', '100', ...at]);
  t.match(granted, { code: 0, stdout: /^\d+\n$/ });
  const id = granted.stdout.trim();
  const exists = { code: 1, stderr: /LEASE_EXISTS/ };
  t.match(await run(['lease', 'grant', '100', '--id', id, ...at]), exists);
  t.match(await run(['put', 'owned', 'x', '--lease', id, ...at]), { code: 0 });
  const lasts = { code: 0, stdout: `lease ${id} lasts 100 s\n` };
  t.match(await run(['lease', 'keep-alive', id, '--once', ...at]), lasts);
  const shown = await run(['lease', 'show', id, ...at]);
  t.match(shown.stdout, new RegExp(`^LEASE +SECONDS +LEFT +KEYS\n${id} +100 +\\d+ +1\nowned\n$`));
  const [first = ''] = (await run(['lease', 'ls', ...at, '-o', 'json'])).stdout.split('\n');
  t.match(JSON.parse(first), { id, keyCount: '1' });
  t.match(await run(['lease', 'revoke', id, ...at]), { code: 0, stdout: /^revoked, revision/ });
  t.match(await run(['get', 'owned', ...at]), { code: 3 });
  for (const verb of ['revoke', 'keep-alive', 'show']) {
    t.match(await run(['lease', verb, id, ...at]), { code: 3, stderr: /LEASE_NOT_FOUND/ }, verb);
  }
  t.match(await run(['lease', 'show', 'x', ...at]), { code: 2, stderr: /BAD_REQUEST/ });
}

t.test('a cluster by its verbs', async (t) => {
  const lab = await startLab(t);
  const [proxy] = lab.of('proxy');
  const at = ['--endpoints', proxy?.grpc ?? ''];

  t.test('put, get and del', async (t) => {
    t.match(await run(['put', 'greeting', 'hello', ...at]), {
      code: 0,
      stdout: /^revision \d+\n$/,
    });
    t.match(await run(['put', 'piped', '-', ...at], { input: 'from stdin' }), { code: 0 });
    t.match(await run(['get', 'greeting', ...at]), { code: 0, stdout: /^hello$/ });
    t.match(await run(['get', 'piped', ...at]), { code: 0, stdout: /^from stdin$/ });
    const json = await run(['get', 'greeting', ...at, '-o', 'json']);
    t.match(JSON.parse(json.stdout), { value: Buffer.from('hello').toString('base64') });
    t.match(await run(['del', 'greeting', ...at]), { code: 0 });
    t.match(await run(['get', 'greeting', ...at]), { code: 3, stdout: '' });
    t.match(await run(['put', '', 'x', ...at]), { code: 2, stderr: /KEY_EMPTY/ });
  });

  t.test('cas, incr, append and txn', (t) => transactions(t, at));

  t.test('lease', (t) => leases(t, at));

  t.test('status and members', async (t) => {
    const status = await run(['status', ...at, '-o', 'json']);
    t.equal(status.code, 0);
    t.match(JSON.parse(status.stdout), { problems: [] });
    const members = await run(['chain', 'members', ...at]);
    t.match(members.stdout, /node-1 .*SERVING\s+head\n.*\n.*tail/s);
    t.match(await run(['chain', 'remove', 'nobody', ...at]), {
      code: 3,
      stderr: /MEMBER_NOT_FOUND/,
    });
    t.match(await run(['chain', 'add', 'node-1', '127.0.0.1:1', ...at]), {
      code: 1,
      stderr: /MEMBER_EXISTS/,
    });
  });

  t.test('the chain is changed', async (t) => {
    const chain = (...args: string[]) => run(['chain', ...args, ...at]);
    t.match(await chain('reorder', 'node-3', 'node-1', 'node-2'), { code: 0, stderr: /→ node-1/ });
    const members = await chain('members');
    t.match(members.stdout, /node-3 .*head\n.*node-1 .*\n.*node-2 .*tail/);
    t.match(await chain('reorder', 'node-1'), { code: 2, stderr: /not named: node-3, node-2/ });
    const stale = await chain('reorder', 'node-1', 'node-2', 'node-3', '--expected-epoch', '1');
    t.match(stale, { code: 1, stderr: /STALE_EPOCH/ });
    const drained = await chain('drain', 'node-2');
    t.match(drained, { code: 0, stderr: /node-2 was drained.*\n2 copies of the data are left/ });
    t.match((await chain('members')).stdout, /node-2 .*drained/);
    const recover = await chain('recover', 'node-2', '--lose', 'node-1,node-3');
    t.match(recover, { code: 1, stderr: /LAST_SERVING: .* has heard node-3 and node-1 serve/ });
    const removed = await chain('remove', 'node-1');
    t.match(removed, { code: 0, stderr: /warning: 1 copy of the data is left, at node-3/ });
    t.match(await chain('add', 'node-1', lab.named('node-1').grpc), { code: 0 });
    t.match(await chain('add', 'node-2', lab.named('node-2').grpc), { code: 0 });
    t.match(await chain('length', '3'), { code: 0, stderr: /up to 3/ });
    t.match(await chain('length', 'many'), { code: 2 });
    await lab.serving(['node-1', 'node-2', 'node-3']);
  });
});

t.test('a process that cannot take its place says why, and ends', async (t) => {
  const lab = await startLab(t);

  t.test('a port in use names its flag', async (t) => {
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    t.teardown(() => server.close());
    const address = server.address();
    const used = `127.0.0.1:${typeof address === 'object' ? address?.port : 0}`;
    const dir = testDir(t);
    for (const id of ['coordinator-1', 'node-1', 'proxy-1']) {
      const folder: Record<string, string> =
        id === 'proxy-1' ? {} : { '--data-dir': join(dir, id) };
      // The coordinator gets a group of its own: the other group knows its id, and its folder is new.
      if (id === 'coordinator-1') folder['--initial-cluster'] = `${id}=127.0.0.1:7100`;
      const ended = await run(argsOf(lab, id, { ...folder, '--listen': used }));
      t.equal(ended.code, 1, id);
      t.match(ended.stderr, new RegExp(`ADDRESS_IN_USE: ${used} .* with --listen`));
    }
  });

  t.test('a folder that is locked, or of another process, is refused', async (t) => {
    const free = { '--listen': '127.0.0.1:0' };
    const locked = await run(argsOf(lab, 'node-1', free));
    t.equal(locked.code, 2);
    t.match(locked.stderr, /is in use by another process/);
    await lab.kill('node-3');
    const { dataDir } = lab.named('node-3');
    const other = await run(argsOf(lab, 'node-1', { ...free, '--data-dir': dataDir }));
    t.match(other, { code: 2, stderr: /was written by node node-3; this is node node-1/ });
    const kind = await run(argsOf(lab, 'coordinator-1', { ...free, '--data-dir': dataDir }));
    t.match(kind, { code: 2, stderr: /was written by a node; this is a coordinator/ });
    lab.start('node-3');
    await lab.serving(['node-1', 'node-2', 'node-3']);
  });

  t.test('a node ignores the coordinators of another cluster, and names them', async (t) => {
    const strange = await startLab(t, { nodes: 1, coordinators: 1 });
    await lab.kill('node-3');
    const [coordinator] = strange.of('coordinator');
    const args = argsOf(lab, 'node-3', { '--coordinators': coordinator?.grpc ?? '' });
    lab.named('node-3').argv = [process.execPath, main, ...args];
    const child = lab.start('node-3');
    const named = new RegExp(`at ${coordinator?.grpc} belongs to cluster [0-9a-f]{32}`);
    await lab.logs('node-3', named);
    // Its data directory names the coordinators of its own cluster.
    await lab.until(
      'node-3 is heard',
      async () => (await fetch(`http://${lab.named('node-3').http}/readyz`)).ok,
    );
    t.equal(child.exitCode, null);
  });
});

/** The write-ahead log that holds the newest synced data. */
function newestWal(dataDir: string): string {
  const store = join(dataDir, 'store');
  const logs = readdirSync(store).filter((name) => /^\d+\.log$/.test(name));
  return join(store, logs.sort().at(-1) ?? '');
}

t.test('damage on the disk is noticed, named, and never served', async (t) => {
  const lab = await startLab(t);
  const client = lab.client();
  for (let i = 0; i < 200; i += 1) await client.put(`key-${i}`, `value-${i}`);

  t.test('a node with a flipped byte in its write-ahead log is synced anew', async (t) => {
    await lab.kill('node-2');
    await lab.serving(['node-1', 'node-3']);
    const wal = newestWal(lab.named('node-2').dataDir);
    const bytes = readFileSync(wal);
    const middle = Math.floor(bytes.byteLength / 2);
    bytes[middle] = (bytes[middle] ?? 0) ^ 0xff;
    writeFileSync(wal, bytes);
    lab.start('node-2');
    t.match(
      await lab.logs('node-2', /damaged/),
      /the store in .* is damaged .*until its replacement is whole/,
    );
    await lab.serving(['node-1', 'node-2', 'node-3']);
    let right = 0;
    for (let i = 0; i < 200; i += 1) {
      const read = await client.get(`key-${i}`, { node: 'node-2' });
      if (Buffer.from(read?.value ?? []).toString() === `value-${i}`) right += 1;
    }
    t.equal(right, 200);
  });

  t.test('a coordinator with a damaged log votes again under a new id', async (t) => {
    await lab.kill('coordinator-2');
    await rm(newestWal(lab.named('coordinator-2').dataDir));
    lab.start('coordinator-2');
    const voters = async (): Promise<readonly string[]> =>
      (await client.status()).coordinators.flatMap(({ id, learner }) => (learner ? [] : id));
    await until('it votes', async () => (await voters()).includes('coordinator-2-2'));
    t.same([...(await voters())].sort(), ['coordinator-1', 'coordinator-2-2', 'coordinator-3']);
    await client.put('still', 'there');
  });
});
