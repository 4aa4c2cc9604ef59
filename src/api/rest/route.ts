import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Clock } from '../../base/clock.js';
import type { Random } from '../../base/random.js';
import { bearerToken } from '../../net/grpc/bearer-token.js';
import type { BodyContext } from '../../net/http/body.js';
import { isOfOtherSite } from '../../net/http/web-pages.js';
import type { PortSecurity } from '../../net/secure-port.js';
import type { ProxyHandle } from '../../proxy/runtime.js';
import type { ClusterVerbs } from '../../retry/cluster-verbs.js';
import type { Watching } from '../../retry/watches.js';
import { certifiedToken } from '../../rpc/certified-user.js';
import type { AnswerMemory } from '../../rpc/response-budget.js';
import type { Metrics } from '../../telemetry/metrics.js';
import { forced, parseTraceparent, traceIdOf } from '../../wire/trace-context.js';
import type { Operators } from '../operators.js';
import type { TraceReader } from './trace-reader.js';

export interface RouteContext extends BodyContext {
  readonly proxy: ProxyHandle;
  readonly watches: Watching;
  readonly cluster: ClusterVerbs;
  readonly operators: Pick<Operators, 'permit'>;
  readonly random: Random;
  readonly clock: Clock;
  readonly answers: AnswerMemory;
  readonly metrics?: Pick<Metrics, 'text'>;
  readonly traces?: TraceReader;
  /** The id of the node of this server; a proxy that is no part of a server has none. */
  readonly node?: string | undefined;
  /** Of the address for clients. */
  readonly security?: PortSecurity | undefined;
}

export interface HttpReply {
  readonly status: number;
  readonly contentType: string;
  readonly body: string | Uint8Array;
  readonly headers?: Readonly<Record<string, string>> | undefined;
  /** Called when the answer was sent, or never will be. */
  readonly sent?: (() => void) | undefined;
}

/** An answer that goes on until the client or the server ends it. */
export interface HttpStream {
  open(response: ServerResponse): void;
}

export interface HttpRequest {
  readonly message: IncomingMessage;
  /** The path after the route's own, still encoded. */
  readonly rest: string;
  /** After the question mark. */
  readonly query: string;
}

export interface Route {
  readonly method: 'GET' | 'POST' | 'PUT' | 'DELETE';
  /** A path that ends in a slash matches everything below it; others, and `/` itself, must match whole. */
  readonly path: string;
  /** The gRPC call that the route stands for, if not every client may make it. */
  readonly call?: { readonly path: string };
  /** Programs that look at the health of a process need no certificate. */
  readonly isHealth?: true;
  /** Throws KeychainError. */
  run(context: RouteContext, request: HttpRequest): Promise<HttpReply> | HttpReply | HttpStream;
}

export function json(
  body: string,
  headers?: HttpReply['headers'],
  sent?: HttpReply['sent'],
): HttpReply {
  return { status: 200, contentType: 'application/json', body, headers, sent };
}

export function text(status: number, body: string): HttpReply {
  return { status, contentType: 'text/plain; charset=utf-8', body };
}

/** The token of the user that sends a request. Without one, the certificate of the client names the user. */
export function tokenOf(message: Pick<IncomingMessage, 'headers' | 'socket'>): string | undefined {
  const token = bearerToken(message.headers.authorization);
  return token ?? (isOfOtherSite(message) ? undefined : certifiedToken(message.socket));
}

/** The trace of a request. With `x-keychaindb-trace: 1` it is always recorded, and `headers` name it in the answer. */
export function traceOf(
  message: IncomingMessage,
  random: Random,
): { readonly trace: Uint8Array; readonly headers?: { readonly 'x-keychaindb-trace-id': string } } {
  const given = parseTraceparent(headerOf(message, 'traceparent'));
  if (headerOf(message, 'x-keychaindb-trace') !== '1') return { trace: given };
  const trace = forced(given, random);
  return { trace, headers: { 'x-keychaindb-trace-id': traceIdOf(trace) } };
}

export function headerOf(message: IncomingMessage, name: string): string | undefined {
  const value = message.headers[name];
  return typeof value === 'string' ? value : undefined;
}
