import { KeychainError } from '../../base/errors.js';
import type { ProcessIntroduction, StreamClosing } from '../../gen/keychaindb/v1/stream.js';
import type { Said } from '../../rpc/handshake.js';
import type { CloseReason } from '../../wire/channel.js';
import { fromOperationError, toOperationError } from '../../wire/operation-error.js';
import type { MessageStream, StreamChannel } from '../../wire/stream-channel.js';
import { type Frame, frameKind } from './frame.js';
import type { FrameConnection } from './frame-connection.js';

/** Reads and writes the messages of one end of a stream. */
export interface MessageCodec<Out, In> {
  encode(message: Out): Uint8Array;
  /** Throws if the bytes are no such message. */
  decode(body: Buffer): In;
}

/** A stream on a connection of its own: each message is a frame. */
export class FramedStream<Out, In> implements MessageStream<Out> {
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

/** The error with which the other end closed the stream; undefined: the stream came to its end. */
export function errorOf({ error }: StreamClosing): KeychainError | undefined {
  return error && fromOperationError(error);
}

export function introductionOf({ process, version }: Said): ProcessIntroduction | undefined {
  return version === undefined ? undefined : { name: process ?? '', version };
}

export function saidIn(introduction: ProcessIntroduction | undefined): Said {
  return { process: introduction?.name, version: introduction?.version };
}
