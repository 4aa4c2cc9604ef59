import { httpNumber, KeychainError, statusNumber } from '../../base/errors.js';
import { deadlineMsMax } from '../../base/limits.js';
import { durationIn } from '../../base/typed-values.js';
import { Call, type Connection } from '../../rpc/call.js';
import type { Guard } from '../../rpc/guard.js';
import type { HttpMessage, HttpResponse } from './exchange.js';
import { Http2Message } from './over-http2.js';
import { isOfOtherSite } from './web-pages.js';

/** @template Parts what the route needs of its process; `bindRoutes` supplies them */
export interface Route<Parts = undefined> {
  readonly method: 'GET' | 'POST' | 'PUT' | 'DELETE';
  /** A path that ends in a slash matches everything below it; others, and `/` itself, must match whole. */
  readonly path: string;
  /** The method that the route stands for, if not every client may call it. */
  readonly call?: { readonly path: string };
  /** Programs that look at the health of a process need no certificate. */
  readonly isHealth?: true;
  /** The answer has no data of users, so programs may ask under any host name. */
  readonly isPublic?: true;
  /** A GET may ask for a WebSocket. */
  readonly hasWebSockets?: true;
  /** Throws KeychainError. */
  run(parts: Parts, request: HttpRequest): Promise<HttpReply> | HttpReply | HttpStream;
}

export function bindRoutes<Parts>(routes: readonly Route<Parts>[], parts: Parts): readonly Route[] {
  return routes.map((route) => ({ ...route, run: (_, request) => route.run(parts, request) }));
}

export interface HttpRequest {
  readonly call: HttpCall;
  /** The path after the route's own, still encoded. */
  readonly rest: string;
  /** After the question mark. */
  readonly query: string;
}

export interface HttpReply {
  readonly status: number;
  readonly contentType: string;
  readonly body: string | Uint8Array;
  /** The rest of a body that is too large for memory. Each part is read when the client has taken the one before. */
  readonly rest?: AsyncIterable<string>;
  readonly headers?: Readonly<Record<string, string>> | undefined;
}

/** An answer that goes on until the client or the server ends it. */
export interface HttpStream {
  open(response: HttpResponse): void;
}

/** A call of a route. */
export class HttpCall extends Call {
  readonly guard: Guard;
  readonly message: HttpMessage;
  readonly #response: HttpResponse;

  constructor(guard: Guard, connection: Connection, response: HttpResponse) {
    super('http', connection);
    this.guard = guard;
    this.message = response.req;
    this.#response = response;
  }

  get authority(): string {
    return this.message.headers.host ?? '';
  }

  /** The time counts from the end of the body. Throws BAD_REQUEST. */
  get leftMs(): number | undefined {
    const header = this.header(timeoutHeader);
    return header === undefined ? undefined : parseTimeout(header);
  }

  /** HTTP has no deadline at which the caller stops listening, so the work may take all of the time. */
  override get timeoutMs(): number {
    return this.leftMs ?? super.timeoutMs;
  }

  override get presentsCertificate(): boolean {
    return !isOfOtherSite(this.message);
  }

  header(name: string): string | undefined {
    const value = this.message.headers[name];
    if (typeof value === 'string') return value;
    if (name !== 'authorization' || !this.isWebSocket) return undefined;
    // A browser can set no header on a WebSocket. As in etcd, it offers the protocols `Bearer` and its token.
    return /^Bearer, *([^\s,]+)/.exec(this.header('sec-websocket-protocol') ?? '')?.[1];
  }

  /** A route may continue the call with `acceptWebSocket`. Any other answer closes the connection. */
  get isWebSocket(): boolean {
    return this.message.upgrade === true;
  }

  override lasts(): void {
    if (this.message instanceof Http2Message) this.message.stream.lasts();
  }

  setHeader(name: string, value: string): void {
    this.#response.setHeader(name, value);
  }
}

const timeoutHeader = 'x-keychaindb-timeout';

function parseTimeout(header: string): number {
  const milliseconds = durationIn(header) ?? 0;
  if (milliseconds <= 0) {
    const message = `${timeoutHeader}: "${header}" is not a time such as 2s or 500ms`;
    throw new KeychainError('BAD_REQUEST', message, { field: timeoutHeader });
  }
  return Math.min(Math.ceil(milliseconds), deadlineMsMax);
}

export function json(body: string, headers?: HttpReply['headers']): HttpReply {
  return { status: 200, contentType: 'application/json', body, headers };
}

export function text(status: number, body: string): HttpReply {
  return { status, contentType: 'text/plain; charset=utf-8', body };
}

export function refusal(error: KeychainError): HttpReply {
  return { ...json(errorJson(error)), status: httpStatusOf(error) };
}

export function httpStatusOf(error: KeychainError): number {
  return error.reason === 'CONDITION_FAILED' ? 412 : httpNumber[error.status];
}

/** The body of an HTTP answer that is an error: google.rpc.Status as JSON. `code` is the gRPC status. */
export function errorJson(error: KeychainError): string {
  return JSON.stringify({
    code: statusNumber[error.status],
    message: error.message,
    details: [
      {
        '@type': 'type.googleapis.com/google.rpc.ErrorInfo',
        reason: error.reason,
        domain: 'keychaindb',
        metadata: error.metadata,
      },
    ],
  });
}
