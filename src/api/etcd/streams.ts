import { type Cancel, type Clock, every } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { type Acceptor, type Channel, channelQueueMax } from '../../rpc/streams/channel.js';
import type { EtcdCall } from './call.js';
import { etcdError, failStream } from './errors.js';
import { chainAnswers, lacksLeader } from './revision.js';

/** Messages that are handled together: the channel has room for their answers. */
const batchMax = channelQueueMax / 2;
/** Messages that may wait; a client may have as many leases. */
const waitingMax = 262_144;

/**
 * Handles the messages of a stream in order. Those that arrive while others are handled come next, many at once.
 * @param handle never rejects
 */
export function inBatches<Message>(
  channel: Pick<Channel<never>, 'close'>,
  handle: (messages: readonly Message[]) => Promise<void>,
): (message: Message) => void {
  const waiting: Message[] = [];
  let isBusy = false;
  const run = async (): Promise<void> => {
    isBusy = true;
    while (waiting.length > 0) await handle(waiting.splice(0, batchMax));
    isBusy = false;
  };
  return (message) => {
    if (waiting.length >= waitingMax) {
      const error = new KeychainError('OVERLOADED', `${waitingMax} messages of this stream wait`);
      channel.close(error.message, error);
      return;
    }
    waiting.push(message);
    if (!isBusy) void run();
  };
}

/** Milliseconds between two questions, and the time for each answer. */
const askMs = 1_000;
/** Questions without an answer after which there is no leader: if the chain is stalled, and if it may only be overloaded. */
const unansweredMax = { stalled: 3, busy: 10 };

/**
 * Ends the streams of clients that want to know when there is no leader. A watch is silent if nothing changes, and also if its server is
 * cut off from the chain: such a client goes on at another server.
 */
export class LeaderCheck {
  readonly #clock: Clock;
  readonly #begin: () => EtcdCall;
  readonly #streams = new Set<() => void>();
  #cancel: Cancel | undefined;
  #isAsking = false;
  #unanswered = 0;

  constructor(clock: Clock, begin: () => EtcdCall) {
    this.#clock = clock;
    this.#begin = begin;
  }

  /** The same streams, each with an end when there is no leader. */
  required<Out, In>(accept: Acceptor<Out, In>): Acceptor<Out, In> {
    return (channel) => {
      const handler = accept(channel);
      const end = (): void => failStream(channel, etcdError('noLeader'));
      this.#streams.add(end);
      this.#cancel ??= every(this.#clock, askMs, () => void this.#ask());
      void lacksLeader(this.#begin()).then((lacks) => lacks && end());
      return {
        message: (message) => handler.message(message),
        finished: () => handler.finished?.(),
        ...(handler.drain && { drain: (error) => handler.drain?.(error) }),
        closed: (reason) => {
          this.#forget(end);
          handler.closed(reason);
        },
      };
    };
  }

  #forget(end: () => void): void {
    this.#streams.delete(end);
    if (this.#streams.size > 0) return;
    this.#cancel?.();
    this.#cancel = undefined;
    this.#unanswered = 0;
  }

  async #ask(): Promise<void> {
    if (this.#isAsking) return;
    this.#isAsking = true;
    const call = this.#begin();
    this.#unanswered = (await chainAnswers(call, 0.8 * askMs)) ? 0 : this.#unanswered + 1;
    this.#isAsking = false;
    if (this.#unanswered < unansweredMax[call.isStalled ? 'stalled' : 'busy']) return;
    for (const end of this.#streams) end();
  }
}
