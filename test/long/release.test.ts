/* Makes a release, and uses its files on a PATH without Node. RELEASE_DIR names a release to test instead. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import t, { type Test } from 'tap';
import { version } from '../../src/base/version.js';
import { freeAddresses } from '../../src/net/socket/free-ports.js';
import { archived, loseAll, useArchiveKey } from '../../tools/lab/archive/servers.js';
import { until } from '../../tools/lab/base/until.js';
import { Lab, type ServersOptions } from '../../tools/lab/processes/cluster.js';
import { startS3Server } from '../../tools/lab/programs/s3-server.js';
import { runProgram } from '../support/commands.js';
import { planLab } from '../support/labs.js';
import { needs, programPath } from '../support/programs.js';
import { root } from '../support/release-builds.js';

const dir = mkdtempSync(join(tmpdir(), 'keychaindb-release-'));
t.teardown(() => rmSync(dir, { recursive: true }));
const name = `keychaindb-${version()}-linux`;
const home = join(dir, `${name}-x64`);
const env = { PATH: join(dir, 'bin') };

function shell(script: string): string {
  return execFileSync('sh', ['-ec', script], {
    cwd: dir,
    encoding: 'utf8',
    stdio: 'pipe',
    maxBuffer: 2 ** 24,
  });
}

async function planServers(t: Test, options: ServersOptions): Promise<Lab> {
  const lab = await planLab(t, { ...options, env });
  for (const server of lab.processes) server.argv = ['keychaindb', ...server.argv.slice(2)];
  return lab;
}

async function hasAllFiles(t: Test): Promise<void> {
  t.equal(shell('cd out; sha256sum --check SHA256SUMS').match(/: OK$/gm)?.length, 7);
  t.match(shell('helm show chart out/keychaindb-chart-*'), `appVersion: ${version()}`);
  const notices = readFileSync(join(home, 'NOTICES.md'), 'utf8');
  for (const part of ['Node.js', 'RocksDB', 'Snappy', 'pino', 'rxjs', 'preact', 'IBM Plex'])
    t.ok(notices.includes(`\n## ${part}`), part);
  const packed = shell(`tar -tzf out/${name}-x64.tar.gz --wildcards '*.node'`);
  for (const binding of ['crc32', 'node-unix-socket'])
    t.match(packed, `${binding}.linux-x64-gnu.node`);
  const binaries = shell(
    `tar -xvzf out/${name}-arm64.tar.gz --wildcards '*.node' '*/runtime/node'`,
  );
  const machines = binaries
    .trim()
    .split('\n')
    .map((file) => readFileSync(join(dir, file)).readUInt16LE(18));
  t.same(machines, [183, 183, 183, 183], 'Node and the three bindings are for AArch64');
  t.throws(() => shell(`node ${root}/dist/tools/release/release.js --out out`), /is not empty/);
}

/** test/integration/readme compares what the commands print. */
async function runsTutorial(t: Test): Promise<void> {
  const [execPath, from] = [join(home, 'runtime/node'), join(home, 'dist/src/cmd/main.js')];
  const dataDir = join(home, 'keychaindb-data');
  const lab = await Lab.start({ servers: 3, hasArchive: true, execPath, from, dataDir, env });
  t.teardown(() => lab.stop());
  const { grpc } = lab.named('server-1');
  const [restored = '', peer = ''] = await freeAddresses(2);
  const page = readFileSync(join(home, 'docs/tutorial.md'), 'utf8')
    .replaceAll('127.0.0.1:7400', grpc)
    .replaceAll('127.0.0.1:7500', restored)
    .replaceAll('127.0.0.1:7200', peer);
  writeFileSync(join(home, 'example.mjs'), /^```js\n([\s\S]*?)^```/m.exec(page)?.[1] ?? '');
  const commands = page.match(/(?<=^\$ ).*|^\.\/keychaindb server .*/gm) ?? [];
  t.ok(commands.length > 10);
  const options = {
    cwd: home,
    env: { ...env, KEYCHAINDB_ENDPOINTS: grpc, KEYCHAINDB_TIMEOUT: '60s' },
  };
  for (const command of commands) {
    if (command.startsWith('./keychaindb server ')) {
      const server = spawn('sh', ['-c', `exec ${command}`], { cwd: home, env, stdio: 'ignore' });
      t.teardown(() => server.kill('SIGKILL') && once(server, 'exit'));
      await until('the restored server', async () => (await fetch(`http://${restored}/readyz`)).ok);
      continue;
    }
    const { code, stderr } = await runProgram(
      ['sh', '-ec', command.replace(/^node /, 'runtime/node ')],
      options,
    );
    t.equal(code, 0, command, { stderr });
  }
  t.match(await (await lab.fetch('server-1', '/')).text(), /<script/, 'the console');
}

async function runsCluster(t: Test): Promise<void> {
  useArchiveKey(dir);
  const s3 = await startS3Server(programPath('weed'));
  t.teardown(() => s3.stop());
  const url = 's3://bucket/release';
  const lab = await planServers(t, { isSecure: true, flags: ['--archive', url] });
  lab.named('s1').flags = ['--workers=2'];
  await lab.launch();
  t.ok(readFileSync(`/proc/${lab.named('s1').pid}/environ`).includes('MALLOC_ARENA_MAX=2'));
  const client = lab.client({ endpoints: [lab.named('s1').grpc], timeoutMs: 60_000 });
  await archived(lab, (await client.put('greeting', 'hello')).revision);
  await loseAll(lab);
  const flags = ['--data-dir', join(dir, 'restored'), '--id=s1', '--peer-listen', lab.peer('s1')];
  const { stdout, stderr } = await runProgram(['keychaindb', 'archive', 'restore', url, ...flags], {
    env,
  });
  t.match(stdout + stderr, /1 keys? as of revision/);
  t.notMatch(stdout + stderr, home, 'advice names the command as it is on the PATH');
}

