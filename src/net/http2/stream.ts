import { Allowance } from './allowance.js';
import { type ErrorCode, errorCode } from './codes.js';
import { Outgoing, type Sender } from './sender.js';

/** Serves a stream. Nothing is called after `closed`. */
export interface StreamOwner {
  /** @param part belongs to a larger buffer: copy the bytes that you keep */
  data(part: Buffer): void;
  /** The client sends nothing more. */
  ended(): void;
  /** The answer has left, or the client or the connection is gone. */
  closed(): void;
}

/** The part of a connection that its streams need. */
export interface StreamConnection {
  readonly sender: Sender;
  /** The server has sent everything, or gives the stream up with this error. */
  finish(stream: Http2Stream, code: ErrorCode): void;
  /** Gives up all streams, and tells the client why. */
  end(code: ErrorCode, message: string): void;
  /** Requests that run on though their clients have cancelled them. They count like open streams. */
  abandoned: number;
  /** The client may send so many more bytes. */
  grant(stream: Http2Stream, bytes: number): void;
}

/** One request and its answer. */
export class Http2Stream {
  readonly id: number;
  readonly connection: StreamConnection;
  readonly outgoing: Outgoing;
  owner: StreamOwner | undefined;
  readonly allowance: Allowance;
  /** Bytes that the client has announced and not sent yet. */
  bodyBytes: number | undefined;
  /** The owner grants bytes itself, with `took`: so a slow owner makes its client wait. */
  isPaced = false;
  /** Bytes that a slow owner has not taken. */
  untaken = 0;
  /** The client has ended its side. */
  isWhole = false;
  /** Both sides are over. */
  isClosed = false;
  /** Headers were sent. */
  isBegun = false;

  constructor(id: number, connection: StreamConnection, receives: number, sends: number) {
    this.id = id;
    this.connection = connection;
    this.allowance = new Allowance(receives);
    this.outgoing = new Outgoing(id, sends, () => connection.finish(this, errorCode.none));
  }

  /** Sends the first headers. */
  begin(headers: Uint8Array): void {
    if (this.isClosed) return;
    this.isBegun = true;
    this.connection.sender.output.headers(this.id, headers, false);
  }

  /**
   * @param bytes must not change any more
   * @param taken called in a later turn, when the bytes have gone to the socket or the stream is over
   */
  send(bytes: Uint8Array, taken?: () => void): void {
    if (!this.isClosed) this.connection.sender.send(this.outgoing, bytes, taken);
  }

  /** @param trailers the last headers; also the first ones if there is no message */
  end(trailers: Uint8Array): void {
    if (!this.isClosed) this.connection.sender.end(this.outgoing, trailers);
  }

  reset(code: ErrorCode): void {
    if (!this.isClosed) this.connection.finish(this, code);
  }

  /** For a paced stream: the owner has used so many bytes. */
  took(bytes: number): void {
    if (this.isClosed) return;
    this.untaken -= bytes;
    this.connection.grant(this, bytes);
  }
}
