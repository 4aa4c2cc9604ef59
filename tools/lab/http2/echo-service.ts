import type { Socket } from 'node:net';
import type { ServerDuplexStream, ServerUnaryCall, sendUnaryData } from '@grpc/grpc-js';
import { GrpcCalls } from '../../../src/net/grpc/server.js';
import { Arriving } from '../../../src/rpc/request-memory.js';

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
export function echoCalls(
  later: (answer: () => void) => void,
  arriving = new Arriving(),
): GrpcCalls {
  const definition = {
    say: { path: echoPaths.unary, requestStream: false, responseStream: false, ...bytes },
    talk: { path: echoPaths.stream, requestStream: true, responseStream: true, ...bytes },
  };
  const implementation = {
    say: ({ request }: ServerUnaryCall<Buffer, Buffer>, callback: sendUnaryData<Buffer>) =>
      later(() => callback(null, request)),
    talk: (call: ServerDuplexStream<Buffer, Buffer>) => {
      // However late the answers come, their order is that of the messages.
      const answers: (() => void)[] = [];
      const inOrder = (answer: () => void): void => {
        answers.push(answer);
        later(() => answers.shift()?.());
      };
      call.on('data', (message: Buffer) => inOrder(() => call.write(message)));
      call.on('end', () => inOrder(() => call.end()));
    },
  };
  return new GrpcCalls({
    services: [{ definition, implementation }],
    ...{ direct: undefined, access: undefined, arriving, sentBytesMax: Number.POSITIVE_INFINITY },
  });
}

/** For connections without a socket. */
export const noSocket = {} as Socket;
