import { execFile } from 'node:child_process';
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { connect } from '../../src/client/client.js';
import { freePorts } from '../../src/net/socket/free-ports.js';
import { Lab, main } from '../../tools/lab/processes/cluster.js';

/* The commands of the pages on backup and upgrade, with ports and directories of this machine in place of other machines. */

const lab = await Lab.start({ servers: 1, args: ['--detection-ms', '5000'] });
const dir = mkdtempSync(join(tmpdir(), 'keychaindb-guide-'));
const started: number[] = [];
t.teardown(async () => {
  for (const pid of started) process.kill(pid, 'SIGKILL');
  await lab.stop();
  rmSync(dir, { recursive: true, force: true, maxRetries: 5 });
});
mkdirSync(join(dir, 'backup'));
writeFileSync(join(dir, 'keychaindb'), `#!/bin/sh\nexec "${process.execPath}" "${main}" "$@"\n`);
chmodSync(join(dir, 'keychaindb'), 0o755);

const ports = [...(await freePorts(7))];
const addresses = new Map([['10.0.0.1:7400', lab.named('server-1').grpc]]);

function addressOf(written: string): string {
  if (!addresses.has(written)) addresses.set(written, `127.0.0.1:${ports.pop()}`);
  return addresses.get(written) ?? '';
}

/** The commands of each `sh` block of a page. */
function blocksOf(page: string): readonly (readonly string[])[] {
  const text = readFileSync(new URL(`../../../docs/${page}`, import.meta.url), 'utf8');
  return [...text.matchAll(/^```sh\n([\s\S]*?)^```/gm)].map(([, block = '']) =>
    block.replaceAll('\\\n', '').trim().split('\n'),
  );
}

async function run(t: Test, commands: readonly string[] = []): Promise<void> {
  for (const command of commands) {
    const script = command
      .replaceAll(/10\.0\.\d\.\d:\d+/g, addressOf)
      .replaceAll('/var/lib/old', lab.named('server-1').dataDir)
      .replaceAll(/ \/(backup|var\/lib\/keychaindb)\//g, ' $1/')
      .replace(/ &$/, ' >> servers.log 2>&1 & echo $!');
    const env = { ...process.env, PATH: `${dir}:${process.env['PATH']}` };
    const { error, output } = await new Promise<{ error: unknown; output: string }>((resolve) => {
      execFile('sh', ['-c', script], { cwd: dir, env }, (error, output) =>
        resolve({ error, output }),
      );
    });
    t.equal(error, null, command);
    if (command.endsWith('&')) started.push(Number(output));
  }
}

t.test('the page on backups leads to a cluster with the saved data', async (t) => {
  const [save, first, others, pointInTime = [], move, ...unknown] = blocksOf('backup.md');
  t.strictSame(unknown, []);
  const old = lab.client({ timeoutMs: 30_000 });
  await old.put('config/a', 'saved');
  await run(t, save);
  await run(t, first);
  await run(t, others);
  const restored = connect({ endpoints: [addressOf('10.0.1.1:7400')], timeoutMs: 30_000 });
  t.teardown(() => restored.close());
  const keys = async () => (await restored.range()).entries.map(({ key }) => `${Buffer.from(key)}`);
  t.strictSame(await keys(), ['config/a']);
  const { revision } = await old.put('config/b', 'later');
  await old.delete('config/a');
  await run(t, move);
  t.strictSame(await keys(), ['config/a', 'config/b']);
  await run(
    t,
    pointInTime.map((command) => command.replace('5011', `${revision}`)),
  );
});

t.test('the page on upgrades leads to a healthy cluster', async (t) => {
  for (const command of blocksOf('upgrade.md').flat()) {
    if (command.startsWith('systemctl restart')) {
      lab.signal('server-1', 'SIGTERM');
      await lab.gone('server-1');
      lab.start('server-1');
    }
    // test/long/install runs npm.
    else if (!command.startsWith('npm ')) await run(t, [command]);
  }
  t.ok(await lab.client().get('config/b'));
});
