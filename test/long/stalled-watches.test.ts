import { readFileSync } from 'node:fs';
import { request } from 'node:http';
import { connect } from 'node:http2';
import type { Readable } from 'node:stream';
import t, { type Test } from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { WatchCreateRequest, WatchService } from '../../src/gen/etcdserverpb/watch.js';
import { KVService, WatchStart } from '../../src/gen/keychaindb/v1/kv.js';
import { hangUp } from '../../tools/lab/base/hang-up.js';
import { until } from '../../tools/lab/base/until.js';
import { Lab } from '../../tools/lab/processes/cluster.js';

/* Clients that stop reading their watches, on each API of a real server. Together they are owed 3.6 GB. */

const stalledStreams = 200;
const revisions = 180;
const value = Buffer.alloc(100_000, 'v');
/** The windows of `memoryBounds`, their encoded copies, and garbage. */
const growthMiBMax = 512;
const key = Buffer.from('key');

/** Opens a watch from a revision, on a connection of its own, and reads nothing. */
type Open = (t: Test, address: string, revision: number) => Promise<Readable>;

async function grpc(t: Test, address: string, path: string, message: Buffer): Promise<Readable> {
  const session = connect(`http://${address}`).on('error', () => undefined);
  t.teardown(() => hangUp(session));
  const stream = session.request({
    ':method': 'POST',
    ':path': path,
    'content-type': 'application/grpc',
    te: 'trailers',
  });
  const prefix = Buffer.alloc(5);
  prefix.writeUInt32BE(message.length, 1);
  stream.on('error', () => undefined).write(Buffer.concat([prefix, message]));
  return stream;
}

function http(t: Test, url: string, body?: object): Promise<Readable> {
  return new Promise((resolve, reject) => {
    const call = request(url, { method: body ? 'POST' : 'GET', agent: false }, resolve);
    t.teardown(() => void call.destroy());
    call.on('error', reject).end(body && JSON.stringify(body));
  });
}

const apis: Readonly<Record<string, Open>> = {
  'our gRPC': (t, address, revision) => {
    const { path, requestSerialize } = KVService.watch;
    const start = [{ ...WatchStart.decode(noBytes), id: 1, key, revision }];
    return grpc(t, address, path, requestSerialize({ start, cancel: [], progress: [] }));
  },
  'etcd’s gRPC': (t, address, startRevision) => {
    const { path, requestSerialize } = WatchService.watch;
    const create = { ...WatchCreateRequest.decode(noBytes), key, startRevision };
    return grpc(
      t,
      address,
      path,
      requestSerialize({ requestUnion: { $case: 'createRequest', value: create } }),
    );
  },
  '/v1/watch': (t, address, revision) =>
    http(t, `http://${address}/v1/watch?key=key&revision=${revision}`),
  '/v3/watch': (t, address, revision) =>
    http(t, `http://${address}/v3/watch`, {
      create_request: { key: key.toString('base64'), start_revision: revision },
    }),
};

/** Reads until the stream shows this value, as bytes or in base64. */
async function readThrough(stream: Readable, text: string): Promise<void> {
  let seen = '';
  for await (const chunk of stream.iterator({ destroyOnReturn: false })) {
    seen = seen.slice(-64) + chunk.toString('latin1');
    if (seen.includes(text) || seen.includes(btoa(text))) return;
  }
  throw new Error(`the watch ended before "${text}"`);
}

function peakMiB(pid: number): number {
  return Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) >> 10;
}

t.setTimeout(600_000);
for (const [api, open] of Object.entries(apis)) {
  t.test(
    `${api}: stalled streams take bounded memory, and hold nobody up`,
    { timeout: 150_000 },
    async (t) => {
      const lab = await Lab.found({ count: 1 });
      t.teardown(() => lab.stop());
      const client = lab.client({ timeoutMs: 60_000 });
      const { grpc: address, pid } = lab.named('s1');
      let newest = 0;
      for (let i = 0; i < revisions; i += 1) newest = (await client.put(key, value)).revision;
      const before = peakMiB(pid);

      const stalled = await Promise.all(
        Array.from({ length: stalledStreams }, (_, i) => open(t, address, 2 + (i % 20))),
      );
      const arePaused = async (): Promise<boolean> => {
        const { watched } = (await (await lab.fetch('s1', '/v1/watches')).json()) as {
          watched: { paused: number }[];
        };
        return watched[0]?.paused === stalledStreams;
      };
      await until('all stalled watches pause', arePaused);

      const quick = await open(t, address, newest + 1);
      const lags: number[] = [];
      for (let i = 0; i < 21; i += 1) {
        await client.put(key, `change ${i}.`);
        const acknowledgedAt = performance.now();
        await readThrough(quick, `change ${i}.`);
        lags.push(Math.round(performance.now() - acknowledgedAt));
      }
      const lagMs = lags.sort((a, b) => a - b)[10] ?? Number.NaN;
      t.ok(lagMs < 250, `the quick watcher has a change ${lagMs} ms after its writer (median)`);
      await until('they are still paused', arePaused);
      const growth = peakMiB(pid) - before;
      t.ok(growth < growthMiBMax, `the server has grown by ${growth} MiB`);
      await t.resolves(
        readThrough(stalled[0] as Readable, 'change 20.'),
        'a stalled stream goes on',
      );
    },
  );
}
