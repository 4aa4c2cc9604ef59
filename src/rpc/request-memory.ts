import { type Cancel, type Clock, every } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { copyEvery, youngSet } from '../base/young-copy.js';

/** Bytes of requests that have begun and are not complete, of all connections of a process. */
const arrivingBytesMax = 64 << 20;
/** Seconds that a request may take to arrive. */
export const arriveWithinSeconds = 10;
/** Part of the limit that is freed at once when requests are refused: choosing them means looking at all arrivals. */
const freedPart = 1 / 8;

/** A request that has not arrived completely. */
export interface Arrival {
  /** The connection that it comes on; compared by identity. */
  readonly connection: object | undefined;
  /** Memory that it holds so far. Changed by `RequestMemory` alone. */
  heldBytes: number;
  /** Number of calls of `tick` before the request began. Changed by `RequestMemory` alone. */
  begunAtTick: number;
  /** Answers the request with the error, and drops its body. */
  refuse(error: KeychainError): void;
}

/**
 * Memory of a process for incomplete requests. When it is used up, the connection that holds most of it loses its oldest
 * requests, so that one client can't keep the others out.
 */
export class RequestMemory {
  readonly limit: number;
  readonly #clock: Clock;
  /** Oldest first. */
  #arrivals = new Set<Arrival>();
  #bytes = 0;
  #ticks = 0;
  #begun = 0;
  #stopTicks: Cancel | undefined;

  constructor(clock: Clock, limit = arrivingBytesMax) {
    this.#clock = clock;
    this.limit = limit;
  }

  /** Bytes that all arrivals hold now. */
  get bytes(): number {
    return this.#bytes;
  }

  begin(arrival: Arrival): void {
    arrival.begunAtTick = this.#ticks;
    this.#arrivals.add(arrival);
    this.#begun += 1;
    if (this.#begun % copyEvery === 0) this.#arrivals = youngSet(this.#arrivals);
    this.#stopTicks ??= every(this.#clock, 1_000, () => this.tick());
  }

  /** Sets the memory that an arrival holds. May refuse this arrival, or others. */
  holds(arrival: Arrival, bytes: number): void {
    if (!this.#arrivals.has(arrival)) return;
    this.#bytes += bytes - arrival.heldBytes;
    arrival.heldBytes = bytes;
    if (this.#bytes > this.limit) this.#makeRoom();
  }

  /**
   * For a stream, in which each message has its own time to arrive.
   * @param bytes memory of the incomplete message; 0: there is none
   * @param isNew the message before it is complete
   */
  holdsMessage(arrival: Arrival, bytes: number, isNew: boolean): void {
    if (isNew) this.end(arrival);
    if (bytes === 0) return;
    if (!this.#arrivals.has(arrival)) this.begin(arrival);
    this.holds(arrival, bytes);
  }

  /** The request is complete, or given up. Calling this twice is harmless. */
  end(arrival: Arrival): void {
    if (!this.#arrivals.delete(arrival)) return;
    this.#bytes -= arrival.heldBytes;
    arrival.heldBytes = 0;
  }

  /**
   * Refuses requests that take too long to arrive. Called every second, and the calls are the clock: a process that was
   * paused has not read the bytes that arrived meanwhile.
   */
  tick(): void {
    this.#ticks += 1;
    for (const arrival of this.#arrivals) {
      if (this.#ticks - arrival.begunAtTick <= arriveWithinSeconds) break;
      this.#refuse(arrival, late());
    }
    if (this.#arrivals.size > 0) return;
    this.#stopTicks?.();
    this.#stopTicks = undefined;
  }

  #makeRoom(): void {
    const error = tooMany(this.#bytes, this.limit);
    const enough = this.limit * (1 - freedPart);
    while (this.#bytes > enough) {
      for (const arrival of this.#ofGreatest()) {
        if (this.#bytes <= enough) break;
        this.#refuse(arrival, error);
      }
    }
  }

  /** The arrivals of the connection that holds most, oldest first. */
  #ofGreatest(): readonly Arrival[] {
    const held = new Map<object | undefined, number>();
    for (const { connection, heldBytes } of this.#arrivals) {
      held.set(connection, (held.get(connection) ?? 0) + heldBytes);
    }
    const [greatest] = [...held].reduce((most, each) => (each[1] > most[1] ? each : most));
    return [...this.#arrivals].filter(
      ({ connection, heldBytes }) => connection === greatest && heldBytes > 0,
    );
  }

  #refuse(arrival: Arrival, error: KeychainError): void {
    this.end(arrival);
    arrival.refuse(error);
  }
}

function tooMany(actual: number, limit: number): KeychainError {
  return new KeychainError(
    'OVERLOADED',
    `unfinished requests hold ${actual} bytes of this process and the limit is ${limit}: send fewer large requests at once`,
    { limit: String(limit), actual: String(actual), flag: '' },
  );
}

function late(): KeychainError {
  const limit = String(arriveWithinSeconds);
  return new KeychainError(
    'DEADLINE',
    `the request did not arrive whole within ${limit} s: nothing was applied; send it again, or send less`,
    { limit },
  );
}
