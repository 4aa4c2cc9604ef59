import {
  chmodSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t, { type Test } from 'tap';
import { parse, parseAllDocuments } from 'yaml';
import { main } from '../../tools/lab/processes/cluster.js';
import { type Command, Containers, whyNoContainers } from '../../tools/lab/processes/containers.js';
import { until } from '../support/asking.js';

/* Starts the servers of the files in packaging/, with their own commands, names, ports and paths. */

const skip = whyNoContainers() ?? false;
const read = (file: string): string =>
  readFileSync(fileURLToPath(new URL(`../../../packaging/${file}`, import.meta.url)), 'utf8');
const hosts = [1, 2, 3];
// The Dockerfile and npm make this file executable; the build does not.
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

/** Makes certificates, and returns their folder. */
async function certificates(containers: Containers, dir: string, names: readonly string[]) {
  const words = ['keychaindb', 'certs', ...names, 'operator/admin'];
  const { code, output } = await containers.run(1, {
    words,
    volumes: { '/work': dir },
    cwd: '/work',
  });
  if (code !== 0) throw new Error(`the certificates were not made: ${output}`);
  return join(dir, 'certs');
}

interface Checks {
  /** The host names or addresses at which clients reach the servers. */
  readonly names: readonly string[];
  probe(host: number): Command;
  /** Absent: the servers speak without TLS. */
  readonly certs?: string;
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
      words: ['keychaindb', ...words, ...(certs === undefined ? [] : tls)],
      env: { KEYCHAINDB_ENDPOINTS: `${names[host - 1]}:7400` },
      readOnly: certs === undefined ? {} : { '/certs': certs },
    });
  t.match(await ask(1, 'wait', '--for', 'healthy', '--timeout', '60s'), { code: 0 });
  t.match(await ask(1, 'put', 'greeting', 'hello'), { code: 0 });
  t.same(await ask(3, 'get', 'greeting'), { code: 0, output: 'hello' });
}

/** Like a kubelet, the probe shows no certificate, and does not check the server's certificate. */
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

t.test('the services of Compose form one cluster', { skip }, async (t) => {
  const file = parse(read('docker/compose.yaml'), { merge: true });
  const services = Object.entries<Service>(file.services);
  const names = services.map(([name]) => name);
  const { dir, containers } = await network(t, names);
  for (const [i, [, { command, environment: env, volumes }]] of services.entries()) {
    const [volume = '', place = ''] = volumes[0]?.split(':') ?? [];
    const words = ['keychaindb', ...command];
    containers.serve(i + 1, { words, env, volumes: { [place]: folder(dir, volume) } });
  }
  const probe = (host: number) => ({
    words: services[host - 1]?.[1].healthcheck.test.slice(1) ?? [],
  });
  await formCluster(t, containers, { names, probe });
});

t.test('the pods of Kubernetes form one cluster with TLS', { skip }, async (t) => {
  const all = parseAllDocuments(read('kubernetes/keychaindb.yaml')).map((each) => each.toJS());
  const { metadata, spec } = all.find(({ kind }) => kind === 'StatefulSet');
  const [{ args, volumeMounts, readinessProbe, ports }] = spec.template.spec.containers;
  const [{ mountPath: data }, { mountPath: secret, subPathExpr }] = volumeMounts;
  const pods = Array.from({ length: spec.replicas }, (_, i) => `${metadata.name}-${i}`);
  const names = pods.map((pod) => `${pod}.${spec.serviceName}`);
  const { dir, containers } = await network(t, names);
  const servers = pods.map((pod, i) => `server/${pod}=${names[i]}`);
  const certs = await certificates(containers, dir, servers);
  for (const { key, path } of spec.template.spec.volumes[0].secret.items) {
    cpSync(join(certs, key), join(dir, 'secret', path));
  }
  for (const [i, pod] of pods.entries()) {
    const mounted = join(dir, 'secret', subPathExpr.replace('$(NAME)', pod));
    t.same(readdirSync(mounted).sort(), ['ca.crt', `${pod}.crt`, `${pod}.key`]);
    containers.serve(i + 1, {
      words: ['keychaindb', ...args.map((word: string) => word.replace('$(NAME)', pod))],
      volumes: { [data]: folder(dir, pod) },
      readOnly: { [secret]: mounted },
    });
  }
  const probe = (host: number) =>
    probeOf(`https://10.0.0.${host}:${ports[0].containerPort}${readinessProbe.httpGet.path}`);
  await formCluster(t, containers, { names, probe, certs });
});

t.test('the command of the systemd unit forms one cluster with TLS', { skip }, async (t) => {
  const unit = read('systemd/keychaindb.service');
  const setting = (name: string) => new RegExp(`^${name}=(.*)$`, 'm').exec(unit)?.[1] ?? '';
  const { dir, containers } = await network(t, ['s1', 's2', 's3']);
  const servers = hosts.map((host) => `server/s${host}=10.0.0.${host}`);
  const certs = await certificates(containers, dir, servers);
  for (const host of hosts) {
    const config = read('systemd/server.json')
      .replaceAll(/s1(?=[".])/g, `s${host}`)
      .replaceAll('"10.0.0.1:', `"10.0.0.${host}:`);
    const etc = folder(dir, `etc-${host}`);
    cpSync(certs, etc, { recursive: true });
    writeFileSync(join(etc, 'server.json'), config);
    containers.serve(host, {
      words: setting('ExecStart').split(' '),
      volumes: { [`/var/lib/${setting('StateDirectory')}`]: folder(dir, `s${host}`) },
      readOnly: { '/etc/keychaindb': etc },
    });
  }
  const names = hosts.map((host) => `10.0.0.${host}`);
  const probe = (host: number) => probeOf(`https://10.0.0.${host}:7400/readyz?node`);
  await formCluster(t, containers, { names, probe, certs });
});
