import type { Socket } from 'node:net';
import { gunzipSync, inflateSync } from 'node:zlib';
import { status } from '@grpc/grpc-js';
import { copyOf, uint32At, unpooled } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { messageBytesMax } from '../../base/limits.js';
import type { Connection } from '../../rpc/call.js';
import type { Guard } from '../../rpc/guard.js';
import { type Method, StatusError, type StreamMethod, type UnaryMethod } from '../../rpc/method.js';
import type { Arrival, RequestShare } from '../../rpc/request-memory.js';
import { isOfEtcd } from '../../rpc/rules.js';
import { StreamChannel } from '../../rpc/streams/stream-channel.js';
import { encodedHeaders } from '../hpack/header-encoder.js';
import { errorCode } from '../http2/frames.js';
import { headerOf } from '../http2/request-head.js';
import type { OpenStream } from '../http2/server.js';
import type { Http2Stream, StreamOwner } from '../http2/stream.js';
import { FrameCutter } from '../socket/frame-cutter.js';
import { peerOf } from '../tls/peer.js';
import { GrpcCall, messageHeadBytes } from './call.js';

const otherMedia = encodedHeaders([[':status', '415']]);
export const answered: StreamOwner = {
  data: () => undefined,
  ended: () => undefined,
  closed: () => undefined,
};

export function isGrpc(contentType: string | undefined): boolean {
  return contentType?.startsWith('application/grpc') === true;
}

/** Serves a stream that carries no gRPC. */
export type OpenOther = (...asked: [...Parameters<OpenStream>, Connection]) => StreamOwner;

function refuseOther(stream: Http2Stream): StreamOwner {
  stream.end(otherMedia);
  return answered;
}

/** Serves the methods of a guard on streams of HTTP/2. Clients see no difference to grpc-js. */
export function serveGrpc(guard: Guard, other: OpenOther = refuseOther): OpenStream {
  const connections = new WeakMap<Socket, Connection>();
  return (stream, head, socket) => {
    let connection = connections.get(socket);
    if (connection === undefined) {
      const http2 = stream.connection;
      connection = guard.connect(peerOf(socket), ({ message }) =>
        http2.end(errorCode.enhanceYourCalm, message),
      );
      connections.set(socket, connection);
      const { account } = connection;
      socket.once('close', () => account.close());
    }
    if (!isGrpc(headerOf(head, 'content-type'))) return other(stream, head, socket, connection);
    const call = new GrpcCall(stream, head, connection);
    const method = guard.find(head.path);
    const refusal = guard.admit(call, head.path, method?.rule);
    if (refusal !== undefined) call.refuse(refusal);
    else if (method === undefined) {
      call.break(status.UNIMPLEMENTED, `The server does not implement the method ${head.path}`);
    } else if (!call.isOver) return new Requests(guard, method, call);
    return answered;
  };
}

/** The receiving side of a call. */
class Requests implements Arrival, StreamOwner {
  readonly #guard: Guard;
  readonly #method: Method;
  readonly #call: GrpcCall;
  readonly #bytesMax: number;
  readonly #reader = new FrameCutter(messageHeadBytes, (bytes, at) => this.#lengthAt(bytes, at));
  /** Of a method with many requests. The one request of any other method waits for the end of the body. */
  readonly #channel: StreamChannel<unknown, unknown> | undefined;
  #request: unknown;
  #requestBytes = 0;
  #isRunning = false;
  readonly share: RequestShare;
  heldBytes = 0;
  heardAtTick = 0;

  constructor(guard: Guard, method: Method, call: GrpcCall) {
    this.#guard = guard;
    this.#method = method;
    this.#call = call;
    this.share = call.connection.account.requests;
    this.#bytesMax = (method.kind === 'unary' && method.limit?.bytesMax) || messageBytesMax;
    if (method.kind === 'stream') call.errorOf = method.errorOf;
    if (method.kind === 'stream' && method.definition.requestStream) {
      this.#channel = openChannel(guard, method, call);
    } else guard.options.memory.requests.begin(this);
  }

