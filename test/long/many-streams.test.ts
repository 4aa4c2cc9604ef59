/*
 * etcd's clients for Java and Rust open a stream for each watch, where the Go client shares one.
 *
 * Each program gets the arguments WATCHES LEASES USER PASSWORD URL…. It keeps its leases alive, holds a lock with the first
 * one, watches the keys app/watched/N, and puts new keys. It prints a line for each thing that happens: `locked KEY`,
 * `renewed LEASE`, `event KEY VERSION`, `put KEY`, `error TEXT`, and `lost LEASE` or `lost KEY` if a lease or watch has ended for good.
 */
import { execFileSync } from 'node:child_process';
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t, { type Test } from 'tap';
import { connect } from '../../src/client/client.js';
import { Lab } from '../../tools/lab/processes/cluster.js';
import { Program } from '../../tools/lab/programs/program.js';
import { needs, programPath } from '../support/programs.js';

const [watches, leases] = [5_000, 200];
const watchedKeys = Array.from({ length: watches }, (_, index) => `app/watched/${index}`);

/** Builds a copy of a program's folder in dist, and returns that copy. */
function build(folder: string, tool: string, ...args: readonly string[]): string {
  const cwd = fileURLToPath(new URL(`../../tools/lab/clients/${folder}`, import.meta.url));
  const source = new URL(`../../../tools/lab/clients/${folder}`, import.meta.url);
  cpSync(source, cwd, { recursive: true, preserveTimestamps: true });
  execFileSync(programPath(tool), args, { cwd, encoding: 'utf8' });
  return cwd;
}

async function enableUsers(lab: Lab): Promise<void> {
  const { auth } = lab.client({ timeoutMs: 60_000 });
  await auth.addRole('app');
  await auth.grantPermission('app', 'both', { prefix: 'app/' });
  for (const user of ['root', 'app']) {
    await auth.addUser(user, 'secret');
    await auth.grantRole(user, user);
  }
  await auth.enable();
}

async function survivesKills(t: Test, command: readonly string[]): Promise<void> {
  const lab = await Lab.found({ count: 3 });
  t.teardown(() => lab.stop());
  await enableUsers(lab);
  const urls = lab.processes.map(({ grpc }) => `http://${grpc}`);
  const client = connect({ endpoints: urls, user: 'root', password: 'secret', timeoutMs: 60_000 });
  t.teardown(() => client.close());
  const words = [...command, `${watches}`, `${leases}`, 'app', 'secret', ...urls];
  const program = new Program(words, join(lab.dir, 'program.log'));
  t.teardown(() => program.stop());
  const printed = (kind: string): string[] =>
    program.log.match(new RegExp(`(?<=^${kind} ).*(?=\n)`, 'gm')) ?? [];

  const expected: string[] = [];
  const changeAllKeys = async (): Promise<void> => {
    const version = expected.length / watches + 1;
    expected.push(...watchedKeys.map((key) => `${key} ${version}`));
    for (let at = 0; at < watches; at += 100) {
      const success = watchedKeys.slice(at, at + 100).map((put) => ({ put, value: '' }));
      await client.txn({ success });
    }
  };
  const catchesUp = async (): Promise<void> => {
    const [puts, renewals] = [printed('put').length, printed('renewed').length];
    await program.until('all events', async () => {
      const events = printed('event');
      if (events.length >= expected.length) return true;
      const seen = new Set(events);
      const missing = expected.filter((event) => !seen.has(event));
      const errors = [...new Set(printed('error'))].join('; ');
      throw new Error(
        `${missing.length} are missing, such as ${missing.slice(0, 5)}; ${printed('lost').length} streams are lost; errors: ${errors}`,
      );
    });
    await program.until('a further put', async () => printed('put').length > puts);
    await program.until(
      'a further renewal of each lease',
      async () =>
        new Set([...printed('renewed').slice(renewals), ...printed('lost')]).size >= leases,
    );
    t.same(printed('lost'), []);
  };

  await changeAllKeys();
  await catchesUp();
  for (const { id } of lab.processes) {
    await Promise.all([changeAllKeys(), lab.kill(id)]);
    await catchesUp();
    await lab.launch(id);
  }

  const byKey = (events: readonly string[]): string[] =>
    events.toSorted((a, b) => Number(/\d+/.exec(a)) - Number(/\d+/.exec(b)));
  t.equal(byKey(printed('event')).join('\n'), byKey(expected).join('\n'), 'once, and in order');

  t.equal((await client.leases.list()).leases.length, leases);
  t.ok(await client.get(printed('locked')[0] ?? ''), 'the lock is still held');
  const missing = new Set(printed('put'));
  for await (const { key } of client.entries({ prefix: 'app/put/' })) {
    missing.delete(Buffer.from(key).toString());
  }
  t.same([...missing], [], 'no acknowledged put is lost');
}

const timeout = 420_000;

t.test(
  'jetcd loses nothing while each server is killed',
  { ...needs('mvn', 'java'), timeout },
  (t) => {
    const dir = build('jetcd', 'mvn', '--batch-mode', '--quiet', 'dependency:copy-dependencies');
    const classes = join(dir, 'target/dependency/*');
    return survivesKills(t, [programPath('java'), '-cp', classes, join(dir, 'ManyStreams.java')]);
  },
);

t.test('nor does the Rust crate etcd-client', { ...needs('cargo', 'protoc'), timeout }, (t) => {
  const dir = build('rust', 'cargo', 'build', '--quiet', '--target-dir', 'target');
  return survivesKills(t, [join(dir, 'target/debug/many-streams')]);
});
