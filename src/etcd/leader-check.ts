import { type Cancel, type Clock, every } from '../base/clock.js';
import type { Acceptor } from '../wire/channel.js';
import type { Call } from './call.js';
import { etcdError, toStreamError } from './errors.js';
import { chainAnswers, lacksLeader } from './revision.js';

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
  readonly #begin: () => Call;
  readonly #streams = new Set<() => void>();
  #cancel: Cancel | undefined;
  #isAsking = false;
  #unanswered = 0;

  constructor(clock: Clock, begin: () => Call) {
    this.#clock = clock;
    this.#begin = begin;
  }

  /** The same streams, each with an end when there is no leader. */
  required<Out, In>(accept: Acceptor<Out, In>): Acceptor<Out, In> {
    return (channel) => {
      const handler = accept(channel);
      const end = (): void => {
        const error = toStreamError(etcdError('noLeader'));
        channel.close(error.message, error);
      };
      this.#add(end);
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

  #add(end: () => void): void {
    this.#streams.add(end);
    this.#cancel ??= every(this.#clock, askMs, () => void this.#ask());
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
