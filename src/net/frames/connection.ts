import type { Socket } from 'node:net';
import { allocate, lengthOf, setUint32, uint32At } from '../../base/bytes.js';
import { afterTurn } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { messageBytesMax } from '../../base/limits.js';
import { type ProcessIntroduction, StreamClosing } from '../../gen/keychaindb/v1/stream.js';
import type { Said } from '../../rpc/handshake.js';
import type { CloseReason } from '../../rpc/streams/channel.js';
import { toOperationError } from '../../rpc/streams/operation-error.js';
import type { MessageStream, StreamChannel } from '../../rpc/streams/stream-channel.js';
import { FrameCutter } from '../socket/frame-cutter.js';
import { endGently, owned, takeOver, write } from '../socket/sockets.js';

/**
 * The kinds of frames, by their first byte. HTTP/1.1, HTTP/2 and TLS begin with other bytes, in both directions: so each end
 * of a connection sees in the first five bytes whether the other end speaks frames.
 */
export const frameKind = { opening: 1, opened: 2, message: 3, closing: 4 } as const;

export type FrameKind = (typeof frameKind)[keyof typeof frameKind];

export interface Frame {
  readonly kind: number;
  readonly body: Buffer;
}

/** The body of a frame to send, whole or in pieces. */
type Body = Uint8Array | readonly Uint8Array[];

/** One byte for the kind, four for the length of the body. */
export const frameHeadBytes = 5;

export function isFrameKind(byte: number | undefined): boolean {
  return byte !== undefined && byte >= frameKind.opening && byte <= frameKind.closing;
}

/** Writes a head at the start of `target`. */
export function writeHead(target: Buffer, kind: FrameKind, bodyBytes: number): void {
  target[0] = kind;
  setUint32(target, 1, bodyBytes);
}

/** Its `next` throws BAD_REQUEST if the bytes can't be read any further. */
export function frameReader(trustedBytes = 0): FrameCutter {
  return new FrameCutter(frameHeadBytes, bodyBytesAt, trustedBytes);
}

function bodyBytesAt(bytes: Buffer, head: number): number {
  if (!isFrameKind(bytes[head])) {
    throw new KeychainError('BAD_REQUEST', 'the other end sends no frames');
  }
  const length = uint32At(bytes, head + 1);
  if (length <= messageBytesMax) return length;
  const message = `a message has ${length} bytes and the limit is ${messageBytesMax}: send less at once`;
  throw new KeychainError('BAD_REQUEST', message);
}

/** How the owner of a connection handles its events. Nothing is called after `closed` or `lost`, or after the owner closed. */
export interface FrameHandler {
  frame(frame: Frame): void;
  /** The other end has closed the stream, and says why. All of its frames have arrived. */
  closed(closing: StreamClosing): void;
  /** The connection ended without a reason from the other end, or the other end sends no frames. */
  lost(why: string): void;
  /**
   * Called for each chunk that ends inside a frame, and when this frame is complete.
   * @param bytes memory that the incomplete frame holds; 0: there is none
   * @param isNew the frame began in the last chunk
   */
  holds?(bytes: number, isNew: boolean): void;
}

/** Bytes that may wait in the socket before further messages wait in their channel. */
const unsentBytesMax = 64 << 10;
/** A frame below this many bytes is copied to one buffer with its head: a system call takes fewer buffers then. */
const copiedBytesMax = 16 << 10;
/** Milliseconds of silence after which the kernel asks whether the other machine is still there. */
const keepAliveMs = 10_000;

/** A turn often sends on several connections. They share one callback, which costs more than a small frame. */
function shared(schedule: (run: () => void) => void): (work: () => void) => void {
  let due: (() => void)[] = [];
  const run = (): void => {
    const all = due;
    due = [];
    for (const work of all) work();
  };
  return (work) => {
    if (due.push(work) === 1) schedule(run);
  };
}

const inMicrotask = shared(afterTurn);
const inLaterTurn = shared(setImmediate);

/** A TCP connection that carries frames. Frames that are sent before the next microtask leave in one write. */
export class FrameConnection {
  readonly socket: Socket;
  readonly #handler: FrameHandler;
  readonly #reader: FrameCutter;
  #isOver = false;
  #isHolding = false;
  /** The bytes of the frames for the next write, and the callbacks of their senders. */
  #unsent: Uint8Array[] = [];
  #taken: (() => void)[] = [];
  #unsentBytes = 0;

