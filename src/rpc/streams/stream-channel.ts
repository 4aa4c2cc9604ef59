import type { KeychainError } from '../../base/errors.js';
import { type Channel, type ChannelHandler, type CloseReason, channelQueueMax } from './channel.js';

/** The part of a gRPC call, or of a connection with frames, that a channel needs. */
export interface MessageStream<Out> {
  /**
   * May the next message be written? If not, messages wait in the channel, where they are counted.
   * @param underway messages that were written and not taken yet
   */
  hasRoom(underway: number): boolean;
  write(message: Out, taken: () => void): void;
  /** Runs work after the process has read its sockets. Absent: `taken` always comes that late. */
  readonly inLaterTurn?: (work: () => void) => void;
  /** Ends the stream; messages that were written before still go out if the transport allows. */
  end(reason: CloseReason, error?: KeychainError): void;
}

/** A channel on a stream of any transport. Messages wait here until the stream has room for them. */
export class StreamChannel<Out, In> implements Channel<Out> {
  readonly token: string | undefined;
  readonly clientAddress: string | undefined;
  isOfProxy = false;
  #stream: MessageStream<Out> | undefined;
  #handler: ChannelHandler<In> | undefined;
  readonly #waiting: Out[] = [];
  #underway = 0;
  #closed = false;
  #drained: (() => void)[] = [];
  /** Ends a stream that is attached after the channel was closed. */
  #end = (stream: MessageStream<Out>): void => stream.end('the channel is closed');

  /** @param token of the user that opened the stream */
  constructor(token?: string, clientAddress?: string) {
    this.clientAddress = clientAddress;
    this.token = token;
  }

  get queued(): number {
    return this.#waiting.length + this.#underway;
  }

  get isClosed(): boolean {
    return this.#closed;
  }

  /**
   * Connects the stream with the channel's owner. An acceptor may have closed the channel already: then the stream ends.
   * @param handler may be left out when another stream replaces one that has carried nothing
   */
  attach(stream: MessageStream<Out>, handler?: ChannelHandler<In>): void {
    this.#stream = stream;
    if (handler !== undefined) this.#handler = handler;
    if (this.#closed) this.#end(stream);
    else this.#pump();
  }

  send(message: Out): boolean {
    if (this.#closed || this.#waiting.length >= channelQueueMax) return false;
    this.#waiting.push(message);
    this.#pump();
    return true;
  }

  drained(): Promise<void> {
    if (this.queued === 0 || this.#closed) return Promise.resolve();
    return new Promise((resolve) => this.#drained.push(resolve));
  }

  close(reason: CloseReason, error?: KeychainError): void {
    if (this.#closed) return;
    // Earlier messages go out first, so that a refusal still arrives if a close follows it.
    const last = [...this.#waiting];
    this.#end = (stream) => {
      for (const message of last) stream.write(message, () => undefined);
      stream.end(reason, error);
    };
    if (this.#stream !== undefined) this.#end(this.#stream);
    this.ended(reason);
  }

  /** The other end sends nothing more. */
  finished(): void {
    if (this.#closed) return;
    if (this.#handler?.finished === undefined) this.close('ended by the client');
    else this.#handler.finished();
  }

  /** The transport has a message. */
  arrived(message: In): void {
    if (!this.#closed) this.#handler?.message(message);
  }

  /** The transport has a further part of a message. */
  arriving(): void {
    if (!this.#closed) this.#handler?.arriving?.();
  }

  /** The stream is over. @param error of the other end, if it gave one */
  ended(reason: CloseReason, error?: KeychainError): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#waiting.length = 0;
    this.#wake();
    queueMicrotask(() => this.#handler?.closed(reason, error));
  }

  #pump(): void {
    const stream = this.#stream;
    while (this.#waiting.length > 0 && !this.#closed && stream?.hasRoom(this.#underway) === true) {
      const message = this.#waiting.shift() as Out;
      this.#underway += 1;
      stream.write(message, this.#taken);
    }
  }

  /**
   * A sender that waits goes on in a later turn: it then puts all that it has into one message, and can't keep the process from
   * its sockets. Most messages have no such sender, and need no further turn.
   */
  readonly #taken = (): void => {
    const isAwaited = this.#waiting.length > 0 || this.#drained.length > 0;
    const inLaterTurn = isAwaited ? this.#stream?.inLaterTurn : undefined;
    if (inLaterTurn === undefined) this.#goOn();
    else inLaterTurn(this.#goOn);
  };

  readonly #goOn = (): void => {
    this.#underway -= 1;
    if (this.#waiting.length > 0) this.#pump();
    else if (this.#underway === 0 && this.#drained.length > 0) this.#wake();
  };

  #wake(): void {
    for (const resolve of this.#drained.splice(0)) resolve();
  }
}
