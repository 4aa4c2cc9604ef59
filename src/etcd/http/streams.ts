import type { ServerResponse } from 'node:http';
import type { HttpStream } from '../../api/rest/route.js';
import type { Clock } from '../../base/clock.js';
import { beginStream, isProxied, sendHeartbeats } from '../../net/http/streamed-answer.js';
import { StreamChannel } from '../../wire/stream-channel.js';
import { toEtcdError } from '../errors.js';
import type { StreamCall } from '../stream-calls.js';
import { errorJson, httpStatusOf } from './refusal.js';

/**
 * A stream over HTTP: the body has one request or several, each in a line, and each line of the answer has a message. A watch goes
 * on after the body.
 */
export function openStream(
  call: StreamCall,
  token: string | undefined,
  body: () => Promise<string>,
  clock: Clock,
): HttpStream {
  const channel = new StreamChannel<unknown, unknown>(token);
  return {
    open: (response) => {
      // JSON allows a space before the next message. etcd sends none, and a few clients parse each
      // chunk alone, so only a stream that a proxy would cut gets it.
      if (isProxied(response.req)) sendHeartbeats(response, clock, () => ' ');
      void serve(response, call, channel, body);
    },
  };
}

async function serve(
  response: ServerResponse,
  { method, accept }: StreamCall,
  channel: StreamChannel<unknown, unknown>,
  body: () => Promise<string>,
): Promise<void> {
  const { path } = method;
  response.on('close', () => channel.ended('the client is gone'));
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
      method.requestDeserialize(Buffer.from(encodeRequest(path, text))),
    );
    channel.attach(
      {
        hasRoom: (underway) => underway === 0,
        write: (message, taken) => {
          beginStream(response, 'application/json');
          const bytes = method.responseSerialize(message);
          response.write(`{"result":${decodeResponse(path, bytes)}}\n`, taken);
        },
        end: (_reason, error) => {
          if (error === undefined) response.end();
          else refuse(error);
        },
      },
      accept(channel),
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
