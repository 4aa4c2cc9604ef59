import { connect, type Socket } from 'node:net';
import { addressOf } from '../../../src/base/address.js';
import {
  FrameReader,
  flag,
  frameBytesDefault,
  frameType,
  windowDefault,
  windowMax,
} from '../../../src/net/http2/frames.js';
import { Output } from '../../../src/net/http2/output.js';
import { readsTo } from '../../../src/net/sockets.js';
import { grpcFrame } from '../protocols/frame.js';
import type { Generated } from './generator.js';

/*
 * A closed loop of unary calls with many different messages. h2load repeats one message, and grpc-js needs more CPU for a call than
 * the servers do. Like h2load, this generator does not read the status of an answer: the servers count their own.
 */

export interface CallsPlan {
  /** The connections are spread over these. */
  readonly addresses: readonly string[];
  readonly path: string;
  /** Each call takes one of these at random. */
  readonly messages: readonly Uint8Array[];
  readonly connections: number;
  /** Calls in flight on each connection. */
  readonly streams: number;
  readonly seconds: number;
}

const preface = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n';
/** The first place in the table of headers that a connection builds (RFC 7541, 2.3.3). */
const firstOwnIndex = 62;
const silenceMsMax = 30_000;

/** Rejects if a connection ends or falls silent, or if a message does not fit into one frame. */
export async function preparedCalls(plan: CallsPlan): Promise<Generated> {
  const bodies = plan.messages.map(grpcFrame);
  if (bodies.some(({ byteLength }) => byteLength > frameBytesDefault)) {
    throw new Error(`a message has more than ${frameBytesDefault} bytes: lower --value-bytes`);
  }
  const [cpuBefore, began] = [process.cpuUsage(), performance.now()];
  const counts = { answered: 0, failed: 0 };
  const run = { plan, bodies, counts, until: began + plan.seconds * 1_000 };
  await Promise.all(
    Array.from(
      { length: plan.connections },
      (_, i) => new Caller(plan.addresses[i % plan.addresses.length] ?? '', run).done,
    ),
  );
  const { user, system } = process.cpuUsage(cpuBefore);
  return {
    seconds: (performance.now() - began) / 1_000,
    cpuMs: (user + system) / 1_000,
    ...counts,
  };
}

interface Run {
  readonly plan: CallsPlan;
  readonly bodies: readonly Uint8Array[];
  readonly counts: { answered: number; failed: number };
  /** Monotonic milliseconds after which no call begins. */
  readonly until: number;
}

/** The calls of one connection. */
class Caller {
  readonly done: Promise<void>;
  readonly #run: Run;
  readonly #socket: Socket;
  readonly #reader = new FrameReader();
  readonly #output = new Output(() => undefined);
  readonly #headers: ReturnType<typeof headersOf>;
  #nextStream = 1;
  #inFlight = 0;
  /** Bytes that the server takes now, and bytes of answers that it has not got back for its window. */
  #window = windowDefault;
  #received = 0;
  #isOver = false;

  constructor(address: string, run: Run) {
    this.#run = run;
    this.#headers = headersOf(address, run.plan.path);
    const socket = connect({
      ...addressOf(address),
      noDelay: true,
      ...readsTo((chunk) => this.#arrived(chunk)),
    });
    this.#socket = socket;
    this.done = new Promise((resolve, reject) => {
      socket.setTimeout(silenceMsMax, () => socket.destroy(new Error(`${address} is silent`)));
      socket.on('error', reject);
      socket.on('close', () =>
        this.#isOver ? resolve() : reject(new Error(`${address} ended the connection`)),
      );
    });
    socket.write(preface);
    this.#output.frame(frameType.settings, 0, 0, 0);
    this.#output.windowUpdate(0, windowMax - windowDefault);
    this.#send();
  }

  #arrived(chunk: Buffer): void {
    this.#reader.add(chunk);
    while (this.#reader.next()) this.#take(this.#reader);
    if (this.#received > windowMax / 2) {
      this.#output.windowUpdate(0, this.#received);
      this.#received = 0;
    }
    this.#send();
  }

  #take({ type, flags, streamId, bytes, begin, end }: FrameReader): void {
    if (type === frameType.data) this.#received += end - begin;
    else if (type === frameType.headers && (flags & flag.endStream) !== 0) this.#ended('answered');
    else if (type === frameType.reset && bytes.readUInt32BE(begin) !== 0) this.#ended('failed');
    else if (type === frameType.windowUpdate && streamId === 0)
      this.#window += bytes.readUInt32BE(begin);
    else if (type === frameType.settings && flags === 0) this.#output.frame(type, flag.ack, 0, 0);
    else if (type === frameType.ping && flags === 0) {
      this.#output.frame(type, flag.ack, 0, end - begin);
      this.#output.add(bytes.subarray(begin, end));
    }
  }

  #ended(how: keyof Run['counts']): void {
    this.#inFlight -= 1;
    this.#run.counts[how] += 1;
  }

  #send(): void {
    const { plan, bodies, until } = this.#run;
    const output = this.#output;
    const isLate = performance.now() >= until;
    while (!isLate && this.#inFlight < plan.streams) {
      const body = bodies[Math.floor(Math.random() * bodies.length)];
      if (body === undefined || body.byteLength > this.#window) break;
      const stream = this.#nextStream;
      output.headers(stream, stream === 1 ? this.#headers.first : this.#headers.later, false);
      output.frame(frameType.data, flag.endStream, stream, body.byteLength);
      output.add(body);
      this.#window -= body.byteLength;
      this.#nextStream += 2;
      this.#inFlight += 1;
    }
    this.#isOver = isLate && this.#inFlight === 0;
    if (this.#isOver) this.#socket.destroy();
    else if (output.byteLength > 0) {
      this.#socket.write(output.take());
      output.reuse(this.#socket.writableLength === 0);
    }
  }
}

/** The first call puts its headers into the server's table, and later calls name their places, as clients of gRPC do. */
function headersOf(address: string, path: string): { first: Buffer; later: Buffer } {
  const headers = [
    [':method', 'POST'],
    [':scheme', 'http'],
    [':path', path],
    [':authority', address],
    ['content-type', 'application/grpc'],
    ['te', 'trailers'],
  ];
  const counted = (text: string): number[] => [text.length, ...Buffer.from(text)];
  return {
    first: Buffer.from(headers.flatMap((texts) => [0x40, ...texts.flatMap(counted)])),
    later: Buffer.from(headers.map((_, i) => 0x80 | (firstOwnIndex + headers.length - 1 - i))),
  };
}
