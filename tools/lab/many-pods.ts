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
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { finished } from 'node:stream/promises';
import { parseArgs } from 'node:util';
import { noBytes } from '../../src/base/bytes.js';
import { systemClock } from '../../src/base/clock.js';
import {
  KVService,
  PutRequest,
  RangeRequest,
  type RequestOp,
} from '../../src/gen/etcdserverpb/kv.js';
import { EtcdConnection } from '../../src/import/etcd-connection.js';
import { freePorts } from '../../src/net/socket/free-ports.js';
import { filesOf, makeCerts, type TlsFiles } from './processes/command-lines.js';
import { ControlPlane } from './programs/control-plane.js';
import { Program } from './programs/program.js';
import { restartInTurn, startSecureServers, urlsOf } from './programs/secure-servers.js';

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

interface Store {
  readonly dir: string;
  readonly urls: readonly string[];
  pids(): readonly number[];
  restartInTurn(): Promise<void>;
  stop(): Promise<void>;
}

async function startKeychainDb(): Promise<Store> {
  // As in our image, and with the cache that a server chooses under the manifest's limit.
  process.env['MALLOC_ARENA_MAX'] = '2';
  const lab = await startSecureServers({ args: ['--object-cache-bytes', `${limitMiB / 4}MiB`] });
  return {
    dir: lab.dir,
    urls: urlsOf(lab),
    pids: () => lab.processes.map(({ pid }) => pid),
    restartInTurn: () => restartInTurn(lab),
    stop: () => lab.stop(),
  };
}

async function startEtcd(): Promise<Store> {
  const dir = await mkdtemp(join(tmpdir(), 'keychaindb-etcd-'));
  await makeCerts(['server/etcd', 'client/app'], { dir: join(dir, 'certs'), days: 1 });
  const { ca, cert, key } = filesOf({ dir }, 'etcd');
  const all = (await freePorts(6)).map((port) => `https://127.0.0.1:${port}`);
  const [urls, peers] = [all.slice(0, 3), all.slice(3)];
  const start = (i: number): Program => {
    const words = [
      `--name=e${i}`,
      `--data-dir=${join(dir, `e${i}`)}`,
      `--listen-client-urls=${urls[i]}`,
      `--advertise-client-urls=${urls[i]}`,
      `--listen-peer-urls=${peers[i]}`,
      `--initial-advertise-peer-urls=${peers[i]}`,
      `--initial-cluster=${peers.map((url, n) => `e${n}=${url}`)}`,
      ...['--', '--peer-'].flatMap((side) => [
        `${side}cert-file=${cert}`,
        `${side}key-file=${key}`,
        `${side}trusted-ca-file=${ca}`,
      ]),
    ];
    return new Program(['etcd', ...words], join(dir, `e${i}.log`));
  };
  const members = urls.map((_url, i) => start(i));
  return {
    dir,
    urls,
    pids: () => members.map(({ pid }) => pid),
    restartInTurn: async () => {
      for (const [i, url] of urls.entries()) {
        await members[i]?.stop('SIGTERM');
        members[i] = start(i);
        await members[i].until(
          'a read',
          async () => (await read(url, filesOf({ dir }, 'app'), '/')) === undefined,
        );
      }
    },
    stop: async () => {
      await Promise.all(members.map((member) => member.stop()));
      await rm(dir, { recursive: true, force: true });
    },
  };
}

function connectTo(url: string, { ca, cert, key }: TlsFiles): EtcdConnection {
  const tls = { ca: readFileSync(ca), certificate: readFileSync(cert), key: readFileSync(key) };
  // grpc-js sends the host as the TLS server name, which must not be an IP address.
  const address = `localhost:${new URL(url).port}`;
  return new EtcdConnection({ address, tls, clock: systemClock, say: console.error });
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

/** The peak of the resident memory of each process so far. */
function peaksMiB(store: Store): readonly number[] {
  return store.pids().map((pid) => {
    const status = readFileSync(`/proc/${pid}/status`, 'utf8');
    return Math.round(Number(/VmHWM:\s*(\d+)/.exec(status)?.[1]) / 1_024);
  });
}

async function measure(name: string, store: Store): Promise<boolean> {
  const timed = async (what: string, work: () => Promise<unknown>): Promise<void> => {
    const from = performance.now();
    await work();
    const seconds = ((performance.now() - from) / 1_000).toFixed(1);
    console.log(`${name}: ${what} in ${seconds} s; peak memory ${peaksMiB(store).join(', ')} MiB`);
  };
  const { urls, dir } = store;
  const tls = filesOf(store, 'app');
  const counts = { pods: Number(flags.pods), secrets: Number(flags.secrets) };
  const plane = await ControlPlane.create({ dir: join(dir, 'kubernetes'), urls, tls });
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
    const peaks = [...peaksMiB(store)];
    const { acknowledged, failures } = await plane.writeDuring('load', () =>
      timed('restarted in turn', store.restartInTurn),
    );
    console.log(
      `${name}: ${failures.length} of ${acknowledged.length + failures.length} writes failed`,
      ...new Set(failures),
    );
    return failures.length === 0 && Math.max(...peaks, ...peaksMiB(store)) < limitMiB;
  } finally {
    await plane.stop();
    await store.stop();
  }
}

if (flags.only !== 'keychaindb') await measure('etcd', await startEtcd());
if (flags.only !== 'etcd' && !(await measure('keychaindb', await startKeychainDb()))) {
  process.exitCode = 1;
}
