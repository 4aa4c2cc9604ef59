import type { Worker } from 'node:cluster';
import { type Clock, nextTurn } from '../../base/clock.js';

/** Longest time, in milliseconds, to wait until workers have taken their connections. */
const settleMs = 1_000;

/**
 * A message of node:cluster between its processes; only these fields are read. The format is not public: if it changes,
 * nothing is counted.
 */
interface ClusterMessage {
  readonly cmd?: unknown;
  readonly act?: unknown;
  readonly seq?: unknown;
  readonly ack?: unknown;
  readonly accepted?: unknown;
}

/** A connection on its way to a worker. */
interface Handle {
  close(): void;
}

/**
 * Connections on their way to workers. For each address, node:cluster gives a worker the next connection when the worker
 * has taken the previous one; waiting connections are cut off when the last worker leaves the address. So workers leave
 * only when no connection waits.
 */
export class Handoffs {
  readonly #clock: Clock;
  /** Connections that each worker has been given and hasn't taken yet, by the number of the message. */
  readonly #given = new Map<Worker, Map<number, Handle | undefined>>();
  readonly #waiting = new Set<() => void>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Call this before the worker is given any connection. */
  watch(worker: Worker): void {
    const given = new Map<number, Handle | undefined>();
    this.#given.set(worker, given);
    const { process } = worker;
    // A worker that couldn't be started has no channel.
    if (typeof process.send !== 'function') return;
    const send = process.send.bind(process) as (...args: readonly unknown[]) => boolean;
    process.send = (...args: readonly unknown[]) => {
      const { act, seq } = args[0] as ClusterMessage;
      if (act === 'newconn' && typeof seq === 'number')
        given.set(seq, args[1] as Handle | undefined);
      return send(...args);
    };
    process.on('internalMessage', ({ cmd, ack, accepted }: ClusterMessage) => {
      if (cmd !== 'NODE_CLUSTER' || accepted === undefined) return;
      given.delete(Number(ack));
      this.#changed();
    });
    let isGone = false;
    const over = (): void => {
      if (!isGone || process.connected) return;
      // Nothing else closes the connections that the worker hasn't taken: their clients would wait for ever.
      for (const handle of given.values()) handle?.close();
      this.#given.delete(worker);
      this.#changed();
    };
    worker.once('exit', () => {
      isGone = true;
      over();
    });
    process.once('disconnect', over);
  }

  /** Resolves when no connection waits, or some time is over. The caller must act at once, before new connections come. */
  async settled(): Promise<void> {
    // Connections that have arrived by now are accepted first.
    await nextTurn(this.#clock);
    let isOver = false;
    const cancel = this.#clock.after(settleMs, () => {
      isOver = true;
      this.#changed();
    });
    while (!isOver && [...this.#given.values()].some(({ size }) => size > 0)) {
      await new Promise<void>((resolve) => this.#waiting.add(resolve));
    }
    cancel();
  }

  #changed(): void {
    for (const resume of this.#waiting) resume();
    this.#waiting.clear();
  }
}
