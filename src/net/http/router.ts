import { createServer, type IncomingMessage, type Server, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { pipeline } from 'node:stream/promises';
import { afterArrivals, type Clock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import type { Connection } from '../../rpc/call.js';
import type { Guard } from '../../rpc/guard.js';
import { stallMsMax } from '../../rpc/response-budget.js';
import { forAnybody, forClients, ruleFor } from '../../rpc/rules.js';
import type { OpenOther } from '../grpc/server.js';
import { OpenConnections } from '../socket/sockets.js';
import { peerOf } from '../tls/peer.js';
import type { HttpEndpoint } from './endpoint.js';
import type { HttpMessage, HttpResponse } from './exchange.js';
import { refuseMalformed } from './malformed.js';
import { Http2Message } from './over-http2.js';
import { HttpCall, type HttpReply, type Route, refusal } from './route.js';
import {
  allowPage,
  foreignPage,
  normalizedRules,
  type PageRules,
  unlistedHost,
} from './web-pages.js';

/** An idle connection is kept longer than the 60 s of usual balancers. A body may take any time while it makes progress (body.ts). */
const timeouts = { keepAliveTimeout: 65_000, headersTimeout: 60_000, requestTimeout: 0 };
/** Bytes of a request's first line and headers, in addition to a key with every byte written as %XX. */
const headerBytesMax = 64 << 10;

interface Served {
  readonly connection: Connection;
  readonly requests: Pipeline;
}

/** Serves routes on the connections of HTTP/1.1, and on the streams of HTTP/2, that it is given. */
export class Router {
  readonly #guard: Guard;
  readonly #endpoint: HttpEndpoint;
  readonly #pages: PageRules | undefined;
  readonly #clock: Clock;
  readonly #server: Server;
  readonly #served = new OpenConnections<Served>();
  #isClosing = false;

  /** Throws BAD_REQUEST if the rules for pages are malformed. */
  constructor(guard: Guard, endpoint: HttpEndpoint, clock: Clock) {
    const { pages, keyBytesMax = 0 } = endpoint;
    this.#guard = guard;
    this.#endpoint = endpoint;
    this.#pages = pages && normalizedRules(pages);
    this.#clock = clock;
    const maxHeaderSize = headerBytesMax + 3 * keyBytesMax;
    const shouldUpgradeCallback = (request: IncomingMessage): boolean => this.#mayUpgrade(request);
    const options = { ...timeouts, maxHeaderSize, shouldUpgradeCallback };
    this.#server = createServer(options, (_, response) => this.#arrived(response));
    this.#server.on('upgrade', (request, _, head) => this.#upgraded(request, head));
    this.#server.on('clientError', (error, socket) => refuseMalformed(error, socket, clock));
    // Node looks for slow requests and idle connections from this event on.
    this.#server.emit('listening');
  }

  readonly take = (socket: Socket): void => {
    const connection = this.#guard.connect(peerOf(socket), () => socket.destroy());
    socket.once('close', () => connection.account.close());
    this.#served.keep(socket, { connection, requests: new Pipeline(socket) });
    this.#server.emit('connection', socket);
  };

  readonly open: OpenOther = (stream, head, socket, connection) => {
    const message = new Http2Message(stream, head, socket);
    const { response } = message;
    const call = new HttpCall(this.#guard, connection, response);
    response.on('close', () => call.gone());
    // The owner hears in this turn whether the request has a body.
    stream.connection.slots.take(stream, () => queueMicrotask(() => this.#begin(call, response)));
    return message;
  };

  /** Ends idle connections, and each of the others with its answer. A connection that takes longer is cut. */
  async close(withinMs: number): Promise<void> {
    this.#isClosing = true;
    const cancel = this.#clock.after(withinMs, () => {
      for (const socket of this.#served.keys()) socket.destroy();
    });
    await new Promise<void>((resolve) => afterArrivals(this.#clock, resolve));
    this.#server.close();
    await this.#served.emptied();
    cancel();
  }

  /** Any other request with `Upgrade`, such as one for h2c, is served as if it had no such header. */
  #mayUpgrade({ method, url = '/', headers, socket }: IncomingMessage): boolean {
    const hasBody = Number(headers['content-length']) > 0 || 'transfer-encoding' in headers;
    if (method !== 'GET' || hasBody || headers.upgrade?.toLowerCase() !== 'websocket') return false;
    const [path = ''] = originForm(url).split('?', 1);
    const isOffered = this.#endpoint.routes.some(
      (each) => each.hasWebSockets && matches(each, path),
    );
    return isOffered && this.#served.get(socket)?.requests.isBusy === false;
  }

  /** Node makes no response for such a request. With one of our own, it passes the same checks as all others. */
  #upgraded(request: IncomingMessage, head: Buffer): void {
    const { socket } = request;
    socket.on('error', () => socket.destroy()).unshift(head);
    const response = new ServerResponse(request);
    response.shouldKeepAlive = false;
    response.assignSocket(socket);
    response.on('finish', () => socket.destroySoon());
    this.#arrived(response);
  }

  #arrived(response: HttpResponse): void {
    const served = this.#served.get(response.req.socket);
    if (served === undefined) return;
    const call = new HttpCall(this.#guard, served.connection, response);
    response.on('close', () => {
      call.gone();
      served.requests.ended();
      if (this.#isClosing) this.#server.closeIdleConnections();
    });
    served.requests.add(() => this.#begin(call, response));
  }

  #begin(call: HttpCall, response: HttpResponse): void {
    if (response.destroyed) return;
    if (this.#pages !== undefined && allowPage(call.message, response, this.#pages)) return;
    const fail = (thrown: unknown): void =>
      this.#respond(response, refusal(KeychainError.from(thrown)));
    try {
      const reply = this.#answer(call);
      if (reply instanceof Promise) {
        const answered = reply.then((ready) => this.#respond(response, ready), fail);
        if (call.message instanceof Http2Message) call.message.runsUntil(answered);
      } else if ('open' in reply) {
        call.lasts();
        reply.open(response);
      } else this.#respond(response, reply);
    } catch (thrown) {
      fail(thrown);
    }
  }

  #answer(call: HttpCall): ReturnType<Route['run']> {
    const { message } = call;
    const { routes, audit } = this.#endpoint;
    const url = originForm(message.url ?? '/');
    // Node sends no body in answer to HEAD.
    const method = message.method === 'HEAD' ? 'GET' : message.method;
    const mark = url.indexOf('?');
    const path = mark < 0 ? url : url.slice(0, mark);
    const route = routes.find((each) => each.method === method && matches(each, path));
    if (route === undefined) return notFound(routes, message, path);

    const foreign = route.isHealth ? undefined : this.#foreign(message, route);
    if (foreign !== undefined) {
      const { address } = call.connection.peer;
      audit?.({ verb: route.path, user: '', address, reason: foreign.reason });
      return refusal(foreign);
    }
    // The same callers may use a route and the method that it stands for.
    const stands = route.call?.path;
    const rule = stands !== undefined ? ruleFor(stands) : route.isHealth ? forAnybody : forClients;
    const refused = this.#guard.admit(call, stands ?? route.path, rule);
    if (refused !== undefined) return refusal(refused);

    const query = mark < 0 ? '' : url.slice(mark + 1);
    const request = { call, rest: path.slice(route.path.length), query };
    if (stands === undefined) return route.run(undefined, request);
    // The routes of operators answer once.
    return this.#guard.permit(call, stands).then(() => route.run(undefined, request) as HttpReply);
  }

  #foreign(message: HttpMessage, { isPublic }: Route): KeychainError | undefined {
    if (this.#pages === undefined) return undefined;
    return unlistedHost(message, this.#pages) ?? foreignPage(message, this.#pages, isPublic);
  }

  /** If an answer can't be sent, e.g. because of a header that HTTP has no letters for, only this answer fails, not the process. */
  #respond(response: HttpResponse, reply: HttpReply): void {
    try {
      send(response, reply, this.#isClosing);
    } catch (thrown) {
      if (response.headersSent) response.destroy();
      else send(response, refusal(KeychainError.from(thrown)), this.#isClosing);
    }
  }
}

/**
 * The path and query of a request line. A client may send a whole URL, as to a forward proxy (RFC 9112, 3.2.2): every server has
 * to take it.
 */
export function originForm(target: string): string {
  if (target.startsWith('/')) return target;
  const path = /^https?:\/\/[^/?]*(.*)$/i.exec(target)?.[1];
  if (path === undefined) return target;
  return path.startsWith('/') ? path : `/${path}`;
}

/** Compares the path as it was sent: nothing is decoded or normalised. */
function matches(route: Route, path: string): boolean {
  if (!path.startsWith(route.path)) return false;
  return path === route.path || (route.path !== '/' && route.path.endsWith('/'));
}

function notFound(routes: readonly Route[], { method }: HttpMessage, path: string): HttpReply {
  const reply = refusal(new KeychainError('ROUTE_NOT_FOUND', `there is no ${method} ${path}`));
  const allowed = routes.filter((route) => matches(route, path)).map((route) => route.method);
  if (allowed.length === 0) return reply;
  return { ...reply, status: 405, headers: { allow: allowed.join(', ') } };
}

/** @param isLast the connection closes with this answer */
function send(response: HttpResponse, reply: HttpReply, isLast: boolean): void {
  const { status, contentType, body, rest, headers } = reply;
  const message = response.req;
  const bytes = typeof body === 'string' ? Buffer.byteLength(body) : body.byteLength;
  // The rest of an unread body would be taken for the next request.
  const unread = !message.complete && message.readableFlowing === false;
  const lines: Record<string, string | number> = { 'content-type': contentType };
  if (rest === undefined) lines['content-length'] = bytes;
  Object.assign(lines, headers);
  if (unread || isLast) lines['connection'] = 'close';
  response.writeHead(status, lines);
  if (rest !== undefined) {
    response.setTimeout(stallMsMax, () => response.destroy()).write(body);
    // The status has left, so an error can only cut the response off.
    pipeline(rest, response).catch(() => response.destroy());
  } else if (typeof body === 'string' && bytes === body.length) {
    // If each character takes one byte, latin1 gives the same bytes, and Node need not look at each character.
    response.end(body, 'latin1');
  } else response.end(body);
  if (!message.complete && !unread) message.resume();
}

/**
 * The requests of one connection run one at a time. Answers go out in order: the answer to a later request would hold memory that the
 * first request may wait for. While requests wait, nothing more is read from the connection.
 */
class Pipeline {
  readonly #socket: Socket;
  #isBusy = false;
  #waiting: (() => void)[] = [];

  constructor(socket: Socket) {
    this.#socket = socket;
    // Node's server resumes reading after each request that it has read.
    socket.on('resume', () => {
      if (this.#waiting.length > 0) socket.pause();
    });
  }

  get isBusy(): boolean {
    return this.#isBusy;
  }

  /** Calls `begin` when it is the request's turn. Call `ended` once for each request that has begun. */
  add(begin: () => void): void {
    if (!this.#isBusy) {
      this.#isBusy = true;
      begin();
      return;
    }
    this.#waiting.push(begin);
    this.#socket.pause();
  }

  ended(): void {
    this.#isBusy = false;
    if (this.#socket.destroyed) this.#waiting = [];
    const next = this.#waiting.shift();
    if (next === undefined) return;
    if (this.#waiting.length === 0) this.#socket.resume();
    this.add(next);
  }
}
