import type { ServerResponse } from 'node:http';
import type { Clock } from '../../base/clock.js';
import type { HttpCall, HttpStream } from '../../net/http/route.js';
import { beginStream, isProxied, sendHeartbeats } from '../../net/http/streamed-answer.js';
import type { StreamMethod } from '../../rpc/method.js';
import { StreamChannel } from '../../wire/stream-channel.js';
import { toEtcdError } from '../errors.js';
import { errorJson, httpStatusOf } from './refusal.js';

/**
 * A stream over HTTP: the body has one request or several, each in a line, and each line of the answer has a message. A watch goes
 * on after the body.
 */
export function openStream(
  method: StreamMethod,
  call: HttpCall,
  body: () => Promise<string>,
  clock: Clock,
): HttpStream {
  return {
    open: (response) => {
      // JSON allows a space before the next message. etcd sends none, and a few clients parse each
      // chunk alone, so only a stream that a proxy would cut gets it.
      if (isProxied(response.req)) sendHeartbeats(response, clock, () => ' ');
      void serve(response, method, call, body);
    },
  };
}

async function serve(
  response: ServerResponse,
  method: StreamMethod,
  call: HttpCall,
  body: () => Promise<string>,
): Promise<void> {
  const { path, requestDeserialize, responseSerialize } = method.definition;
  const channel = new StreamChannel<unknown, unknown>(call.token);
  call.whenGone(() => channel.ended('the client is gone'));
  const refuse = (thrown: unknown): void => {
    const error = toEtcdError(thrown);
    if (response.headersSent) response.end(`{"error":${errorJson(error)}}\n`);
    else {
      response.writeHead(httpStatusOf(error), { 'content-type': 'application/json' });
      response.end(errorJson(error));
    }
  };
  try {
    const { encodeRequest, decodeResponse } = await import('./json-messages.js');
    const requests = requestsIn(await body()).map((text) =>
      requestDeserialize(Buffer.from(encodeRequest(path, text))),
    );
    channel.attach(
      {
        hasRoom: (underway) => underway === 0,
        write: (message, taken) => {
          beginStream(response, 'application/json');
          const bytes = responseSerialize(message);
          response.write(`{"result":${decodeResponse(path, bytes)}}\n`, taken);
        },
        end: (_reason, error) => {
          if (error === undefined) response.end();
          else refuse(error);
        },
      },
      call.guard.open(method, call, channel),
    );
    for (const request of requests) channel.arrived(request);
    channel.finished();
  } catch (thrown) {
    refuse(thrown);
  }
}

/** Clients write one JSON object, or one in each line. */
function requestsIn(body: string): readonly string[] {
  const lines = body.split('\n').filter((line) => line.trim() !== '');
  try {
    JSON.parse(lines[0] ?? '{}');
    return lines;
  } catch {
    return [body];
  }
}
