import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { status } from '@grpc/grpc-js';
import { type HttpReply, type Route, tokenOf, traceOf } from '../../api/rest/route.js';
import { noBytes } from '../../base/bytes.js';
import type { Cancel } from '../../base/clock.js';
import { readJsonBody, txnSlackBytes } from '../../net/http/body.js';
import type { Call } from '../call.js';
import type { Calls } from '../client-call.js';
import { EtcdError, toEtcdError } from '../errors.js';
import { sizeFault } from '../request-size.js';
import { newestRevision } from '../revision.js';
import type { ServedCalls } from '../served-calls.js';
import type { UnaryCall } from '../unary-calls.js';
import { clusterVersion, etcdVersion, storageVersion } from '../version.js';
import { methodPath } from './paths.js';
import { errorJson, httpStatusOf } from './refusal.js';
import { openStream } from './streams.js';

const version = { etcdserver: etcdVersion, etcdcluster: clusterVersion, storage: storageVersion };

/** etcd's API over HTTP: JSON below /v3/, and what clients ask before they use it. */
export function httpRoutes(calls: Calls, { unary, streams }: ServedCalls): readonly Route[] {
  const callsByPath = new Map(unary.map((each) => [each.method.path, each]));
  const streamsByPath = new Map(streams.map((each) => [each.method.path, each]));
  const run: Route['run'] = (context, { message, rest }) => {
    const path = methodPath(rest);
    if (path === undefined) return refused(new EtcdError(status.NOT_FOUND, 'Not Found'));
    const body = async (): Promise<string> =>
      Buffer.from(await readJsonBody(message, context, txnSlackBytes)).toString();
    const refusal = context.security?.access.refusal(message.socket, path);
    if (refusal !== undefined) return refused(toEtcdError(refusal));
    const stream = streamsByPath.get(path);
    if (stream !== undefined) return openStream(stream, tokenOf(message), body, context.clock);
    const call = callsByPath.get(path);
    if (call === undefined) {
      return refused(new EtcdError(status.UNIMPLEMENTED, `unknown method ${path}`));
    }
    const address = message.headers.host ?? '';
    const whenGone = (listener: () => void): Cancel => whenClosed(message.socket, listener);
    const { trace, headers } = traceOf(message, context.random);
    const begin = (): Call => {
      const token = tokenOf(message);
      const hasTls = message.socket instanceof TLSSocket;
      return calls.begin({ leftMs: undefined, trace, token, address, hasTls, whenGone });
    };
    return answer(call, body, begin).then((reply) => ({ ...reply, headers }));
  };
  return [
    { method: 'POST', path: '/v3/', run },
    { method: 'GET', path: '/v3/', run: (_context, { rest }) => notAllowed(rest) },
    { method: 'GET', path: '/version', run: () => json(version) },
    { method: 'GET', path: '/health', isHealth: true, run: () => health(calls) },
  ];
}

function whenClosed(socket: Socket, listener: () => void): Cancel {
  if (socket.destroyed) listener();
  else socket.once('close', listener);
  return () => socket.off('close', listener);
}

async function answer(
  { method, run }: UnaryCall,
  body: () => Promise<string>,
  begin: () => Call,
): Promise<HttpReply> {
  const { path } = method;
  try {
    const { encodeRequest, decodeResponse } = await import('./json-messages.js');
    const asked = Buffer.from(encodeRequest(path, await body()));
    const fault = sizeFault(asked.byteLength);
    if (fault !== undefined) throw fault;
    const response = await run(begin(), method.requestDeserialize(asked));
    return reply(200, decodeResponse(path, method.responseSerialize(response)));
  } catch (thrown) {
    return refused(toEtcdError(thrown));
  }
}

/** The chain answers a strong read. */
async function health(calls: Calls): Promise<HttpReply> {
  try {
    await newestRevision(
      calls.begin({ leftMs: undefined, trace: noBytes, token: undefined, address: '' }),
    );
    return json({ health: 'true', reason: '' });
  } catch (thrown) {
    const reason = `RANGE ERROR:${toEtcdError(thrown).message}`;
    return { ...json({ health: 'false', reason }), status: 503 };
  }
}

function notAllowed(rest: string): HttpReply {
  return refused(
    methodPath(rest) === undefined
      ? new EtcdError(status.NOT_FOUND, 'Not Found')
      : new EtcdError(status.UNIMPLEMENTED, 'Method Not Allowed'),
  );
}

function refused(error: EtcdError): HttpReply {
  return reply(httpStatusOf(error), errorJson(error));
}

function json(value: unknown): HttpReply {
  return reply(200, JSON.stringify(value));
}

function reply(status: number, body: string): HttpReply {
  return { status, contentType: 'application/json', body };
}
