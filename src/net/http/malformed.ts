import type { OutgoingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import type { Clock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { errorJson } from './route.js';

/** A connection, with the answer that Node is sending on it. */
interface HttpSocket extends Duplex {
  readonly _httpMessage?: OutgoingMessage | null;
}

/** Answers to errors of Node's parser, by error code: the HTTP status, and words for people. */
const answers: Readonly<Record<string, readonly [status: string, message: string]>> = {
  HPE_HEADER_OVERFLOW: [
    '431 Request Header Fields Too Large',
    'the path and headers are too long: send a long key in the body, POST /v1/keys',
  ],
  ERR_HTTP_REQUEST_TIMEOUT: ['408 Request Timeout', 'the request did not come to its end in time'],
};

/** Milliseconds for which the rest of a refused request is still read: if the connection were cut at once, the answer would be lost too. */
const lingerMs = 1_000;

/** Answers input that is no HTTP request with an error like all others, and ends the connection. */
export function refuseMalformed(
  error: NodeJS.ErrnoException,
  socket: HttpSocket,
  clock: Clock,
): void {
  // The rest of the refused input is no request either.
  if (socket.writableEnded) return;
  if (error.code === 'ECONNRESET' || !socket.writable) {
    socket.destroy();
    return;
  }
  // The previous request is still being handled: it may have written, and gets its own answer first.
  const owed = socket._httpMessage;
  if (owed) {
    owed.once('close', () => refuseMalformed(error, socket, clock));
    return;
  }
  const [status, message] = answers[error.code ?? ''] ?? [
    '400 Bad Request',
    `this is no HTTP request: ${error.message}`,
  ];
  socket.end(lastResponse(status, new KeychainError('BAD_REQUEST', message)));
  socket.once(
    'close',
    clock.after(lingerMs, () => socket.destroy()),
  );
}

/** A whole response that closes its connection, for a socket that Node's server does not answer on. */
export function lastResponse(status: string, error: KeychainError): string {
  const body = errorJson(error);
  const head = [
    `HTTP/1.1 ${status}`,
    'content-type: application/json',
    `content-length: ${Buffer.byteLength(body)}`,
    'connection: close',
  ];
  return `${head.join('\r\n')}\r\n\r\n${body}`;
}
