/* Builds the image, and runs the three pods that the chart renders as real containers. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { parseAllDocuments } from 'yaml';
import { until } from '../../tools/lab/base/until.js';
import { buildImage, type Image, runtimeSpec } from '../../tools/lab/kubelet/image.js';
import { PodInputs } from '../../tools/lab/kubelet/pod-inputs.js';
import { makeCerts } from '../../tools/lab/processes/command-lines.js';
import { Containers, whyNoContainers } from '../../tools/lab/processes/containers.js';
import { packaging } from '../../tools/release/chart-files.js';
import { runProgram } from '../support/commands.js';
import { needs } from '../support/programs.js';

const skip =
  needs('buildah', 'runc').skip ||
  (process.getuid?.() !== 0 && 'needs root') ||
  (whyNoContainers() ?? false);
const manifest = readFileSync(join(packaging, 'kubernetes/keychaindb.yaml'), 'utf8');
const objects = parseAllDocuments(manifest, { version: '1.1' }).map((document) => document.toJS());
const objectOf = (kind: string) => objects.find((object) => object.kind === kind);
const { spec } = objectOf('StatefulSet').spec.template;
const memoryBytes = Number(spec.containers[0].resources.limits.memory.replace('Gi', '')) * 2 ** 30;
const pods = [0, 1, 2];

const dir = mkdtempSync(join(tmpdir(), 'keychaindb-image-'));
t.teardown(() => rmSync(dir, { recursive: true }));
const state = `--root=${dir}/runc`;
/** It also names a cgroup, so it is unique on this machine. */
const idOf = (pod: number): string => `keychaindb-${process.pid}-${pod}`;
const runc = (...words: readonly string[]) => runProgram(['runc', state, ...words]);
const ask = (pod: number, line: string) =>
  runc('exec', idOf(pod), 'keychaindb', ...line.split(' '), '--timeout=60s');

/** The last pod gets a user that the image does not know, as on OpenShift. */
function writeBundle(pod: number, image: Image, network: string): void {
  const named = (name: string, uid = name) => ({ metadata: { name, namespace: 'default', uid } });
  const certs = readdirSync(join(dir, 'certs')).map((file) => [
    file,
    readFileSync(join(dir, 'certs', file), 'base64'),
  ]);
  const volumes = [...spec.volumes, { name: 'data', emptyDir: {} }];
  const inputs = new PodInputs(
    { ...named(`keychaindb-${pod}`, idOf(pod)), spec: { ...spec, volumes }, status: {} },
    dir,
  );
  const command = inputs.command({
    secrets: [{ ...named('keychaindb-certs'), data: Object.fromEntries(certs) }],
    configMaps: [{ ...objectOf('ConfigMap'), ...named('keychaindb') }],
    claims: [],
  });
  const { runAsUser, runAsGroup, fsGroup } = spec.securityContext;
  const bundle = join(dir, idOf(pod));
  mkdirSync(join(bundle, 'data/lost+found'));
  execFileSync('sh', ['-ec', `chgrp -R ${fsGroup} .; find . -type d -exec chmod 2775 {} +`], {
    cwd: bundle,
  });
  const [uid, gid] = pod === 2 ? [1_000_650_000, 0] : [runAsUser, runAsGroup];
  const readOnly = { ...command.readOnly, '/etc/hosts': join(dir, 'hosts') };
  const user = { uid, gid, additionalGids: [fsGroup] };
  const config = runtimeSpec(image, { ...command, readOnly }, { user, memoryBytes, network });
  writeFileSync(join(bundle, 'config.json'), JSON.stringify(config));
}

async function start(pod: number): Promise<{ readonly exit: Promise<unknown> }> {
  const child = spawn('runc', [state, 'run', '--bundle', join(dir, idOf(pod)), idOf(pod)]);
  for (const output of [child.stdout, child.stderr]) output.pipe(process.stderr);
  const exit = once(child, 'exit').then(([code]) => code);
  await until('the container runs', async () =>
    /"running"/.test((await runc('state', idOf(pod))).stdout),
  );
  return { exit };
}

t.test('three containers of the image', { skip }, async (t) => {
  const image = buildImage(dir);
  t.equal(image.config.User, '1000:1000');
  const hosts = await Containers.start(
    dir,
    pods.map((pod) => `keychaindb-${pod}.keychaindb-servers`),
  );
  t.teardown(async () => {
    for (const pod of pods) await runc('delete', '--force', idOf(pod));
    await hosts.stop();
  });
  await makeCerts(
    pods.map((pod) => `server/keychaindb-${pod}`),
    { dir: join(dir, 'certs'), days: 1 },
  );
  for (const pod of pods) writeBundle(pod, image, hosts.networkOf(pod + 1));
  const running = [];
  for (const pod of pods) running.push(await start(pod));
  t.match(await ask(0, 'wait'), { code: 0 });
  t.match(await ask(0, 'put greeting hello'), { code: 0 });
  const inside = (script: string) => runc('exec', idOf(0), 'sh', '-ec', script);
  if (existsSync('/proc/net/if_inet6')) {
    t.match(await ask(0, 'get greeting --endpoints=[::1]:7400'), { stdout: 'hello' }, 'IPv6');
    // The kubelet has no certificate, and checks none.
    const url = `https://[::1]:7400${spec.containers[0].startupProbe.httpGet.path}`;
    const probe = `require('https').get('${url}', { rejectUnauthorized: false, agent: false }, (answer) => console.log(answer.resume().statusCode))`;
    t.match(await inside(`node -e "${probe}"`), { stdout: /^200$/m }, 'a probe over IPv6');
  }

  t.match(await inside('readlink /proc/1/exe'), { stdout: '/opt/keychaindb/runtime/node' });
  t.match(await inside('node -p "[process.getuid(), process.constrainedMemory()].join()"'), {
    stdout: `1000,${memoryBytes}`,
  });
  t.match(await inside('touch /tmp/file; touch /etc/file'), { stderr: /etc.file.*Read-only/ });

  for (const [pod, signal, code] of [
    [1, 'TERM', 0],
    [2, 'KILL', 137],
  ] as const) {
    await runc('kill', idOf(pod), signal);
    t.equal(await running[pod]?.exit, code, `SIG${signal}`);
    await start(pod);
    t.match(await ask(pod, 'wait'), { code: 0 });
    t.match(await ask(pod, 'get greeting --local'), { code: 0, stdout: 'hello' });
  }
});