  data(part: Buffer): void {
    const reader = this.#reader;
    let isNew = false;
    reader.add(part);
    for (let request = this.#next(part); request !== undefined; request = this.#next(part)) {
      isNew = true;
      if (this.#channel !== undefined) this.#channel.arrived(request);
      else if (this.#request !== undefined) this.#refuseCount('a second');
      else {
        this.#request = request;
        this.#requestBytes = reader.end - reader.begin;
      }
    }
    if (this.#call.isOver) reader.clear();
    const { requests } = this.#guard.options.memory;
    if (this.#channel === undefined) {
      requests.holds(this, reader.heldBytes + this.#requestBytes, part.length);
    } else requests.holdsMessage(this, reader.heldBytes, isNew, part.length);
    const { stream } = this.#call;
    // A short request may be complete before its turn comes.
    if (isNew && stream.isHeld) stream.allow(0);
    if (reader.lackingBytes === 0) return;
    requests.reserve(this, reader.begunBytes, () => stream.allow(reader.lackingBytes));
    if (requests.isWaiting(this)) stream.hold(requests.isCrowded(this));
  }

  ended(): void {
    const { requests } = this.#guard.options.memory;
    const { stream } = this.#call;
    if (this.#call.isOver || this.#channel !== undefined) {
      requests.end(this);
      if (!this.#call.isOver) this.#channel?.finished();
    } else if (this.#request === undefined) this.#refuseCount('no');
    else if (!stream.connection.slots.take(stream, () => this.#start())) {
      requests.queued(this);
      stream.hold(requests.isCrowded(this));
    }
  }

  #start(): void {
    const method = this.#method;
    this.#call.stream.allow(0);
    this.#guard.options.memory.requests.runs(this);
    if (method.kind === 'unary') void this.#run(method);
    else openChannel(this.#guard, method, this.#call).arrived(this.#request);
  }

  closed(): void {
    const { stream } = this.#call;
    this.#reader.clear();
    // A method that runs on keeps its slot and its memory, so that a client can't start any number of them by cancelling each.
    if (this.#isRunning) stream.connection.slots.abandoned += 1;
    else this.#guard.options.memory.requests.end(this);
    this.#call.gone();
  }

  refuse(error: KeychainError): void {
    this.#call.refuse(error);
  }

  async #run(method: UnaryMethod): Promise<void> {
    this.#isRunning = true;
    try {
      const response = await this.#guard.run(method, this.#call, this.#request);
      this.#ran().respond(method.definition, response);
    } catch (thrown) {
      this.#ran().refuse(thrown);
    }
  }

  #ran(): GrpcCall {
    const wasAbandoned = this.#isRunning && this.#call.isGone;
    this.#isRunning = false;
    this.#guard.options.memory.requests.end(this);
    if (wasAbandoned) this.#call.stream.connection.slots.abandonedEnded();
    return this.#call;
  }

  /** Undefined if no further message is complete, or if it is unreadable: the call is refused then. */
  #next(part: Buffer): unknown {
    const call = this.#call;
    const reader = this.#reader;
    try {
      if (call.isOver || !reader.next()) return undefined;
      const isCompressed = reader.bytes[reader.head] === 1;
      const encoding = (isCompressed && call.header('grpc-encoding')) || 'identity';
      const { definition, kind } = this.#method;
      let message = reader.payload;
      // A request refers to its bytes, and the part belongs to the socket. A watch lasts: it must not hold a whole pool of Node.
      if (kind === 'stream') message = unpooled(message);
      else if (reader.bytes === part) message = copyOf(message);
      return definition.requestDeserialize(decompressed(message, encoding, this.#bytesMax));
    } catch (thrown) {
      const isKnown = thrown instanceof StatusError || thrown instanceof KeychainError;
      const error = isKnown ? thrown : undecodable(thrown);
      this.#guard.options.unread?.(call, error);
      call.refuse(error);
      return undefined;
    }
  }

  /** A message that is too large is refused by its head, before its bytes are kept. */
  #lengthAt(bytes: Buffer, head: number): number {
    const length = uint32At(bytes, head + 1);
    if (length <= this.#bytesMax) return length;
    if (this.#method.kind === 'unary' && this.#method.limit && length <= messageBytesMax) {
      throw this.#method.limit.refusal(length, bytes.subarray(head + messageHeadBytes));
    }
    const why = `Received message larger than max (${length} vs ${messageBytesMax})`;
    throw new StatusError(status.RESOURCE_EXHAUSTED, why);
  }

  #refuseCount(count: 'no' | 'a second'): void {
    const why = `Received ${count} request message for server streaming method ${this.#call.head.path}`;
    this.#call.break(status.UNIMPLEMENTED, why);
  }
}

/** grpc-js answers INTERNAL, which would leave the outcome of a write in doubt. */
function undecodable(thrown: unknown): KeychainError {
  const { message } = KeychainError.from(thrown);
  return new KeychainError('BAD_REQUEST', `the request cannot be decoded: ${message}`);
}

/** Gives a stream to its method. Its messages of one turn leave in one write; if the client falls behind, they wait in the channel. */
function openChannel(
  guard: Guard,
  method: StreamMethod,
  call: GrpcCall,
): StreamChannel<unknown, unknown> {
  const channel = new StreamChannel<unknown, unknown>(call.token, call.connection.peer.address);
  // The owner may be closing the channel just now, and has its own reason.
  call.whenGone(() => queueMicrotask(() => channel.ended('cancelled')));
  // Some clients send nothing before they have the headers. etcd sends them with its first message.
  if (!isOfEtcd(call.head.path)) call.begin();
  try {
    channel.attach(
      {
        hasRoom: (underway) => underway === 0 || call.hasRoom,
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

const decompressors = new Map([
  ['gzip', gunzipSync],
  ['deflate', inflateSync],
]);

/** Throws StatusError. @param bytesMax the work ends here, since a few bytes may stand for millions */
function decompressed(message: Buffer, encoding: string, bytesMax: number): Buffer {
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
