import type { Socket } from 'node:net';
import { serveGrpc } from '../../../src/net/grpc/server.js';
import type { OpenStream } from '../../../src/net/http2/server.js';
import { Guard } from '../../../src/rpc/guard.js';
import { stream, unary } from '../../../src/rpc/method.js';
import { guardParts } from '../base/listener.js';

function raw(bytes: unknown): Buffer {
  return bytes as Buffer;
}

const bytes = {
  requestSerialize: raw,
  requestDeserialize: raw,
  responseSerialize: raw,
  responseDeserialize: raw,
};

export const echoPaths = { unary: '/lab.Echo/Say', stream: '/lab.Echo/Talk' } as const;

/** Answers each message with the same message. @param later calls the given function now or at any later time */
export function echoCalls(later: (answer: () => void) => void): OpenStream {
  const say = { path: echoPaths.unary, requestStream: false, responseStream: false, ...bytes };
  const talk = { path: echoPaths.stream, requestStream: true, responseStream: true, ...bytes };
  const methods = [
    unary(say, (_call, request) => new Promise<Buffer>((resolve) => later(() => resolve(request)))),
    stream(talk, (_call, channel) => {
      // However late the answers come, their order is that of the messages.
      const answers: (() => void)[] = [];
      const inOrder = (answer: () => void): void => {
        answers.push(answer);
        later(() => answers.shift()?.());
      };
      return {
        message: (message) => inOrder(() => channel.send(message)),
        finished: () => inOrder(() => channel.close('all is answered')),
        closed: () => undefined,
      };
    }),
  ];
  return serveGrpc(new Guard({ methods, ...guardParts() }));
}

/** For connections without a socket. */
export const noSocket = { once: () => undefined } as unknown as Socket;
