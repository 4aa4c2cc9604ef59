/* h2load of nghttp2: a closed loop that repeats one request, and needs little CPU of its own. */
import { writeFile } from 'node:fs/promises';
import { BinaryWriter } from '@bufbuild/protobuf/wire';
import type { Lab, LabProcess } from '../lab/processes/cluster.js';
import { run } from './programs.js';

export interface Request {
  readonly protocol: 'grpc' | 'http';
  readonly path: string;
  /** Undefined: a GET. */
  readonly body?: Uint8Array;
}

export interface Span {
  readonly seconds: number;
  /** The load begins so many seconds earlier, and the answers of that time are not counted. */
  readonly leadSeconds?: number;
}

export interface Plan extends Span {
  readonly request: Request;
  readonly connections: number;
  /** Calls in flight on each connection; HTTP/1.1 has one. */
  readonly streams: number;
}

/** A call whose message has the key as field 1 and the value as field 2, as a get and a put have in both APIs. */
export function grpcCall(path: string, key: string, value?: Uint8Array): Required<Request> {
  const writer = new BinaryWriter().uint32(10).bytes(Buffer.from(key));
  if (value !== undefined) writer.uint32(18).bytes(value);
  return { protocol: 'grpc', path, body: writer.finish() };
}

export const etcdRange = '/etcdserverpb.KV/Range';
export const etcdPut = '/etcdserverpb.KV/Put';

/** Returns the number of answers. An error of gRPC is an HTTP 200 and counts, too: see `allOk`. */
export async function h2load({ grpc, dataDir }: LabProcess, plan: Plan): Promise<number> {
  const { request, connections, streams, seconds, leadSeconds = 0 } = plan;
  const isGrpc = request.protocol === 'grpc';
  const words = ['h2load', `-c${connections}`, `-D${Math.round(seconds * 1_000)}ms`];
  if (leadSeconds > 0) words.push(`--warm-up-time=${Math.round(leadSeconds * 1_000)}ms`);
  if (isGrpc) words.push(`-m${streams}`, '-Hcontent-type: application/grpc', '-Hte: trailers');
  else words.push('--h1', '-Hcontent-type: application/json');
  if (request.body !== undefined) {
    const file = `${dataDir}.request`;
    await writeFile(file, isGrpc ? grpcFrame(request.body) : request.body);
    words.push(`--data=${file}`);
  }
  return answersIn(await run([...words, `http://${grpc}${request.path}`]));
}

/** A zero byte (not compressed), the length in four bytes, the message. */
export function grpcFrame(message: Uint8Array): Buffer {
  const frame = Buffer.alloc(5 + message.byteLength);
  frame.writeUInt32BE(message.byteLength, 1);
  frame.set(message, 5);
  return frame;
}

export function answersIn(summary: string): number {
  const [, succeeded, failed] = /requests: .*?(\d+) succeeded, (\d+) failed/.exec(summary) ?? [];
  if (failed !== '0') throw new Error(`not every request of h2load succeeded: ${summary}`);
  return Number(succeeded);
}

/** The lines of /metrics that count gets and puts. Our server counts a request twice: as a proxy, and as a node. */
const counters = {
  keychaindb: /^keychaindb_requests_total\{(?=.*role="proxy").*verb="(get|put|range|txn)"/,
  etcd: /^grpc_server_handled_total\{.*grpc_method="(Range|Put|Txn)"/,
};

/** Runs a load that returns its number of answers. Rejects unless the servers have counted them all as OK. */
export async function allOk(
  clusters: readonly Lab[],
  load: () => Promise<number>,
): Promise<number> {
  const before = await countsAt(clusters);
  const answers = await load();
  const after = await countsAt(clusters);
  const [ok, refused] = [after.ok - before.ok, after.refused - before.refused];
  // A few errors pass: calls that were in flight at the end may time out.
  if (answers === 0 || ok < answers || refused > answers / 100) {
    throw new Error(`h2load got ${answers} answers; the servers count ${ok} OK, ${refused} errors`);
  }
  return answers;
}

interface Counts {
  readonly ok: number;
  readonly refused: number;
}

async function countsAt(clusters: readonly Lab[]): Promise<Counts> {
  const texts = clusters
    .flatMap(({ processes: servers }) => servers)
    .map(async ({ grpc }) => (await fetch(`http://${grpc}/metrics`)).text());
  return countsIn((await Promise.all(texts)).join('\n'));
}

export function countsIn(metrics: string): Counts {
  let [ok, refused] = [0, 0];
  for (const line of metrics.split('\n')) {
    if (!Object.values(counters).some((counter) => counter.test(line))) continue;
    const count = Number(line.slice(line.lastIndexOf(' ') + 1));
    if (line.includes('code="OK"')) ok += count;
    // At its end h2load cancels the calls in flight.
    else if (!/code="cancell?ed"/i.test(line)) refused += count;
  }
  return { ok, refused };
}
