import { status } from '@grpc/grpc-js';
import { noBytes } from '../../base/bytes.js';
import type { Clock } from '../../base/clock.js';
import { type OperationLimits, pageBytesMax } from '../../data/limits.js';
import { KVService } from '../../gen/etcdserverpb/kv.js';
import { readJsonBody, txnSlackBytes } from '../../net/http/body.js';
import type { HttpCall, HttpReply, Route } from '../../net/http/route.js';
import { bytesOf, EncodedMessage, type UnaryMethod } from '../../rpc/method.js';
import type { Calls } from '../client-call.js';
import { EtcdError, etcdError, toEtcdError } from '../errors.js';
import { newestRevision } from '../revision.js';
import { clusterVersion, etcdVersion, storageVersion } from '../version.js';
import { methodPath } from './paths.js';
import { errorJson, httpStatusOf } from './refusal.js';
import { openStream } from './streams.js';

/** Bytes of a response that is put together in memory, to make JSON of it. */
const answerBytesMax = 64 << 20;

/** The responses that are sent in parts, each with its long field. */
const listFields: Readonly<Record<string, string>> = {
  [KVService.range.path]: 'kvs',
  [KVService.deleteRange.path]: 'prev_kvs',
};

const version = { etcdserver: etcdVersion, etcdcluster: clusterVersion, storage: storageVersion };

/** etcd's API over HTTP: JSON below /v3/, and what clients ask before they use it. */
export function httpRoutes(calls: Calls, clock: Clock, limits: OperationLimits): readonly Route[] {
  const run: Route['run'] = (_, { call, rest }) => {
    const path = methodPath(rest);
    if (path === undefined) return refused(new EtcdError(status.NOT_FOUND, 'Not Found'));
    const method = call.guard.find(path);
    if (method === undefined) {
      return refused(new EtcdError(status.UNIMPLEMENTED, `unknown method ${path}`));
    }
    // The route is open to clients. A method for fewer callers is admitted by its own rule.
    const refusal = method.rule?.isForClients
      ? undefined
      : call.guard.admit(call, path, method.rule);
    if (refusal !== undefined) return refused(toEtcdError(refusal));
    const body = async (): Promise<string> =>
      Buffer.from(await readJsonBody(call, limits, txnSlackBytes)).toString();
    return method.kind === 'stream'
      ? openStream(method, call, body, clock)
      : answer(method, call, body);
  };
  return [
    { method: 'POST', path: '/v3/', run },
    { method: 'GET', path: '/v3/', run: (_context, { rest }) => notAllowed(rest) },
    { method: 'GET', path: '/version', run: () => json(version) },
    { method: 'GET', path: '/health', isHealth: true, run: () => health(calls) },
  ];
}

async function answer(
  method: UnaryMethod,
  call: HttpCall,
  body: () => Promise<string>,
): Promise<HttpReply> {
  const { definition } = method;
  try {
    const { encodeRequest, decodeResponse, listResponse } = await import('./json-messages.js');
    const request = definition.requestDeserialize(
      Buffer.from(encodeRequest(definition.path, await body())),
    );
    const response = await call.guard.run(method, call, request);
    if (response instanceof EncodedMessage) {
      const { bytes, parts } = response;
      const list = listFields[definition.path];
      if (list !== undefined && bytes > pageBytesMax && !(parts instanceof Uint8Array)) {
        return { ...reply(200, '{'), rest: listResponse(definition.path, list, parts) };
      }
      if (bytes > answerBytesMax) throw etcdError('answerTooLarge');
    }
    return reply(200, decodeResponse(definition.path, await bytesOf(definition, response)));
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