  /**
   * @param given is replaced by `socket`
   * @param trustedBytes a frame up to this size gets its memory when its head arrives
   */
  constructor(given: Socket, handler: FrameHandler, trustedBytes = 0) {
    this.#reader = frameReader(trustedBytes);
    const socket = takeOver(given, (chunk) => this.#arrived(chunk));
    this.socket = socket;
    this.#handler = handler;
    socket.setNoDelay(true);
    socket.setKeepAlive(true, keepAliveMs);
    socket.on('end', () => this.#lose('the other process has ended the connection'));
    socket.on('error', (error) => this.#lose(error.message));
    socket.on('close', () => this.#lose('the connection is closed'));
  }

  get hasRoom(): boolean {
    return this.socket.writableLength + this.#unsentBytes < unsentBytesMax;
  }

  /** @param taken called when the kernel has the frame or the connection is over; perhaps in this turn, but never within this call */
  send(kind: FrameKind, body: Body, taken?: () => void): void {
    if (this.#unsent.length === 0) inMicrotask(this.#flush);
    const isWhole = body instanceof Uint8Array;
    const length = isWhole ? body.length : lengthOf(body);
    const isCopied = isWhole && length < copiedBytesMax;
    const head = allocate(frameHeadBytes + (isCopied ? length : 0));
    writeHead(head, kind, length);
    this.#unsent.push(head);
    if (isCopied) head.set(body, frameHeadBytes);
    else if (isWhole) this.#unsent.push(body);
    else this.#unsent.push(...body);
    this.#unsentBytes += frameHeadBytes + length;
    if (taken !== undefined) this.#taken.push(taken);
  }

  readonly #flush = (): void => {
    const parts = this.#unsent;
    const taken = this.#taken;
    if (parts.length === 0) return;
    this.#unsent = [];
    this.#taken = [];
    this.#unsentBytes = 0;
    const written = (): void => {
      for (const each of taken) each();
    };
    if (write(this.socket, parts, written)) written();
  };

  /** Ends the connection. Frames that were sent before, and the reason, arrive first. */
  close(closing: StreamClosing): void {
    if (this.#isOver) return;
    this.#over();
    this.send(frameKind.closing, StreamClosing.encode(closing).finish());
    this.#flush();
    endGently(this.socket);
  }

  /** Ends the connection at once. */
  destroy(): void {
    this.#over();
    this.socket.destroy();
  }

  #over(): void {
    this.#isOver = true;
    this.#hold(0, false);
  }

  #lose(why: string): void {
    if (this.#isOver) return;
    this.#over();
    this.socket.destroy();
    this.#handler.lost(why);
  }

  #arrived(chunk: Buffer): void {
    if (this.#isOver) return;
    const reader = this.#reader;
    reader.add(chunk);
    let isNew = !this.#isHolding;
    while (!this.#isOver && this.#next()) {
      isNew = true;
      const kind = reader.bytes[reader.head] ?? 0;
      if (kind === frameKind.closing) this.#closedBy(reader.payload);
      else this.#handler.frame({ kind, body: owned(reader.payload) });
    }
    if (!this.#isOver) this.#hold(reader.heldBytes, isNew);
  }

  #next(): boolean {
    try {
      return this.#reader.next();
    } catch (thrown) {
      const error = KeychainError.from(thrown);
      this.close(closingOf(error.message, error));
      this.#handler.lost(error.message);
      return false;
    }
  }

  #hold(bytes: number, isNew: boolean): void {
    if (bytes === 0 && !this.#isHolding) return;
    this.#isHolding = bytes > 0;
    this.#handler.holds?.(bytes, isNew);
  }

  #closedBy(body: Buffer): void {
    let closing: StreamClosing;
    try {
      closing = StreamClosing.decode(body);
    } catch {
      this.#lose('the other process closed the stream with an unreadable reason');
      return;
    }
    this.#over();
    this.#flush();
    endGently(this.socket);
    this.#handler.closed(closing);
  }
}

/** Reads and writes the messages of one end of a stream. */
export interface MessageCodec<Out, In> {
  encode(message: Out): Body;
  /** Throws if the bytes are no such message. */
  decode(body: Buffer): In;
}

/** A stream on a connection of its own: each message is a frame. */
export class FramedStream<Out, In> implements MessageStream<Out> {
  readonly inLaterTurn = inLaterTurn;
  readonly #connection: FrameConnection;
  readonly #codec: MessageCodec<Out, In>;

  constructor(connection: FrameConnection, codec: MessageCodec<Out, In>) {
    this.#connection = connection;
    this.#codec = codec;
  }

  hasRoom(underway: number): boolean {
    return underway === 0 || this.#connection.hasRoom;
  }

  write(message: Out, taken: () => void): void {
    this.#connection.send(frameKind.message, this.#codec.encode(message), taken);
  }

  end(reason: CloseReason, error?: KeychainError): void {
    this.#connection.close(closingOf(reason, error));
  }

  /** Gives the message in a frame to the channel. Closes the channel if the frame holds no such message. */
  arrived({ kind, body }: Frame, channel: StreamChannel<Out, In>): void {
    let message: In;
    try {
      if (kind !== frameKind.message) throw new Error(`a frame of kind ${kind}`);
      message = this.#codec.decode(body);
    } catch (error) {
      const unreadable = `the other process sent no message of this stream: ${String(error)}`;
      channel.close(error instanceof KeychainError ? error.message : unreadable);
      return;
    }
    channel.arrived(message);
  }
}

export function closingOf(reason: CloseReason, error?: KeychainError): StreamClosing {
  return { reason, error: error && toOperationError(error) };
}

export function introductionOf(said: Said): ProcessIntroduction | undefined {
  const { process: name = '', version, cluster, address } = said;
  return version === undefined ? undefined : { name, version, cluster, address };
}

export function saidIn(introduction: ProcessIntroduction | undefined): Said {
  const { name: process, version, cluster, address } = introduction ?? {};
  return { process, version, cluster, address };
}
