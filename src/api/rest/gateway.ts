import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { afterArrivals, type Clock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { errorJson } from '../../net/http/error-json.js';
import { refuseMalformed } from '../../net/http/malformed.js';
import { Pipeline } from '../../net/http/pipeline.js';
import { originForm } from '../../net/http/request-target.js';
import {
  allowPage,
  foreignPage,
  noPages,
  normalizedRules,
  type PageRules,
} from '../../net/http/web-pages.js';
import { Http1Server } from '../../net/http1-server.js';
import type { AuditLog } from '../../telemetry/audit-log.js';
import { httpStatusOf } from '../json/json.js';
import { refuseNeedlessQuery } from './request-input.js';
import { type HttpReply, type Route, type RouteContext, tokenOf } from './route.js';
import { routes } from './routes.js';

export interface GatewayOptions extends RouteContext {
  /** host:port of its own, besides the connections that `take` gets; port 0: any free one. */
  readonly address: string | undefined;
  /** Web pages that may use the API; by default only those that come from this address. */
  readonly pages?: PageRules;
  readonly audit?: AuditLog;
  /** Routes of other APIs. */
  readonly others?: readonly Route[];
}

export interface GatewayHandle {
  /** host:port of its own, if it has one. */
  readonly address: string | undefined;
  /** Serves a connection that arrived at another address. */
  take(socket: Socket): void;
  /** Takes no new connections, ends idle ones, lets running requests end. */
  close(): Promise<void>;
}

/** Milliseconds that an idle connection is kept; longer than the 60 s of usual balancers. */
const keepAliveMs = 65_000;
/** Milliseconds that requests under way may take when the gateway closes; then their connections end. */
const drainMs = 3_000;
/** Bytes of a request's first line and headers, in addition to a key with every byte written as %XX. */
const headerBytesMax = 64 << 10;

/** The HTTP JSON gateway, in the proxy's process. Rejects with ADDRESS_IN_USE if the port is taken. */
export async function startGateway(options: GatewayOptions): Promise<GatewayHandle> {
  const context = { ...options, pages: normalizedRules(options.pages ?? noPages) };
  const server = createServer(
    {
      keepAlive: true,
      noDelay: true,
      keepAliveTimeout: keepAliveMs,
      maxHeaderSize: headerBytesMax + 3 * options.limits.keyBytesMax,
    },
    (message, response) => {
      serve(context, message, response);
    },
  );
  server.on('clientError', (error, socket) => refuseMalformed(error, socket, options.clock));
  const http1 = await Http1Server.start(server, options.address, options.security);
  return {
    address: http1.address,
    take: http1.take,
    close: () => closed(server, http1, options.clock),
  };
}

/** Node does not count a connection as idle if it has sent nothing yet, or half a request: such a connection ends with the drain time. */
function closed(server: Server, http1: Http1Server, clock: Clock): Promise<void> {
  return new Promise((resolve) => {
    const cancel = clock.after(drainMs, () => server.closeAllConnections());
    afterArrivals(clock, () => {
      void http1.close().then(() => {
        cancel();
        resolve();
      });
    });
  });
}

/** Key under which a connection keeps its requests. */
const pipeline = Symbol('pipeline');

interface Connection extends Socket {
  [pipeline]?: Pipeline;
}

function serve(context: GatewayOptions, message: IncomingMessage, response: ServerResponse): void {
  const connection: Connection = message.socket;
  connection[pipeline] ??= new Pipeline(connection);
  const requests = connection[pipeline];
  response.on('close', () => requests.ended());
  requests.add(() => begin(context, message, response));
}

function begin(context: GatewayOptions, message: IncomingMessage, response: ServerResponse): void {
  const { pages = noPages } = context;
  if (allowPage(message, response, pages)) return;
  try {
    const reply = answer(context, message);
    if ('open' in reply) reply.open(response);
    else if (!(reply instanceof Promise)) respond(message, response, reply);
    else {
      reply.then(
        (ready) => respond(message, response, ready),
        (thrown: unknown) => respond(message, response, refusal(KeychainError.from(thrown))),
      );
    }
  } catch (thrown) {
    respond(message, response, refusal(KeychainError.from(thrown)));
  }
}

/** If an answer can't be sent, e.g. because of a header that HTTP has no letters for, only this answer fails, not the process. */
function respond(message: IncomingMessage, response: ServerResponse, reply: HttpReply): void {
  if (reply.sent !== undefined) response.on('close', reply.sent);
  try {
    send(message, response, reply);
  } catch (thrown) {
    if (response.headersSent) response.destroy();
    else send(message, response, refusal(KeychainError.from(thrown)));
  }
}

function answer(context: GatewayOptions, message: IncomingMessage): ReturnType<Route['run']> {
  const { others = [] } = context;
  const url = originForm(message.url ?? '/');
  // Node sends no body in answer to HEAD.
  const method = message.method === 'HEAD' ? 'GET' : message.method;
  const mark = url.indexOf('?');
  const path = mark < 0 ? url : url.slice(0, mark);
  const query = mark < 0 ? '' : url.slice(mark + 1);
  const isAsked = (route: Route): boolean => route.method === method && matches(route, path);
  const route = routes.find(isAsked) ?? others.find(isAsked);
  if (route !== undefined) {
    const why = route.isHealth ? undefined : forbidden(context, message, route);
    if (why !== undefined) return refusal(why);
    if (query !== '' && path.startsWith('/v1/')) {
      refuseNeedlessQuery(`${method} ${route.path}`, query);
    }
    const run = () => route.run(context, { message, rest: path.slice(route.path.length), query });
    return route.call === undefined ? run() : permitted(context, message, route.call, run);
  }
  const error = new KeychainError('ROUTE_NOT_FOUND', `there is no ${message.method} ${path}`);
  const allowed = [...routes, ...others]
    .filter((route) => matches(route, path))
    .map(({ method }) => method);
  if (allowed.length === 0) return refusal(error);
  return { ...refusal(error), status: 405, headers: { allow: allowed.join(', ') } };
}

/** The same callers may use a route and the call that it stands for. */
function forbidden(
  { security, audit, pages = noPages }: GatewayOptions,
  message: IncomingMessage,
  { call, path }: Route,
): KeychainError | undefined {
  const foreign = foreignPage(message, pages);
  if (foreign !== undefined) {
    audit?.({ verb: path, user: '', reason: foreign.reason });
    return foreign;
  }
  const { socket } = message;
  if (call === undefined) return security?.access.stranger(socket, path);
  return security?.access.refusal(socket, call.path);
}

/** Runs the route if the sender is an operator. Such routes answer once. */
async function permitted(
  { operators }: GatewayOptions,
  message: IncomingMessage,
  { path }: NonNullable<Route['call']>,
  run: () => ReturnType<Route['run']>,
): Promise<HttpReply> {
  await operators.permit(path, tokenOf(message), message.socket);
  return run() as Promise<HttpReply>;
}

/** Compares the path as it was sent: nothing is decoded or normalised. */
function matches(route: Route, path: string): boolean {
  const isFolder = route.path !== '/' && route.path.endsWith('/');
  return isFolder ? path.startsWith(route.path) : path === route.path;
}

function refusal(error: KeychainError): HttpReply {
  return {
    status: httpStatusOf(error),
    contentType: 'application/json',
    body: errorJson(error),
  };
}

function send(message: IncomingMessage, response: ServerResponse, reply: HttpReply): void {
  const { status, contentType, body, headers } = reply;
  const bytes = typeof body === 'string' ? Buffer.byteLength(body) : body.byteLength;
  // The rest of an unread body would be taken for the next request.
  const unread = !message.complete && message.readableFlowing === false;
  const lines: (string | number)[] = ['content-type', contentType, 'content-length', bytes];
  if (headers !== undefined) for (const name in headers) lines.push(name, headers[name] ?? '');
  if (unread) lines.push('connection', 'close');
  response.writeHead(status, lines);
  // If each character takes one byte, latin1 gives the same bytes, and Node need not look at each character.
  if (typeof body === 'string' && bytes === body.length) response.end(body, 'latin1');
  else response.end(body);
  if (!message.complete && !unread) message.resume();
}
