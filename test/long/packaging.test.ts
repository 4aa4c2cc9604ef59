import { execFileSync } from 'node:child_process';
import {
  chmodSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t, { type Test } from 'tap';
import { parse } from 'yaml';
import { until } from '../../tools/lab/base/until.js';
import { main } from '../../tools/lab/processes/cluster.js';
import { type Command, Containers, whyNoContainers } from '../../tools/lab/processes/containers.js';

/* Starts the servers of Compose and systemd, with their own commands, names, ports and paths. */

const skip = whyNoContainers() ?? false;
const read = (file: string): string =>
  readFileSync(fileURLToPath(new URL(`../../../packaging/${file}`, import.meta.url)), 'utf8');
const hosts = [1, 2, 3];
// npm makes this file executable; the build does not.
chmodSync(main, 0o755);

function folder(dir: string, name: string): string {
  mkdirSync(join(dir, name), { recursive: true });
  return join(dir, name);
}

async function network(t: Test, names: readonly string[]) {
  const dir = mkdtempSync(join(tmpdir(), 'keychaindb-packaging-'));
  const containers = await Containers.start(dir, names);
  // Running servers would write into the directory while it is removed.
  t.teardown(() => containers.stop().then(() => rmSync(dir, { recursive: true, maxRetries: 5 })));
  return { dir, containers };
}

interface Checks {
  /** The host names or addresses at which clients reach the servers. */
  readonly names: readonly string[];
  probe(host: number): Command;
  readonly certs: string;
}

/** Each server passes its probe, and a write at the first server is read at the last one. */
async function formCluster(t: Test, containers: Containers, { names, probe, certs }: Checks) {
  for (const host of hosts) {
    const passes = async () => (await containers.run(host, probe(host))).code === 0;
    await until(`the probe of server ${host}`, passes).catch((error: Error) => {
      throw new Error(`${error.message}\n${containers.logOf(host)}`);
    });
  }
  const tls = ['--cacert=/certs/ca.crt', '--cert=/certs/admin.crt', '--key=/certs/admin.key'];
  const ask = (host: number, ...words: string[]) =>
    containers.run(host, {
      words: ['keychaindb', ...words, ...tls],
      env: { KEYCHAINDB_ENDPOINTS: `${names[host - 1]}:7400` },
      readOnly: { '/certs': certs },
    });
  t.match(await ask(1, 'wait', '--for', 'healthy', '--timeout', '60s'), { code: 0 });
  t.match(await ask(1, 'put', 'greeting', 'hello'), { code: 0 });
  t.same(await ask(3, 'get', 'greeting'), { code: 0, output: 'hello' });
}

/** The probe shows no certificate, and does not check the server's certificate. */
function probeOf(url: string): Command {
  const script = `fetch('${url}').then(({ ok }) => process.exit(ok ? 0 : 1))`;
  return { words: ['node', '-e', script], env: { NODE_TLS_REJECT_UNAUTHORIZED: '0' } };
}

interface Service {
  readonly command: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
  readonly volumes: readonly string[];
  readonly healthcheck: { readonly test: readonly string[] };
}

function commandOf({ command, environment: env, volumes }: Service, dir: string): Command {
  const mounts = (wanted: string | undefined): Record<string, string> =>
    Object.fromEntries(
      volumes
        .map((text) => text.split(':'))
        .flatMap(([name = '', place, mode]) =>
          mode === wanted ? [[place, folder(dir, name)]] : [],
        ),
    );
  return {
    words: ['keychaindb', ...command],
    env,
    volumes: mounts(undefined),
    readOnly: mounts('ro'),
  };
}

t.test('the services of Compose form one cluster with TLS', { skip }, async (t) => {
  const { certs, ...servers } = parse(read('docker/compose.yaml'), { merge: true }).services;
  const names = Object.keys(servers);
  const { dir, containers } = await network(t, names);
  t.match(await containers.run(1, commandOf(certs, dir)), { code: 0 });
  for (const host of hosts) containers.serve(host, commandOf(servers[`s${host}`], dir));
  const probe = (host: number): Command => {
    const service: Service = servers[`s${host}`];
    return { ...commandOf(service, dir), words: service.healthcheck.test.slice(1) };
  };
  await formCluster(t, containers, { names, probe, certs: join(dir, 'certs') });
});

t.test(
  'SIGTERM ends the first process of a container before its server runs',
  { skip },
  async (t) => {
    const { dir, containers } = await network(t, ['s1']);
    const hook = `export async function load(url, context, next) {
    if (!url.endsWith('/load.js')) return next(url, context);
    const source = 'console.log("loading"); await new Promise((end) => setTimeout(end, 60000))';
    return { format: 'module', source, shortCircuit: true };
  }`;
    writeFileSync(join(dir, 'slow-disk.mjs'), hook);
    const container = containers.serve(1, {
      words: ['keychaindb', 'server'],
      env: { NODE_OPTIONS: '--max-old-space-size=512 --no-warnings --loader=/work/slow-disk.mjs' },
      readOnly: { '/work': dir },
    });
    await until('the modules load', () => containers.logOf(1).includes('loading'));
    await container.signal('SIGTERM');
    t.equal(await container.exitCode, 143);
  },
);

/** Runs a script as root in a copy of a folder, on a machine with an /etc of its own. Returns that /etc. */
function administer(machine: string, source: string, script: string): string {
  const [etc, work] = [folder(machine, 'etc'), folder(machine, 'work')];
  cpSync(source, work, { recursive: true });
  folder(etc, 'systemd/system');
  for (const file of ['passwd', 'group']) writeFileSync(join(etc, file), '');
  const mounts = [
    '--ro-bind',
    '/',
    '/',
    '--bind',
    etc,
    '/etc',
    '--bind',
    work,
    work,
    '--dev',
    '/dev',
    '--tmpfs',
    '/run',
  ];
  execFileSync('bwrap', ['--unshare-net', ...mounts, '--chdir', work, 'sh', '-ec', script]);
  return etc;
}

const asRoot = { skip: skip || (process.getuid?.() !== 0 && 'needs root') };

t.test('the steps for systemd form one cluster with TLS', asRoot, async (t) => {
  const unit = read('systemd/keychaindb.service');
  const setting = (name: string) => new RegExp(`^${name}=(.*)$`, 'm').exec(unit)?.[1] ?? '';
  const [certify = '', ...steps] = unit.match(/(?<=^# {3})(?!systemctl).*/gm) ?? [];
  const { dir, containers } = await network(t, ['s1', 's2', 's3']);
  const own = folder(dir, 'systemd');
  for (const file of ['keychaindb.service', 'server.json'])
    writeFileSync(join(own, file), read(`systemd/${file}`));
  await containers.run(1, { words: certify.split(' '), volumes: { '/work': own }, cwd: '/work' });
  const user = setting('User');
  const rights = [
    `setpriv --reuid ${user} --regid ${user} --init-groups cat /etc/keychaindb/*`,
    'setpriv --reuid 65534 --regid 65534 --clear-groups test ! -r /etc/keychaindb/$ID.key',
  ];
  for (const host of hosts) {
    const machine = folder(dir, `s${host}`);
    const etc = administer(
      machine,
      own,
      [...steps, ...rights].join('\n').replace('ID=s1', `ID=s${host}`),
    );
    containers.serve(host, {
      words: setting('ExecStart').split(' '),
      volumes: { [`/var/lib/${setting('StateDirectory')}`]: folder(machine, 'state') },
      readOnly: { '/etc/keychaindb': join(etc, 'keychaindb') },
    });
  }
  const names = hosts.map((host) => `10.0.0.${host}`);
  const probe = (host: number) => probeOf(`https://10.0.0.${host}:7400/readyz?node`);
  await formCluster(t, containers, { names, probe, certs: join(own, 'certs') });
});
