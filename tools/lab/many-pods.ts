/*
 * A large Kubernetes cluster on three members of etcd, and then on three servers, both with TLS:
 * node dist/tools/lab/many-pods.js [--pods 50000] [--secrets 700] [--only etcd|keychaindb]
 * Fills the store with pods of 7 KB and Secrets of 100 KB, starts kube-apiserver, lists each kind, and restarts the members in turn
 * while clients write. It prints the times of both. Exit code 1 if a write fails on KeychainDB, or a server exceeds the memory limit of our manifest.
 * Needs etcd and kube-apiserver on the PATH, Linux, and about 8 GB of memory.
 */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { finished } from 'node:stream/promises';
import { parseArgs } from 'node:util';
import { noBytes } from '../../src/base/bytes.js';
import { systemClock } from '../../src/base/clock.js';
import { EtcdConnection } from '../../src/copy/import/etcd-connection.js';
import {
  KVService,
  PutRequest,
  RangeRequest,
  type RequestOp,
} from '../../src/gen/etcdserverpb/kv.js';
import { Lab, type ServersOptions } from './processes/cluster.js';
import { filesOf, type Product, type TlsFiles } from './processes/command-lines.js';
import { residentMb } from './processes/usage.js';
import { ControlPlane } from './programs/control-plane.js';
import { restartInTurn, urlsOf } from './programs/secure-servers.js';

const { values: flags } = parseArgs({
  options: {
    pods: { type: 'string', default: '50000' },
    secrets: { type: 'string', default: '700' },
    only: { type: 'string' },
  },
});
const manifest = new URL('../../../packaging/kubernetes/keychaindb.yaml', import.meta.url);
const limitMiB =
  1_024 * Number(/limits:\s+memory: (\d+)Gi/.exec(readFileSync(manifest, 'utf8'))?.[1]);
const readyMs = 600_000;

function connectTo(url: string, { ca, cert, key }: TlsFiles): EtcdConnection {
  const tls = { ca: readFileSync(ca), certificate: readFileSync(cert), key: readFileSync(key) };
  // grpc-js sends the host as the TLS server name, which must not be an IP address.
  const address = `localhost:${new URL(url).port}`;
  return new EtcdConnection({ addresses: [address], tls, clock: systemClock, say: console.error });
}

async function read(url: string, tls: TlsFiles, key: string): Promise<Uint8Array | undefined> {
  const store = connectTo(url, tls);
  const request = { ...RangeRequest.decode(noBytes), key: Buffer.from(key) };
  const { kvs } = await store.call(KVService.range, request).finally(() => store.close());
  return kvs[0]?.value;
}

const nameOf = (n: number): string => `copy-${String(n).padStart(7, '0')}`;

/** Copies the stored object with the number 0. All names have one length, so its encoding stays valid. */
async function multiply(url: string, tls: TlsFiles, kind: string, count: number): Promise<void> {
  const prefix = `/registry/${kind}/default/`;
  const first = Buffer.from((await read(url, tls, prefix + nameOf(0))) ?? noBytes);
  const store = connectTo(url, tls);
  let next = 1;
  const putOf = (name: string): RequestOp => {
    const value = Buffer.from(first);
    value.write(name, first.indexOf(nameOf(0)));
    const put = { ...PutRequest.decode(noBytes), key: Buffer.from(prefix + name), value };
    return { request: { $case: 'requestPut', value: put } };
  };
  const copy = async (): Promise<void> => {
    while (next < count) {
      const length = Math.min(count - next, Math.ceil(500_000 / first.length), 128);
      const success = Array.from({ length }, (_, i) => putOf(nameOf(next + i)));
      next += length;
      await store.call(KVService.txn, { compare: [], success, failure: [] });
    }
  };
  await Promise.all(Array.from({ length: 4 }, copy)).finally(() => store.close());
}

async function createFirsts(plane: ControlPlane): Promise<void> {
  const create = (kind: string, body: object) =>
    plane.call(`/api/v1/namespaces/default/${kind}`, 'POST', body);
  // Hex digits compress to a half, about as the objects of a real cluster do.
  const text = (bytes: number): string => randomBytes(bytes / 2).toString('hex');
  const name = nameOf(0);
  await plane.until('the namespace', () =>
    create('serviceaccounts', { metadata: { name: 'default' } }).then(() => true),
  );
  const spec = { containers: [{ name: 'app', image: 'none' }] };
  await create('pods', { metadata: { name, annotations: { text: text(5_600) } }, spec });
  await create('secrets', { metadata: { name }, stringData: { text: text(100_000) } });
}

async function measure(name: Product, options: ServersOptions = {}): Promise<boolean> {
  const store = await Lab.found({ ...options, product: name, isSecure: true });
  const peakMiB = (): number => Math.round(residentMb(store, 'VmHWM'));
  const timed = async (what: string, work: () => Promise<unknown>): Promise<void> => {
    const from = performance.now();
    await work();
    const seconds = ((performance.now() - from) / 1_000).toFixed(1);
    console.log(`${name}: ${what} in ${seconds} s; peak memory ${peakMiB()} MiB`);
  };
  const urls = urlsOf(store);
  const tls = filesOf(store, 'app');
  const counts = { pods: Number(flags.pods), secrets: Number(flags.secrets) };
  const plane = await ControlPlane.create({ dir: join(store.dir, 'kubernetes'), urls, tls });
  try {
    await plane.startApiServer();
    await createFirsts(plane);
    await plane.stop();
    await timed('filled', async () => {
      for (const [kind, count] of Object.entries(counts))
        await multiply(urls[0] ?? '', tls, kind, count);
    });
    await timed('the API server is ready and lists each kind', async () => {
      await timed('the API server is ready', () => plane.startApiServer(readyMs));
      for (const path of await plane.kinds()) {
        // The API server answers the first query only from its cache, which it fills with all objects of the kind.
        for (const query of ['resourceVersion=0&fieldSelector=metadata.name=none', 'limit=500']) {
          const listed = async () => finished((await plane.open(`${path}?${query}`)).resume());
          await plane.until(path, () => listed().then(() => true), readyMs);
        }
      }
    });
    for (const [kind, count] of Object.entries(counts)) {
      assert.equal(await plane.count(`/api/v1/${kind}`), count, kind);
    }
    const peakBefore = peakMiB();
    const { acknowledged, failures } = await plane.writeDuring('load', () =>
      timed('restarted in turn', () => restartInTurn(store)),
    );
    console.log(
      `${name}: ${failures.length} of ${acknowledged.length + failures.length} writes failed`,
      ...new Set(failures),
    );
    return failures.length === 0 && Math.max(peakBefore, peakMiB()) < limitMiB;
  } finally {
    await plane.stop();
    await store.stop();
  }
}

// As in our image, and with the cache that a server chooses under the manifest's limit.
const asInPod = {
  env: { MALLOC_ARENA_MAX: '2' },
  flags: [`--object-cache-bytes=${limitMiB / 4}MiB`],
};
if (flags.only !== 'keychaindb') await measure('etcd');
if (flags.only !== 'etcd' && !(await measure('keychaindb', asInPod))) process.exitCode = 1;
