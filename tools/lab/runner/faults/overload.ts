/*
 * Nodes and a proxy with 512 MiB of memory each, under clients that want more: 50,000 writes are in flight while the head stands
 * still, 1 GiB of responses is never fetched, and 1 GiB of request bodies never ends. No process may exit, and no small read may
 * fail. Needs cgroups.
 */
import { connect as connectHttp2 } from 'node:http2';
import { connect as connectTcp, type Socket } from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';
import { ChannelCredentials } from '@grpc/grpc-js';
import { KVClient, type SessionRequest } from '../../../../src/gen/keychaindb/v1/kv.js';
import { withMemoryCap } from '../../../bench/cgroups.js';
import { until } from '../../base/until.js';
import { Load } from '../../processes/load.js';
import { procField } from '../../processes/usage.js';
import type { Run } from '../run/run.js';

const limitBytes = 512 << 20;
const sessions = 50;
const writesEach = 1_000;
const value = Buffer.alloc(1_024, 'v');
const large = Buffer.alloc(1 << 20, 'l');

/** Number of requests by outcome. */
type Ends = Map<string, number>;

const count = (ends: Ends, end: string, by = 1): Ends => ends.set(end, (ends.get(end) ?? 0) + by);

/** Sends a thousand writes at once, and resolves when each is answered or the session has ended. */
function writeMany(address: string, session: number, ends: Ends): Promise<void> {
  // A connection for each session, as separate clients have.
  const options = { 'grpc.use_local_subchannel_pool': 1 };
  const client = new KVClient(address, ChannelCredentials.createInsecure(), options);
  const call = client.session();
  const operations = Array.from({ length: writesEach }, (_, index) => ({
    id: index + 1,
    timeoutMs: 20_000,
    trace: Buffer.alloc(0),
    operation: {
      $case: 'put' as const,
      value: { key: Buffer.from(`${session}/${index}`), value, request: undefined },
    },
  }));
  const request: SessionRequest = { operations, cancelled: [] };
  let left = writesEach;
  return new Promise((resolve) => {
    const end = (): void => {
      call.cancel();
      client.close();
      resolve();
    };
    call.on('error', (error) => {
      if (left > 0) count(ends, `session ended: ${error.message}`, left);
      left = 0;
      end();
    });
    call.on('data', ({ results }) => {
      for (const { result } of results) {
        count(ends, result?.$case === 'error' ? result.value.reason : 'written');
        left -= 1;
      }
      if (left === 0) end();
    });
    call.write(request);
  });
}

/** Ten connections ask for a large value a hundred times each and read no answer. */
function readNothing(http: string): readonly Socket[] {
  const [host = '', port = ''] = http.split(':');
  return Array.from({ length: 10 }, () => {
    const socket = connectTcp(Number(port), host);
    socket.on('error', () => undefined);
    socket.write('GET /v1/keys/large HTTP/1.1\r\nHost: x\r\n\r\n'.repeat(100));
    return socket;
  });
}

/** Sends calls with a body of 8 MiB, but never the last byte. */
function endNothing(grpc: string): () => void {
  const client = connectHttp2(`http://${grpc}`);
  client.on('error', () => undefined);
  for (let index = 0; index < 128; index += 1) {
    const call = client.request({
      ':method': 'POST',
      ':path': '/keychaindb.v1.KV/Put',
      'content-type': 'application/grpc',
      te: 'trailers',
    });
    call.on('error', () => undefined);
    const frame = Buffer.alloc(4 + (8 << 20));
    frame.writeUInt32BE(8 << 20, 1);
    call.write(frame);
  }
  return () => client.destroy();
}

export async function overload(run: Run): Promise<void> {
  const { lab } = run;
  const proxy = lab.named('proxy-1');
  const capped = [proxy, ...lab.of('node')];
  for (const each of capped) {
    await lab.kill(each.id);
    each.wrapper = withMemoryCap(limitBytes);
    lab.start(each.id);
    await until(`${each.id} is ready`, async () => (await lab.fetch(each.id, '/readyz')).ok);
  }
  const [head = ''] = await run.chain();
  const client = lab.client({ timeoutMs: 10_000 });
  await client.put('large', large);
  const reads = new Load({ clients: [client], readsPerSecond: 20, writesPerSecond: 0, keys: 1 });
  await reads.prepare();
  reads.start();
  const sockets = readNothing(proxy.http);
  const stopSending = endNothing(proxy.grpc);
  const writes: Ends = new Map();
  lab.signal(head, 'SIGSTOP');
  const writing = Array.from({ length: sessions }, (_, index) =>
    writeMany(proxy.grpc, index, writes),
  );
  await pause(2_000);
  lab.signal(head, 'SIGCONT');
  await Promise.all(writing);
  await pause(10_000);
  const { failedReads, staleReads, readGapMs } = await reads.stop();
  stopSending();
  for (const socket of sockets) socket.destroy();
  run.report.add('stale reads', ...staleReads);
  run.report.add('a check failed', ...failedReads);
  run.say(`writes: ${JSON.stringify([...writes])}; longest gap of reads ${readGapMs} ms`);
  for (const { id, pid } of capped) {
    if (lab.isRunning(id)) run.say(`${id}: at most ${procField(pid, 'status', 'VmHWM') >> 10} MiB`);
  }
}
