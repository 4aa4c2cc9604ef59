import { once } from 'node:events';
import { copyFileSync, mkdirSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { until } from '../base/until.js';
import type { Pod, Texts } from './objects.js';
import type { PodPlace } from './running-pod.js';

/* A pod's network has no route to the API server. So a relay listens on the pod's loopback, and reaches it through a Unix socket. */

const relayPort = 6443;
export const apiVariables: Texts = {
  KUBERNETES_SERVICE_HOST: '127.0.0.1',
  KUBERNETES_SERVICE_PORT: `${relayPort}`,
};
const relayScript = `
  net.createServer((pod) => stream.pipeline(pod, net.connect('/relay/api'), pod, () => {}))
    .listen(${relayPort}, '127.0.0.1', () => console.log('the relay listens'))`;

/** If the pod mounts its service account, fills that volume and starts the relay. */
export async function giveApiAccess(
  { metadata: { namespace, uid }, spec }: Pod,
  { plane, containers, host }: PodPlace,
  dir: string,
): Promise<void> {
  const volume = spec.volumes?.find(({ projected }) => projected !== undefined);
  if (volume === undefined) return;
  const { status } = await plane.call<{ status: { token: string } }>(
    `/api/v1/namespaces/${namespace}/serviceaccounts/${spec.serviceAccountName}/token`,
    'POST',
    { spec: {} },
  );
  const [account, relay] = [join(dir, uid, volume.name), join(dir, `relay-${host}`)];
  writeFileSync(join(account, 'token'), status.token);
  writeFileSync(join(account, 'namespace'), namespace);
  copyFileSync(plane.endpoint.caFile, join(account, 'ca.crt'));
  mkdirSync(relay);
  const server = createServer((pod) =>
    pipeline(pod, connect(plane.endpoint.port, '127.0.0.1'), pod, () => undefined),
  );
  await once(server.unref().listen(join(relay, 'api')), 'listening');
  containers.serve(host, { words: ['node', '-e', relayScript], volumes: { '/relay': relay } });
  await until('the relay', async () => containers.logOf(host).includes('the relay listens'));
}
