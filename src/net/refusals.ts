import { createServer, type ServerHttp2Stream } from 'node:http2';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { httpNumber, type KeychainError } from '../base/errors.js';
import { FrameConnection } from './frames/frame-connection.js';
import { takeOver } from './frames/shared-reads.js';
import { closingOf } from './frames/stream.js';
import { errorHeaders } from './grpc/errors.js';
import { errorJson } from './http/route.js';

/** Milliseconds that a refused client may take to read the answer. */
const lingerMs = 2_000;

/** Answers every request of a connection with the same error, in the words of each protocol. */
export class Refusals {
  readonly #error: KeychainError;
  readonly #http2 = createServer({ settings: { maxConcurrentStreams: 16 } });

  constructor(error: KeychainError) {
    this.#error = error;
    this.#http2.on('stream', (stream) => {
      refuseStream(stream, error);
      stream.session?.close();
    });
    this.#http2.on('session', (session) => {
      session.setTimeout(lingerMs, () => session.destroy());
      session.on('error', () => undefined);
    });
  }

  readonly http2 = (socket: Socket): void => {
    this.#http2.emit('connection', socket);
  };

  readonly http1 = (socket: Socket): void => {
    const { status } = this.#error;
    const body = errorJson(this.#error);
    const head = [
      `HTTP/1.1 ${httpNumber[status]} ${status}`,
      'content-type: application/json',
      `content-length: ${Buffer.byteLength(body)}`,
      'connection: close',
    ];
    socket.on('error', () => undefined);
    socket.end(`${head.join('\r\n')}\r\n\r\n${body}`);
    // If a socket is closed with unread bytes, the kernel may take back what the other end has not read yet.
    drain(socket);
  };

  readonly frames = (socket: Socket): void => {
    const ignore = { frame: () => undefined, closed: () => undefined, lost: () => undefined };
    const connection = new FrameConnection((take) => takeOver(socket, take), ignore);
    connection.close(closingOf(this.#error.message, this.#error));
  };
}

function drain(socket: Duplex & Pick<Socket, 'setTimeout'>): void {
  socket.resume();
  socket.setTimeout(lingerMs, () => socket.destroy());
}

/** Answers a gRPC call with an error. */
export function refuseStream(stream: ServerHttp2Stream, error: KeychainError): void {
  stream.on('error', () => undefined);
  const headers = {
    ':status': 200,
    'content-type': 'application/grpc+proto',
    ...errorHeaders(error),
  };
  stream.respond(headers, { endStream: true });
  // The rest of the request is not read.
  stream.close();
}
