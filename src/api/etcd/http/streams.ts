import { type Clock, every } from '../../../base/clock.js';
import { KeychainError } from '../../../base/errors.js';
import type { HttpResponse } from '../../../net/http/exchange.js';
import type { HttpCall } from '../../../net/http/route.js';
import {
  beginStream,
  heartbeatMs,
  isProxied,
  sendHeartbeats,
} from '../../../net/http/streamed-answer.js';
import type { StreamMethod } from '../../../rpc/method.js';
import { StreamChannel } from '../../../rpc/streams/stream-channel.js';
import { lengthOf } from '../encoded.js';
import { EtcdError, failStream, toEtcdError } from '../errors.js';
import {
  errorJson,
  httpStatusOf,
  type JsonMessages,
  jsonMessages,
  streamErrorJson,
} from './answers.js';

/* The streams of etcd's gateway. Over HTTP, the body has the requests, and each line of the answer a response. Over WebSocket, each is a message. */

export interface GatewayStream {
  readonly method: StreamMethod;
  readonly call: HttpCall;
  readonly clock: Clock;
}

/** Where the responses go. */
interface Lines {
  /** @param line ends with a line break */
  write(line: Buffer | string, taken: () => void): void;
  end(error: EtcdError | undefined): void;
}

/** A watch goes on after the body. */
export async function serveOverHttp(
  stream: GatewayStream,
  response: HttpResponse,
  body: () => Promise<string>,
): Promise<void> {
  // JSON allows a space before the next message. etcd sends none, and a few clients parse each
  // chunk alone, so only a stream that a proxy would cut gets it.
  if (isProxied(response.req)) sendHeartbeats(response, stream.clock, () => ' ');
  const lines: Lines = {
    write: (line, taken) => {
      beginStream(response, 'application/json');
      response.write(line, taken);
    },
    end: (error) => {
      if (error === undefined) response.end();
      else if (response.headersSent) response.end(`${streamErrorJson(error)}\n`);
      else {
        response.writeHead(httpStatusOf(error), { 'content-type': 'application/json' });
        response.end(errorJson(error));
      }
    },
  };
  try {
    const messages = await jsonMessages();
    const requests = requestsIn(await body(), stream.method, messages);
    const channel = openChannel(stream, lines, messages);
    for (const request of requests) channel.arrived(request);
    channel.finished();
  } catch (thrown) {
    lines.end(toEtcdError(thrown));
  }
}

/** Rejects only if a module cannot be loaded. */
export async function serveOverWebSocket(
  stream: GatewayStream,
  messageBytesMax: number,
): Promise<void> {
  const { method, call, clock } = stream;
  const messages = await jsonMessages();
  const { acceptWebSocket } = await import('../../../net/http/web-socket.js');
  let channel: StreamChannel<unknown, unknown> | undefined;
  const refuse = (thrown: unknown): void => channel && failStream(channel, thrown);
  acceptWebSocket(call, {
    messageBytesMax,
    refuse,
    opened: (socket) => {
      if (isProxied(call.message)) call.whenGone(every(clock, heartbeatMs, () => socket.ping()));
      const lines: Lines = {
        write: (line, taken) => {
          const text = typeof line === 'string' ? line.slice(0, -1) : line.subarray(0, -1);
          socket.send(text, { binary: false }, taken);
        },
        end: (error) => {
          if (error !== undefined) socket.send(streamErrorJson(error));
          socket.close(1000);
        },
      };
      const open = openChannel(stream, lines, messages);
      channel = open;
      socket.on('message', (data) => {
        try {
          for (const request of requestsIn(String(data), method, messages)) open.arrived(request);
        } catch (thrown) {
          refuse(thrown);
        }
        if (method.definition.requestStream) return;
        socket.removeAllListeners('message');
        open.finished();
      });
    },
  });
}

/** Throws if one of them is malformed. */
function requestsIn(
  text: string,
  { definition }: StreamMethod,
  { encodeRequests }: JsonMessages,
): readonly unknown[] {
  const all = encodeRequests(definition.path, text);
  return (definition.requestStream ? all : all.slice(0, 1)).map((bytes) =>
    definition.requestDeserialize(Buffer.from(bytes)),
  );
}

/** If the method refuses the stream, the lines end with its error, and the channel is closed. */
function openChannel(
  { method, call }: GatewayStream,
  lines: Lines,
  { decodeResponse, sharedLine }: JsonMessages,
): StreamChannel<unknown, unknown> {
  const { definition } = method;
  const channel = new StreamChannel<unknown, unknown>(call.token, call.connection.peer.address);
  call.whenGone(() => channel.ended('the client is gone'));
  const lineOf = (message: unknown): Buffer | string => {
    const pieces = definition.responsePieces?.(message);
    const bytes = pieces ?? [definition.responseSerialize(message)];
    call.onSent?.(lengthOf(bytes));
    return pieces
      ? sharedLine(definition.path, pieces)
      : `{"result":${decodeResponse(definition.path, bytes[0] as Uint8Array)}}\n`;
  };
  try {
    channel.attach(
      {
        hasRoom: (underway) => underway === 0,
        write: (message, taken) => lines.write(lineOf(message), taken),
        end: (_reason, error) => {
          call.ending = error ?? 'complete';
          // `failStream` keeps etcd's own error as the cause.
          lines.end(error?.cause instanceof EtcdError ? error.cause : error && toEtcdError(error));
        },
      },
      call.guard.open(method, call, channel),
    );
  } catch (thrown) {
    channel.ended(KeychainError.from(thrown).message);
    lines.end(toEtcdError(thrown));
  }
  return channel;
}