async function opensOlderData(t: Test): Promise<void> {
  const lab = await planServers(t, { ids: ['server-1'] });
  const { dataDir, grpc } = lab.named('server-1');
  cpSync(join(root, 'test/fixtures/0.4.0/server-1'), dataDir, { recursive: true });
  await lab.launch();
  const flags = ['--endpoints', grpc, '--user=app', '--password-file=-', '--timeout=60s'];
  t.match(await runProgram(['keychaindb', 'get', 'key/19', ...flags], { env, input: 'secret' }), {
    code: 0,
    stdout: 'value 59',
  });
}

async function installsDeb(t: Test): Promise<void> {
  const dpkg = `dpkg --root=${dir}/system --log=/dev/null --force-depends,script-chrootless,unsafe-io`;
  const [config, data] = ['system/etc/keychaindb/server.json', 'system/var/lib/keychaindb'];
  shell(`mkdir -p system/var/lib/dpkg; ${dpkg} --install out/*_amd64.deb`);
  t.match(shell('cat system/etc/passwd'), /^keychaindb:/m);
  t.match(shell('cat system/usr/lib/systemd/system/*'), 'ExecStart=/usr/bin/keychaindb server');
  t.match(
    shell("bash -c '. system/usr/share/bash-completion/completions/*; complete'"),
    'keychaindb',
  );
  t.equal(shell('find system/usr ! -perm -o=r'), '', 'the user of the service can read every file');

  const lab = await planLab(t, { count: 1, env });
  const server = lab.named('s1');
  shell(
    `sed -i 's/127.0.0.1:7400/${server.grpc}/; s/127.0.0.1:7100/${server.peer}/; s,/var/lib,${dir}/system&,' ${config}`,
  );
  server.argv = [join(dir, 'system/usr/bin/keychaindb'), 'server', '--config', join(dir, config)];
  server.group = [];
  const client = lab.client({ timeoutMs: 60_000 });
  await lab.launch();
  await client.put('greeting', 'hello');
  await lab.kill('s1', 'SIGTERM');

  const edited = shell(`cat ${config}`);
  shell(`dpkg-deb --raw-extract out/*_amd64.deb next; sed -i 's/^Version: .*/&+1/' next/DEBIAN/control
    dpkg-deb -Znone --build next; ${dpkg} --install next.deb`);
  if (!t.equal(shell(`cat ${config}`), edited, 'an upgrade keeps the configuration')) return;
  await lab.launch();
  t.ok(await client.get('greeting'));
  await lab.kill('s1', 'SIGTERM');

  const stored = readdirSync(join(dir, data), { recursive: true });
  shell(`${dpkg} --remove keychaindb`);
  t.notOk(existsSync(join(dir, 'system/usr/lib/keychaindb')));
  t.match(shell(`${dpkg} --purge keychaindb`), 'was kept');
  t.same(readdirSync(join(dir, data), { recursive: true }), stored);
}

/** The scripts run in a mount namespace, with stand-ins for systemd. */
async function obeysPolicy(t: Test): Promise<void> {
  const calls = (policy: number, script: string): string =>
    shell(`unshare --mount sh -ec '
      for place in /run /usr/sbin; do mount -t tmpfs none $place; done
      mkdir -p /run/systemd/system; cd /usr/sbin
      printf "#!/bin/sh\\nexit ${policy}" > policy-rc.d
      printf "#!/bin/sh\\necho called \\$*" | tee systemctl > systemd-sysusers
      chmod +x *; PATH=/usr/sbin:$PATH sh ${root}/packaging/debian/${script}'`);
  t.match(calls(0, 'postinst configure 0.5.0'), 'called try-restart --no-block');
  t.notMatch(calls(101, 'postinst configure 0.5.0'), /called.*start/);
  t.notMatch(calls(0, 'postinst configure'), /called.*start/);
  t.match(calls(0, 'prerm remove'), 'called stop');
  t.notMatch(calls(101, 'prerm remove'), 'called stop');
}

t.test('a release', needs('helm', 'dpkg-deb'), async (t) => {
  const given = process.env['RELEASE_DIR'];
  if (given) symlinkSync(resolve(given), join(dir, 'out'));
  else t.comment(shell(`node ${root}/dist/tools/release/release.js --out out`));
  shell(`tar -xzf out/${name}-x64.tar.gz`);
  mkdirSync(env.PATH);
  symlinkSync(join(home, 'keychaindb'), join(env.PATH, 'keychaindb'));
  const tools = readdirSync('/usr/bin').filter((tool) => !/^(node|np[mx]|keychaindb)/.test(tool));
  for (const tool of tools) symlinkSync(join('/usr/bin', tool), join(env.PATH, tool));
  await t.test('has checksums, licences, and binaries for arm64', hasAllFiles);
  await t.test('runs the tutorial', runsTutorial);
  await t.test('runs a cluster with TLS, workers and an archive in S3', needs('weed'), runsCluster);
  await t.test('opens data of 0.4.0', opensOlderData);
  const skip = needs('systemd-sysusers').skip || (process.getuid?.() !== 0 && 'needs root');
  await t.test(
    'installs, upgrades and is removed as a .deb, and the data stays',
    { skip },
    installsDeb,
  );
  await t.test('obeys policy-rc.d', { skip }, obeysPolicy);
  await t.test('lintian finds no error', needs('lintian'), async (t) => {
    t.notMatch(shell('lintian --allow-root --fail-on none out/*_amd64.deb'), /^E: /m);
  });
});
