/*
 * Nodes and a proxy with 512 MiB of memory each, under clients that want more: 50,000 writes are in flight while the head stands
 * still, 1 GiB of answers is never fetched, and 1 GiB of request bodies never ends. node dist/tools/lab/small-memory.js. Prints how
 * requests ended, the memory that each process needed, and whether a small read was answered all the time. Needs root on Linux.
 */
import { connect as connectHttp2 } from 'node:http2';
import { connect as connectTcp, type Socket } from 'node:net';
import { ChannelCredentials } from '@grpc/grpc-js';
import { KeychainError } from '../../src/client/client.js';
import { KVClient, type SessionRequest } from '../../src/gen/keychaindb/v1/kv.js';
import { Lab } from './processes/cluster.js';
import { pause } from './processes/faults.js';
import { MemoryLimit } from './processes/memory-limit.js';

const limitBytes = 512 << 20;
const sessions = 50;
const writesEach = 1_000;
const value = Buffer.alloc(1_024, 'v');
const large = Buffer.alloc(1 << 20, 'l');

const print = (line: string): boolean => process.stdout.write(`${line}\n`);
const mebibytes = (bytes: number): string => `${Math.round(bytes / (1 << 20))} MiB`;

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

const lab = await Lab.start({ nodes: 3 });
const bounded = [...lab.of('proxy'), ...lab.of('node')].map(({ id }) => id);
const limits = new Map(bounded.map((id) => [id, new MemoryLimit(id, limitBytes)]));
for (const [id, limit] of limits) {
  await lab.kill(id);
  limit.bind(() => lab.start(id));
}
await lab.serving(lab.of('node').map(({ id }) => id));
let isGood = true;
try {
  const client = lab.client({ timeoutMs: 10_000 });
  const [proxy, head] = [lab.of('proxy')[0], (await client.members()).members[0]?.id ?? ''];
  if (proxy === undefined) throw new Error('the cluster has no proxy');
  await client.put('large', large);
  await client.put('small', 'v');

  const reads: Ends = new Map();
  let longestMs = 0;
  let isOver = false;
  const reading = (async () => {
    while (!isOver) {
      const from = performance.now();
      const end = await client.get('small').then(
        () => 'answered',
        (error: unknown) => KeychainError.from(error).reason,
      );
      count(reads, end);
      longestMs = Math.max(longestMs, performance.now() - from);
      await pause(50);
    }
  })();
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
  isOver = true;
  await reading;
  stopSending();
  for (const socket of sockets) socket.destroy();

  print(`writes: ${JSON.stringify(Object.fromEntries(writes))}`);
  print(
    `small reads: ${JSON.stringify(Object.fromEntries(reads))}, at most ${Math.round(longestMs)} ms`,
  );
  isGood = reads.size === 1 && reads.has('answered');
  for (const id of bounded) {
    const isAlive = lab.isRunning(id);
    isGood = isGood && isAlive;
    print(
      `${id}: ${isAlive ? 'runs' : 'has ended'}, ${mebibytes(limits.get(id)?.peakBytes ?? 0)} at most`,
    );
  }
} finally {
  await lab.stop();
  for (const limit of limits.values()) limit.remove();
}
process.exitCode = isGood ? 0 : 1;
