import type { Socket } from 'node:net';
import { gunzipSync, inflateSync } from 'node:zlib';
import { status } from '@grpc/grpc-js';
import { asBuffer } from '../../base/bytes.js';
import type { KeychainError } from '../../base/errors.js';
import { messageBytesMax } from '../../base/limits.js';
import type { Connection } from '../../rpc/call.js';
import type { Guard } from '../../rpc/guard.js';
import { type Method, StatusError, type StreamMethod } from '../../rpc/method.js';
import type { Arrival } from '../../rpc/request-memory.js';
import { isOfEtcd } from '../../rpc/rules.js';
import { StreamChannel } from '../../wire/stream-channel.js';
import { encodedHeaders } from '../hpack/header-encoder.js';
import { errorCode } from '../http2/codes.js';
import { headerOf } from '../http2/request-head.js';
import type { OpenStream } from '../http2/server.js';
import type { StreamOwner } from '../http2/stream.js';
import { peerOf } from '../tls/peer.js';
import { GrpcCall } from './call.js';
import { GrpcMessages } from './messages.js';
import { UnaryMessage } from './unary-message.js';

const otherMedia = encodedHeaders([[':status', '415']]);
const answered: StreamOwner = {
  data: () => undefined,
  ended: () => undefined,
  closed: () => undefined,
};

/** Serves the methods of a guard on streams of HTTP/2. Clients see no difference to grpc-js. */
export function serveGrpc(guard: Guard): OpenStream {
  const connections = new WeakMap<Socket, Connection>();
  return (stream, head, socket) => {
    if (headerOf(head, 'content-type')?.startsWith('application/grpc') !== true) {
      stream.end(otherMedia);
      return answered;
    }
    let connection = connections.get(socket);
    if (connection === undefined) {
      const http2 = stream.connection;
      connection = guard.connect(peerOf(socket), ({ message }) =>
        http2.end(errorCode.enhanceYourCalm, message),
      );
      connections.set(socket, connection);
    }
    const call = new GrpcCall(stream, head, connection);
    const method = guard.find(head.path);
    const refusal = guard.admit(call, head.path, method?.rule);
    if (refusal !== undefined) call.refuse(refusal);
    else if (method === undefined) {
      call.break(status.UNIMPLEMENTED, `The server does not implement the method ${head.path}`);
    } else if (!call.isOver) {
      return method.kind === 'stream' && method.definition.requestStream
        ? new ManyRequests(guard, method, call)
        : new OneRequest(guard, method, call);
    }
    return answered;
  };
}

/** The receiving side of a call with one request message. */
class OneRequest implements Arrival, StreamOwner {
  readonly #guard: Guard;
  readonly #method: Method;
  readonly #call: GrpcCall;
  readonly #bytesMax: number;
  readonly #body: UnaryMessage;
  heldBytes = 0;
  begunAtTick = 0;
  #request: unknown;
  #isRunning = false;

  constructor(guard: Guard, method: Method, call: GrpcCall) {
    this.#guard = guard;
    this.#method = method;
    this.#call = call;
    this.#bytesMax = (method.kind === 'unary' && method.limit?.bytesMax) || messageBytesMax;
    this.#body = new UnaryMessage(this.#bytesMax);
    guard.options.memory.requests.begin(this);
  }

  get connection(): object {
    return this.#call.connection;
  }

  data(part: Buffer): void {
    const call = this.#call;
    const arrived = this.#body.add(part);
    this.#guard.options.memory.requests.holds(this, this.#body.heldBytes);
    if (call.isOver) return;
    const { message, isCompressed } = this.#body;
    if (arrived === 'too large') this.#refuseLarge();
    else if (arrived === 'second message') this.#refuseCount('a second');
    else if (message !== undefined) {
      this.#request ??= decoded(call, this.#method, message, isCompressed, this.#bytesMax);
    }
  }

  ended(): void {
    this.#guard.options.memory.requests.end(this);
    const method = this.#method;
    const call = this.#call;
    if (this.#request === undefined) this.#refuseCount('no');
    if (call.isOver) return;
    if (method.kind === 'stream') {
      openChannel(this.#guard, method, call).arrived(this.#request);
      return;
    }
    this.#isRunning = true;
    try {
      Promise.resolve(this.#guard.run(method, call, this.#request)).then(
        (response) => this.#ran().respond(method.definition, response),
        (thrown: unknown) => this.#ran().refuse(thrown),
      );
    } catch (thrown) {
      this.#ran().refuse(thrown);
    }
  }

  closed(): void {
    this.#guard.options.memory.requests.end(this);
    this.#body.drop();
    // A method that runs on counts like an open stream, so that a client can't start any number of them by cancelling each.
    if (this.#isRunning) this.#call.stream.connection.abandoned += 1;
    this.#call.gone();
  }

  refuse(error: KeychainError): void {
    this.#call.refuse(error);
  }

  #ran(): GrpcCall {
    this.#isRunning = false;
    if (this.#call.isGone) this.#call.stream.connection.abandoned -= 1;
    return this.#call;
  }

  #refuseCount(count: 'no' | 'a second'): void {
    const why = `Received ${count} request message for server streaming method ${this.#call.head.path}`;
    this.#call.break(status.UNIMPLEMENTED, why);
  }

  #refuseLarge(): void {
    const { length, part } = this.#body;
    const limit = this.#method.kind === 'unary' ? this.#method.limit : undefined;
    if (limit !== undefined && length <= messageBytesMax) this.refuse(limit.refusal(length, part));
    else {
      const why = `Received message larger than max (${length} vs ${messageBytesMax})`;
      this.#call.break(status.RESOURCE_EXHAUSTED, why);
    }
  }
}

/** The receiving side of a call with many request messages. */
class ManyRequests implements Arrival, StreamOwner {
  readonly #guard: Guard;
  readonly #method: StreamMethod;
  readonly #call: GrpcCall;
  readonly #channel: StreamChannel<unknown, unknown>;
  readonly #messages = new GrpcMessages();
  heldBytes = 0;
  begunAtTick = 0;
  #isCounted = false;

