import type { Socket } from 'node:net';
import { KeychainError } from '../../base/errors.js';
import { messageBytesMax } from '../../base/limits.js';
import { StreamClosing } from '../../gen/keychaindb/v1/stream.js';
import { type Frame, type FrameKind, frameHeadBytes, frameKind, writeHead } from './frame.js';
import { FrameReader } from './frame-reader.js';
import type { TakeChunk } from './shared-reads.js';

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
const copiedBytesMax = 4 << 10;
/** Milliseconds for which a closed connection may make no progress with its last messages. */
const lingerMs = 2_000;
/** Milliseconds of silence after which the kernel asks whether the other machine is still there. */
const keepAliveMs = 10_000;

/** A TCP connection that carries frames. The frames of one turn leave in one write. */
export class FrameConnection {
  readonly #socket: Socket;
  readonly #handler: FrameHandler;
  readonly #reader = new FrameReader(messageBytesMax);
  #isOver = false;
  #isCorked = false;
  #isHolding = false;
  readonly #taken: (() => void)[] = [];

  /** @param open returns a socket that gives the connection its chunks */
  constructor(open: (take: TakeChunk) => Socket, handler: FrameHandler) {
    const socket = open((chunk) => this.#arrived(chunk));
    this.#socket = socket;
    this.#handler = handler;
    socket.setNoDelay(true);
    socket.setKeepAlive(true, keepAliveMs);
    socket.on('end', () => this.#lose('the other process has ended the connection'));
    socket.on('error', (error) => this.#lose(error.message));
    socket.on('close', () => this.#lose('the connection is closed'));
  }

  /** Calls `then` when the socket is closed. */
  whenClosed(then: () => void): void {
    this.#socket.once('close', then);
  }

  get hasRoom(): boolean {
    return this.#socket.writableLength < unsentBytesMax;
  }

  /**
   * @param taken called in a later turn, when the kernel has the frame or the connection is over: so a sender that waits for
   * this call puts all that it has in one turn into one message
   */
  send(kind: FrameKind, body: Uint8Array, taken?: () => void): void {
    const socket = this.#socket;
    if (!this.#isCorked) {
      this.#isCorked = true;
      socket.cork();
      process.nextTick(() => {
        this.#isCorked = false;
        socket.uncork();
      });
    }
    const isCopied = body.byteLength < copiedBytesMax;
    const head = Buffer.allocUnsafe(frameHeadBytes + (isCopied ? body.byteLength : 0));
    writeHead(head, kind, body.byteLength);
    if (isCopied) head.set(body, frameHeadBytes);
    else socket.write(head);
    if (taken === undefined) socket.write(isCopied ? head : body);
    else socket.write(isCopied ? head : body, () => this.#later(taken));
  }

  #later(taken: () => void): void {
    this.#taken.push(taken);
    if (this.#taken.length > 1) return;
    setImmediate(() => {
      for (const each of this.#taken.splice(0)) each();
    });
  }

  /** Ends the connection. Frames that were sent before, and the reason, arrive first. */
  close(closing: StreamClosing): void {
    if (this.#isOver) return;
    this.#over();
    this.send(frameKind.closing, StreamClosing.encode(closing).finish());
    this.#finish();
  }

  /** Ends the connection at once. */
  destroy(): void {
    this.#over();
    this.#socket.destroy();
  }

  /**
   * What still arrives is read and dropped: if a socket is closed with unread bytes, the kernel may take back what the other
   * end has not read yet.
   */
  #finish(): void {
    this.#socket.end();
    this.#socket.setTimeout(lingerMs, () => this.#socket.destroy());
  }

  #over(): void {
    this.#isOver = true;
    this.#hold(0, false);
  }

  #lose(why: string): void {
    if (this.#isOver) return;
    this.#over();
    this.#socket.destroy();
    this.#handler.lost(why);
  }

  #arrived(chunk: Buffer): void {
    if (this.#isOver) return;
    const reader = this.#reader;
    reader.add(chunk);
    let isNew = !this.#isHolding;
    for (let frame = reader.next(); frame !== undefined; frame = reader.next()) {
      isNew = true;
      if (frame.kind === frameKind.closing) {
        this.#closedBy(frame.body);
        return;
      }
      this.#handler.frame(frame);
      if (this.#isOver) return;
    }
    if (reader.fault !== '') this.#refuse(reader.fault);
    else this.#hold(reader.heldBytes, isNew);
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
    this.#finish();
    this.#handler.closed(closing);
  }

  #refuse(fault: string): void {
    const { reason, message, metadata } = new KeychainError('BAD_REQUEST', fault);
    this.close({ reason: message, error: { reason, message, metadata } });
    this.#handler.lost(fault);
  }
}
