import type { KeychainError } from '../../base/errors.js';

/** Why a channel ended. For logs only: the reason does not tell which messages have arrived. */
export type CloseReason = string;

/** How the owner of a channel handles its events. Called in order; nothing is called after `closed`. */
export interface ChannelHandler<In> {
  message(message: In): void;
  /** @param error with which the other end closed the channel, if it gave one */
  closed(reason: CloseReason, error?: KeychainError): void;
  /** A part of a message has arrived at the end that dialed. With this method, such parts count as signs of life. */
  readonly arriving?: (() => void) | undefined;
  /** The other end sends nothing more, and still takes messages. Without this method the channel closes then. */
  finished?(): void;
  /** The own process stops: finish the running work, then close the channel. Without this method it closes at once, with the error. */
  drain?(error: KeychainError): void;
}

/**
 * One end of a long-lived stream between two processes: messages arrive in the order sent or the channel
 * closes. The only way our processes talk to each other, so that a simulator can stand in for gRPC.
 */
export interface Channel<Out> {
  /**
   * Queues a message. False if the queue is full (`channelQueueMax`) or the channel is closed: the message was not taken,
   * and a caller that can't wait for `drained` closes the channel.
   */
  send(message: Out): boolean;
  /** Messages taken by `send` that the transport hasn't taken yet: 0 is the moment to send the next batch. */
  readonly queued: number;
  /** Resolves when `queued` is 0, or the channel is closed. */
  drained(): Promise<void>;
  /**
   * Ends the channel; the local handler's `closed` is called once, later.
   * @param error sent to the client that made this call; without an error the call ends with OK
   */
  close(reason: CloseReason, error?: KeychainError): void;
  readonly isClosed: boolean;
  /** The token of a login, in the metadata of the stream. */
  readonly token?: string | undefined;
  /** host:port of the process that opened the stream. Only the end that accepted it knows this. */
  readonly clientAddress?: string | undefined;
  /** The other end has proved by its certificate that it is a proxy. */
  readonly isOfProxy?: boolean;
  /** Both ends are in this process, so the channel can't be open and dead. */
  readonly isWithinProcess?: boolean;
}

/** Opens channels to an address, host:port. A channel that can't connect closes. */
export interface Dialer<Out, In> {
  dial(address: string, handler: ChannelHandler<In>): Channel<Out>;
}

/** Called by a server for every channel that a peer opens; answers with its handler. */
export type Acceptor<Out, In> = (channel: Channel<Out>) => ChannelHandler<In>;

/** Milliseconds that a connection may take: a kernel tries for minutes, with longer and longer pauses. */
export const connectMs = 2_000;

/** Messages that may wait in one channel. */
export const channelQueueMax = 1_024;
