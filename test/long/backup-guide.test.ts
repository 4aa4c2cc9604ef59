import { execFile } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import t, { type Test } from 'tap';
import type { KeychainClient } from '../../src/client/client.js';
import { until } from '../../tools/lab/base/until.js';
import { type Lab, main } from '../../tools/lab/processes/cluster.js';
import { clientFor, enableUsers, planLab } from '../support/labs.js';
import { commandsOf, documentAt, samplesOf } from '../support/manual-pages.js';

/* The commands of the pages on snapshots and upgrade, with ports and directories of this machine in place of other machines. */

/** The commands of each `sh` block of a page. */
function blocksOf(page: string): readonly (readonly string[])[] {
  return samplesOf(documentAt(`docs/${page}`))
    .filter(({ language }) => language === 'sh')
    .map((sample) => commandsOf(sample).flat());
}

/** An operator with the server `old` at 10.0.0.1, who restores it as `s1` at 10.0.1.1. */
class Operator {
  hasUsers = false;
  readonly lab: Lab;
  readonly #t: Test;
  readonly #env: NodeJS.ProcessEnv;

  constructor(t: Test, lab: Lab) {
    this.lab = lab;
    this.#t = t;
    this.#env = { ...process.env, PATH: `${lab.dir}:${process.env['PATH']}` };
    const script = (words: string): string => `#!/bin/sh\nexec "${process.execPath}" ${words}\n`;
    writeFileSync(join(lab.dir, 'keychaindb'), script(`"${main}" "$@"`), { mode: 0o755 });
    writeFileSync(join(lab.dir, 'password'), 'secret\n');
    mkdirSync(join(lab.dir, 'backup'));
  }

  /** Rejects if the command fails. Returns all its output. */
  async run(command = ''): Promise<string> {
    const { lab } = this;
    const login = this.hasUsers ? '--user root --password-file password ' : '';
    const script = command
      .replace('10.0.0.1:7400', lab.named('old').grpc)
      .replace('10.0.1.1:7400', lab.named('s1').grpc)
      .replace(/10\.0\.1\.\d:7100/, lab.peer('s1'))
      .replace('--endpoints', `${login}--timeout 60s $&`)
      .replaceAll(/ \/(var\/lib\/(keychaindb\/)?|(?=backup))/g, ` ${lab.dir}/`);
    const options = { cwd: lab.dir, env: this.#env };
    const { stdout, stderr } = await promisify(execFile)('sh', ['-c', script], options);
    this.#t.pass(command);
    return stdout + stderr;
  }

  client(id: string): KeychainClient {
    const login = this.hasUsers && { user: 'root', password: 'secret' };
    return clientFor(this.#t, {
      endpoints: [this.lab.named(id).grpc],
      timeoutMs: 60_000,
      ...login,
    });
  }

  async keysAt(id: string): Promise<string> {
    return (await this.client(id).range()).entries.map(({ key }) => Buffer.from(key)).join();
  }

  async enableUsers(): Promise<void> {
    await enableUsers(this.client('old'));
    this.hasUsers = true;
  }
}

async function followSnapshotPage(t: Test, operator: Operator, hasUsers: boolean): Promise<void> {
  const [files = [], [dump, forward] = [], move = [], ...unknown] = blocksOf('snapshots.md');
  const [undo] = blocksOf('undo.md').flat();
  t.strictSame(unknown, []);
  await operator.lab.launch('old');
  if (hasUsers) await operator.enableUsers();
  const old = operator.client('old');
  await old.put('config/a', 'saved');
  for (const command of files) await operator.run(command);
  const time = new Date().toISOString();
  const deletedAt = await until('the clock has moved', async () =>
    new Date().toISOString() > time ? (await old.delete('config/a')).revision : false,
  );
  const preview = await operator.run(undo?.replace('10m ago', time));
  await operator.run(`keychaindb undo ${/ undo (--.*)/.exec(preview)?.[1]}`);
  t.equal(await operator.keysAt('old'), 'config/a');
  await operator.lab.launch('s1');
  t.equal(await operator.keysAt('s1'), 'config/a');
  if (hasUsers) await t.rejects(operator.lab.clientOf('s1').get('config/a'), 'users are still on');
  t.match(await operator.run(dump), /delete +config\/a/);
  t.match(await operator.run(forward?.replace('5011', `${deletedAt}`)), /: 0 keys as of/);
  await old.put('config/b', 'later');
  for (const command of move) await operator.run(command);
  t.equal(await operator.keysAt('s1'), 'config/a,config/b');
}

for (const hasUsers of [false, true]) {
  t.test(
    `the pages on snapshots and upgrade work ${hasUsers ? 'with' : 'without'} users`,
    async (t) => {
      const lab = await planLab(t, { ids: ['old'] });
      const restored = await lab.addServer('s1');
      restored.group = [`--cluster=s1=${restored.peer}`];
      const operator = new Operator(t, lab);
      await followSnapshotPage(t, operator, hasUsers);
      for (const command of ['upgrade.md', 'separate-processes.md'].flatMap(blocksOf).flat()) {
        if (command.startsWith('systemctl restart')) {
          await lab.kill('old', 'SIGTERM');
          lab.start('old');
        }
        // test/long/install runs npm.
        else if (!command.startsWith('npm ')) await operator.run(command);
      }
      t.equal(await operator.keysAt('old'), 'config/a,config/b');
    },
  );
}
