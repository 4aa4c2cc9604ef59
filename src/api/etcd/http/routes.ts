import { status } from '@grpc/grpc-js';
import type { Clock } from '../../../base/clock.js';
import { type OperationLimits, pageBytesMax } from '../../../model/operations/limits.js';
import { jsonBytesMax, readJsonBody, txnSlackBytes } from '../../../net/http/body.js';
import { type HttpCall, type HttpReply, json, type Route } from '../../../net/http/route.js';
import { bytesOf, EncodedMessage, type UnaryMethod } from '../../../rpc/method.js';
import { clusterVersion, etcdVersion, storageVersion } from '../call.js';
import { EtcdError, toEtcdError } from '../errors.js';
import { errorJson, httpStatusOf, jsonMessages } from './answers.js';
import { methodPath } from './paths.js';
import { serveOverHttp, serveOverWebSocket } from './streams.js';

const version = { etcdserver: etcdVersion, etcdcluster: clusterVersion, storage: storageVersion };

/** etcd's API over HTTP: JSON below /v3/, and what clients ask before they use it. */
export function httpRoutes(clock: Clock, limits: OperationLimits): readonly Route[] {
  const run: Route['run'] = (_, { call, rest }) => {
    const path = methodPath(rest);
    if (path === undefined) return refused(new EtcdError(status.NOT_FOUND, 'Not Found'));
    const method = call.guard.find(path);
    if (call.message.method !== 'POST' && !(call.isWebSocket && method?.kind === 'stream'))
      return refused(new EtcdError(status.UNIMPLEMENTED, 'Method Not Allowed'));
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
    if (method.kind === 'unary') return answer(method, call, body);
    const stream = { method, call, clock };
    const bytesMax = jsonBytesMax(limits, txnSlackBytes);
    return {
      open: (response) => {
        if (call.isWebSocket) serveOverWebSocket(stream, bytesMax).catch(() => response.destroy());
        else void serveOverHttp(stream, response, body);
      },
    };
  };
  return [
    ...['/v3/', '/v3beta/'].flatMap((path): Route[] => [
      { method: 'POST', path, run },
      { method: 'GET', path, hasWebSockets: true, run },
    ]),
    { method: 'GET', path: '/version', isPublic: true, run: () => json(JSON.stringify(version)) },
  ];
}

async function answer(
  method: UnaryMethod,
  call: HttpCall,
  body: () => Promise<string>,
): Promise<HttpReply> {
  const { definition } = method;
  try {
    const { encodeRequest, decodeResponse, responseInParts } = await jsonMessages();
    const request = definition.requestDeserialize(
      Buffer.from(encodeRequest(definition.path, await body())),
    );
    const response = await call.guard.run(method, call, request);
    if (response instanceof EncodedMessage) {
      const { bytes, parts } = response;
      if (bytes > pageBytesMax && !(parts instanceof Uint8Array)) {
        const rest = responseInParts(definition.path, bytes, fetchedBy(call, parts));
        return { ...json('{'), rest };
      }
    }
    return json(decodeResponse(definition.path, await bytesOf(definition, response)));
  } catch (thrown) {
    return refused(toEtcdError(thrown));
  }
}

/** Tells the budget of each part that the client takes, so that a long answer is not cut off as idle. */
async function* fetchedBy<Part>(call: HttpCall, parts: AsyncIterable<Part>): AsyncIterable<Part> {
  for await (const part of parts) {
    yield part;
    call.connection.account.responses.fetched();
  }
}

function refused(error: EtcdError): HttpReply {
  return { ...json(errorJson(error)), status: httpStatusOf(error) };
}
