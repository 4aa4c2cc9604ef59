import { execFile } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import t, { type Test } from 'tap';
import type { KeychainClient } from '../../src/client/client.js';
import { until } from '../../tools/lab/base/until.js';
import { type Lab, main } from '../../tools/lab/processes/cluster.js';
import { clientFor, enableUsers, planLab } from '../support/labs.js';
import { findProgram } from '../support/programs.js';

/* The commands of the pages on backup and upgrade, with ports and directories of this machine in place of other machines. */

/** The commands of each `sh` block of a page. */
function blocksOf(page: string): readonly (readonly string[])[] {
  const text = readFileSync(new URL(`../../../docs/${page}`, import.meta.url), 'utf8');
  return [...text.matchAll(/^```sh\n([\s\S]*?)^```/gm)].map(([, block = '']) =>
    block.replaceAll('\\\n', '').trim().split('\n'),
  );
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
    if (findProgram('openssl') === undefined) {
      const hex = `-p "crypto.randomBytes($3).toString('hex')"`;
      writeFileSync(join(lab.dir, 'openssl'), script(hex), { mode: 0o755 });
    }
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
    const [, variable, file = ''] = /export (\w+)=(\S+)/.exec(script) ?? [];
    if (variable !== undefined) this.#env[variable] = join(lab.dir, file);
    const flags = /^keychaindb server … (.*) &$/.exec(script)?.[1]?.split(' ');
    if (flags !== undefined) {
      for (const server of lab.processes) Object.assign(server, { flags, env: this.#env });
      return lab.launch('old').then(() => '');
    }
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

async function followBackupPage(t: Test, operator: Operator, hasUsers: boolean): Promise<void> {
  const [five = [], files = [], [dump, forward] = [], move = [], ...unknown] =
    blocksOf('backup.md');
  const [makeKey, server, status, undo, restore] = five;
  t.strictSame([five.length, unknown], [5, []]);
  await operator.run(makeKey);
  await operator.run(server);
  if (hasUsers) await operator.enableUsers();
  const old = operator.client('old');
  await old.put('config/a', 'saved');
  for (const command of files) await operator.run(command);
  const time = new Date().toISOString();
  const deletedAt = await until('the clock has moved', async () =>
    new Date().toISOString() > time ? (await old.delete('config/a')).revision : false,
  );
  const preview = await operator.run(undo?.replace('10m', time));
  await operator.run(`keychaindb undo ${/ undo (--.*)/.exec(preview)?.[1]}`);
  t.equal(await operator.keysAt('old'), 'config/a');
  await until('the archive has the undo', async () =>
    (await operator.run(status)).includes(`Z  ${deletedAt + 1} `),
  );
  await operator.run(restore);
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
    `the pages on backup and upgrade work ${hasUsers ? 'with' : 'without'} users`,
    async (t) => {
      const lab = await planLab(t, { ids: ['old'], flags: ['--detection-ms', '5000'] });
      const restored = await lab.addServer('s1');
      restored.group = [`--cluster=s1=${restored.peer}`];
      const operator = new Operator(t, lab);
      await followBackupPage(t, operator, hasUsers);
      for (const command of blocksOf('upgrade.md').flat()) {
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