  constructor(guard: Guard, method: StreamMethod, call: GrpcCall) {
    this.#guard = guard;
    this.#method = method;
    this.#call = call;
    this.#channel = openChannel(guard, method, call);
  }

  get connection(): object {
    return this.#call.connection;
  }

  data(part: Buffer): void {
    this.#messages.add(part);
    for (let request = this.#next(); request !== undefined; request = this.#next()) {
      this.#channel.arrived(request);
    }
    const { heldBytes } = this.#messages;
    if (this.#call.isOver || heldBytes === 0) return;
    const { requests } = this.#guard.options.memory;
    if (!this.#isCounted) requests.begin(this);
    this.#isCounted = true;
    requests.holds(this, heldBytes);
  }

  ended(): void {
    this.#uncount();
    this.#channel.finished();
  }

  closed(): void {
    this.#uncount();
    this.#messages.clear();
    this.#call.gone();
  }

  refuse(error: KeychainError): void {
    this.#call.refuse(error);
  }

  #next(): unknown {
    if (this.#call.isOver) return undefined;
    try {
      const message = this.#messages.next();
      if (message === undefined) return undefined;
      // Each message has its own time to arrive.
      this.#uncount();
      return decoded(
        this.#call,
        this.#method,
        message.bytes,
        message.isCompressed,
        messageBytesMax,
      );
    } catch (thrown) {
      this.#call.refuse(thrown);
      return undefined;
    }
  }

  #uncount(): void {
    if (this.#isCounted) this.#guard.options.memory.requests.end(this);
    this.#isCounted = false;
  }
}

/** Gives a stream to its method. One message is in the transport at a time, and the others wait in the channel. */
function openChannel(
  guard: Guard,
  method: StreamMethod,
  call: GrpcCall,
): StreamChannel<unknown, unknown> {
  const channel = new StreamChannel<unknown, unknown>(call.token);
  // The owner may be closing the channel just now, and has its own reason.
  call.whenGone(() => queueMicrotask(() => channel.ended('cancelled')));
  // Some clients send nothing before they have the headers. etcd sends them with its first message.
  if (!isOfEtcd(call.head.path)) call.begin();
  try {
    channel.attach(
      {
        hasRoom: (underway) => underway === 0,
        write: (message, taken) => call.write(method.definition, message, Infinity, taken),
        end: (_reason, error) => {
          call.ending = error ?? 'complete';
          if (error === undefined) call.succeed();
          else call.refuse(error);
        },
      },
      guard.open(method, call, channel),
    );
  } catch (thrown) {
    call.refuse(thrown);
  }
  return channel;
}

/** Undefined if the message is unreadable: the call is refused then. */
function decoded(
  call: GrpcCall,
  { definition }: Method,
  message: Uint8Array,
  isCompressed: boolean,
  bytesMax: number,
): unknown {
  try {
    const encoding = (isCompressed && call.header('grpc-encoding')) || 'identity';
    return definition.requestDeserialize(asBuffer(decompressed(message, encoding, bytesMax)));
  } catch (thrown) {
    if (thrown instanceof StatusError) call.refuse(thrown);
    else call.break(status.INTERNAL, 'Error deserializing request');
    return undefined;
  }
}

const decompressors = new Map([
  ['gzip', gunzipSync],
  ['deflate', inflateSync],
]);

/** Throws StatusError. @param bytesMax the work ends here, since a few bytes may stand for millions */
function decompressed(message: Uint8Array, encoding: string, bytesMax: number): Uint8Array {
  if (encoding === 'identity') return message;
  const decompress = decompressors.get(encoding);
  if (decompress === undefined) {
    const why = `Received message compressed with unsupported encoding "${encoding}"`;
    throw new StatusError(status.UNIMPLEMENTED, why);
  }
  try {
    return decompress(message, { maxOutputLength: bytesMax });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ERR_BUFFER_TOO_LARGE') {
      throw new StatusError(status.INTERNAL, 'Failed to decompress message');
    }
    const why = `Received message that decompresses to a size larger than ${bytesMax}`;
    throw new StatusError(status.RESOURCE_EXHAUSTED, why);
  }
}
