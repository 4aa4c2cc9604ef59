import { execFile, execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import t from 'tap';
import type { ServerFlags } from '../../src/cmd/flags/role-flags.js';
import { program } from '../../src/cmd/program.js';
import { main } from '../../tools/lab/processes/cluster.js';

/* Command lines that were written for etcd. */

const place =
  '--name s1 --data-dir d --listen-client-urls=http://127.0.0.1:1 --listen-peer-urls http://127.0.0.1:2';

async function flagsOf(line: string): Promise<ServerFlags | undefined> {
  const root = program();
  let found: ServerFlags | undefined;
  root.commands
    .find((command) => command.name() === 'server')
    ?.configureOutput({ writeErr: () => undefined, outputError: () => undefined })
    .action((flags: ServerFlags) => {
      found = flags;
    });
  await root.parseAsync(['server', ...line.split(' ')], { from: 'user' });
  return found;
}

t.test('flags with the same meaning work', async (t) => {
  t.match(await flagsOf(`${place} --initial-cluster-state new`), {
    id: 's1',
    listen: '127.0.0.1:1',
    peerListen: '127.0.0.1:2',
  });
  for (const [line, expected] of [
    ['--initial-advertise-peer-urls https://s1:2', { advertise: 's1:2', https: ['--advertise'] }],
    ['--listen-client-http-urls http://s1:3', { http: 's1:3' }],
    ['--max-request-bytes 10485760', { maxRequestBytes: 10 << 20 }],
    ['--auto-compaction-retention 2 --auto-compaction-mode periodic', { historyAge: 7_200_000 }],
    ['--auto-compaction-retention=5m', { historyAge: 300_000 }],
    ['--experimental-watch-progress-notify-interval=2s', { watchProgressNotifyInterval: 2_000 }],
    ['--cert-file --name --client-cert-auth=true', { certFile: '--name', clientCertAuth: true }],
  ] as const) {
    t.has(await flagsOf(`${place} ${line}`), expected, line);
  }
  t.equal((await flagsOf(`${place} --auto-compaction-retention 0`))?.historyAge, undefined);
});

t.test('other flags name ours, all in one error', async (t) => {
  for (const [line, message] of [
    ['--initial-cluster-state=existing', /--join/],
    ['--auto-compaction-mode revision --auto-compaction-retention 1000', /--log-entries-max/],
    ['--listen-client-urls http://a:1,http://b:1', /--listen takes one address/],
    ['--experimental-initial-corrupt-check=true', /--compare-interval/],
    ['--snapshot-count 10000 --election-timeout=1000', /--log-bytes-max.*\n.*--election-ms/],
    ['--max-request-bytes 10485761', /--max-request-bytes.*10485760 bytes/s],
    ['--name', /its value is missing/],
    ['--nonsense', /unknown option/],
  ] as const) {
    await t.rejects(flagsOf(`${place} ${line}`), { message }, line);
  }
});

t.test('a server stops at its start if no peer would accept its certificate', async (t) => {
  const dir = t.testdir();
  execFileSync(process.execPath, [main, 'certs', 'server/s2', 'client/etcd', '--dir', dir], {
    stdio: 'ignore',
  });
  const start = (name: string) => {
    const words = [
      ...place.split(' '),
      '--initial-cluster=s1=127.0.0.1:2,s2=127.0.0.1:3',
      `--peer-cert-file=${join(dir, `${name}.crt`)}`,
      `--peer-key-file=${join(dir, `${name}.key`)}`,
      `--peer-trusted-ca-file=${join(dir, 'ca.crt')}`,
    ];
    const options = { cwd: dir, timeout: 30_000 };
    return promisify(execFile)(process.execPath, [main, 'server', ...words], options);
  };
  await t.rejects(start('etcd'), /etcd\.crt: it lacks the URI keychaindb:\/\/server\/s1 .*certs/);
  await t.rejects(start('s2'), /it is for keychaindb:\/\/server\/s2, not/);
});
