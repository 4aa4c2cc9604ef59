import assert from 'node:assert/strict';
import { type ChildProcess, type StdioOptions, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { localProcesses } from '../../src/cmd/terminal/local-processes.js';
import { until } from '../../tools/lab/base/until.js';
import { main } from '../../tools/lab/processes/cluster.js';
import { runProgram } from '../support/commands.js';
import { startLab } from '../support/labs.js';
import { needs, programPath } from '../support/programs.js';

/* The verbs of locks and elections, as real processes. */

const lab = await startLab(t, { nodes: 1, coordinators: 1, proxies: 1 });
const client = lab.client();
const endpoint = lab.of('proxy')[0]?.grpc ?? '';

interface Verb {
  readonly child: ChildProcess;
  /** Resolves to the next line of stdout, or undefined at its end. */
  line(): Promise<string | undefined>;
  readonly ended: Promise<number | null>;
}

const output: StdioOptions = ['ignore', 'pipe', 'inherit'];

function start(...args: readonly string[]): Verb {
  const env = { ...process.env, KEYCHAINDB_ENDPOINTS: endpoint };
  return begin(spawn(process.execPath, [main, ...args], { stdio: output, env }));
}

function begin(child: ChildProcess): Verb {
  assert(child.stdout !== null);
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  const ended = once(child, 'exit').then(([code]) => code as number | null);
  const line = async () => (await lines.next()).value as string | undefined;
  return { child, line, ended };
}

const keysOf = async (prefix: string): Promise<number> =>
  (await client.range({ prefix })).entries.length;
const untilKeys = (prefix: string, count: number) =>
  until(`${prefix} has ${count} keys`, async () => (await keysOf(prefix)) >= count);

t.test('a command runs while its lock is held, and its exit code is passed on', async (t) => {
  const script = 'echo "$KEYCHAINDB_LOCK_KEY $KEYCHAINDB_LOCK_FENCE $1"; exit 7';
  const verb = start('lock', 'job', '--', 'sh', '-c', script, 'sh', '--config');
  const [, fence] = /^job\/[0-9a-f]+ (\d+) --config$/.exec((await verb.line()) ?? '') ?? [];
  t.ok(Number(fence) > 1);
  t.equal(await verb.line(), undefined, 'stdout belongs to the command');
  t.equal(await verb.ended, 7);
  t.equal(await keysOf('job/'), 0);
  t.equal(await start('lock', 'job', '--', '/no/such/program').ended, 2);
});

t.test('without a command the lock is held until the verb is interrupted', async (t) => {
  const holder = start('lock', 'held');
  const [fence, key] = (await holder.line())?.split(' ') ?? [];
  const entry = await client.locks.leader('held');
  t.match(entry, { createRevision: Number(fence), key: Buffer.from(key ?? '') });
  t.equal(await start('lock', 'held', '--wait', '0').ended, 3, 'it is not free');
  const next = start('lock', 'held', '-o', 'json');
  await untilKeys('held/', 2);
  const leaving = start('lock', 'held');
  await untilKeys('held/', 3);
  leaving.child.kill('SIGINT');
  t.equal(await leaving.ended, 130);
  t.equal(await keysOf('held/'), 2, 'an interrupted wait leaves no key');
  holder.child.kill('SIGINT');
  t.equal(await holder.ended, 0);
  t.ok(Number(JSON.parse((await next.line()) ?? '').fence) > Number(fence));
  next.child.kill('SIGTERM');
  t.equal(await next.ended, 0);
  t.equal(await keysOf('held/'), 0);
});

t.test('signals reach the command, which is stopped if the lock is lost', async (t) => {
  const script = "trap 'exit 9' TERM; echo ready; while :; do sleep 0.05; done";
  const told = start('lock', 'a', '--', 'sh', '-c', script);
  await told.line();
  told.child.kill('SIGTERM');
  t.equal(await told.ended, 9);
  const losing = start('lock', 'b', '--ttl', '5s', '--', 'sh', '-c', script);
  await losing.line();
  const lease = (await client.locks.leader('b'))?.lease ?? '';
  await client.leases.revoke(lease);
  t.equal(await losing.ended, 3);
});

t.test('after the loss of a lock, nothing that its command has started is left', async (t) => {
  // An orphan, and a child without the variables. Both ignore SIGTERM, and keep stdout open while they live.
  const script = "trap '' TERM; (sleep 600 &); env -i sleep 600 & trap - TERM; echo ready; wait";
  const losing = start('lock', 'c', '--ttl', '5s', '--', 'sh', '-c', script);
  await losing.line();
  await client.leases.revoke((await client.locks.leader('c'))?.lease ?? '');
  t.equal(await losing.line(), undefined);
  t.equal(await losing.ended, 3);
});

t.test('nothing that the command has started outlives its leadership', async (t) => {
  // These children keep stdout open while they live.
  const stopped = start(
    'elect',
    'd',
    'one',
    '--',
    'sh',
    '-c',
    'env -i sh -c "echo ready; sleep 600" | cat',
  );
  await stopped.line();
  stopped.child.kill('SIGTERM');
  t.equal(await stopped.line(), undefined, 'after a signal');
  t.equal(await stopped.ended, 143);
  const done = start('elect', 'd', 'two', '--', 'sh', '-c', 'sleep 600 & exit 5');
  t.equal(await done.line(), undefined, 'after the exit of the command');
  t.equal(await done.ended, 5);
  const killed = start(
    'elect',
    'd',
    'three',
    '--',
    'sh',
    '-c',
    "trap '' TERM; (sleep 600 &); echo ready; sleep 600",
  );
  await killed.line();
  await until('the watchdog runs', async () =>
    (await localProcesses()).some(({ argv }) => argv[2]?.startsWith('read -r line')),
  );
  killed.child.kill('SIGKILL');
  t.equal(await killed.line(), undefined, 'after SIGKILL');
});

t.test('an election shows each leader to its observers', async (t) => {
  const observer = start('elect', 'head');
  const leaders = ['one', 'two'];
  for (const name of leaders) {
    const leader = start('elect', 'head', name);
    const [fence] = (await leader.line())?.split(' ') ?? [];
    t.match(await observer.line(), new RegExp(`^${fence} +${name}$`));
    leader.child.kill('SIGINT');
    t.equal(await leader.ended, 0);
  }
  observer.child.kill('SIGINT');
  await observer.ended;
  const verb = start('elect', 'head', 'three', '--', 'sh', '-c', 'echo leading');
  t.equal(await verb.line(), 'leading');
  t.equal(await verb.ended, 0);
});

t.test('etcdctl and keychaindb exclude each other', needs('etcdctl'), async (t) => {
  const program = programPath('etcdctl');
  const env = { ...process.env, ETCDCTL_API: '3' };
  const etcdctl = (...args: readonly string[]): Verb =>
    begin(spawn(program, ['--endpoints', endpoint, ...args], { stdio: output, env }));
  const ours = start('lock', 'both');
  await ours.line();
  const theirs = etcdctl('lock', 'both');
  await untilKeys('both/', 2);
  t.equal(await start('lock', 'both', '--wait', '0').ended, 3);
  ours.child.kill('SIGINT');
  const key = await theirs.line();
  t.equal((await client.locks.leader('both'))?.key.toString(), key);
  const next = start('lock', 'both');
  await untilKeys('both/', 2);
  theirs.child.kill('SIGINT');
  t.match(await next.line(), / both\//);
  next.child.kill('SIGINT');
  t.equal(await next.ended, 0);
});

t.test(
  'the samples of docs/locks.md run, and a holder that lost its lock writes nothing',
  async (t) => {
    const root = fileURLToPath(new URL('../../..', import.meta.url));
    const text = readFileSync(`${root}/docs/locks.md`, 'utf8');
    const samples = [...text.matchAll(/^```js\n([\s\S]*?)^```/gm)].map(([, sample = '']) => sample);
    t.equal(samples.length, 2);
    // Within the package its own name resolves to its exports.
    const file = `${root}/dist/locks-example.mjs`;
    t.teardown(() => rmSync(file, { force: true }));
    const run = async (sample: string): Promise<readonly string[]> => {
      writeFileSync(file, sample.replaceAll('127.0.0.1:7400', endpoint));
      return (await runProgram([process.execPath, file])).stdout.trimEnd().split('\n');
    };
    const [fenced = '', elected = ''] = samples;
    t.same(await run(fenced), ['stored']);
    // The lease ends while the holder makes its report.
    const late = fenced.replace(
      'const report =',
      'await client.leases.revoke((await client.locks.leader("locks/report")).lease);\n$&',
    );
    t.same(await run(late), ['the lock was lost: nothing was written']);
    t.same(await run(elected), ['host-1 leads']);
  },
);
