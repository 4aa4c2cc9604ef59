import { type Cancel, type Clock, every } from '../base/clock.js';
import { KeychainError, overloaded } from '../base/errors.js';
import { memoryBounds } from '../base/memory-bounds.js';
import { RenewingSet } from '../base/renewing-map.js';
import { Budget, type Claim, Share } from './budget.js';

/*
 * Memory of a process for requests on their way in.
 *
 * A transport that can slow its sender down reserves the whole length of a request, and lets it come only then. So every admitted
 * request can complete, however the client interleaves them, and half-received requests never wait for each other. The reservation
 * lasts while the request runs: a slow chain slows the client down, too.
 *
 * Reservations are promises in a `Budget`, and `bytes` is what has really arrived. That includes the first bytes of waiting requests, and the bytes
 * of transports without reservations. Above the limit, the connection that holds most loses its oldest requests. This bound holds
 * whatever clients do. It also lets the process give away a reservation a second time, if its owner hardly uses it.
 */

/** Parts of the limit that may be reserved: by all connections, and by one. A single request may exceed both. */
const reservedPart = 3 / 8;
const connectionPart = 1 / 8;
/** A request of at most this many bytes passes the waiting ones: it need not wait for a bulk load on its connection. */
const passingBytesMax = 16 << 10;
/** Part of the limit for the passing requests of a connection, and for the first bytes of its waiting ones. */
const slackPart = 1 / 64;
/** Admitted requests have stalled if less than this part of their bytes arrives in a second. */
const stalledPart = 1 / 64;
/** Seconds for which a running request keeps its reservation: it may wait for a lock. */
const runningSecondsMax = 5;
/** Seconds in which an incomplete request may make no progress, unless this process holds it back. */
export const silentSecondsMax = 10;
/** Part of the limit that is freed at once when requests are refused: choosing them means looking at all arrivals. */
const freedPart = 1 / 8;

/** A request that does not run yet. */
export interface Arrival {
  /** Of the connection that it comes on. */
  readonly share: RequestShare;
  /** Memory that it holds so far. Changed by `RequestMemory` alone. */
  heldBytes: number;
  /** Number of calls of `tick` before its last progress; Infinity while it waits for this process. Changed by `RequestMemory` alone. */
  heardAtTick: number;
  /** Answers the request with the error, and drops its body. */
  refuse(error: KeychainError): void;
}

interface Reservation extends Claim {
  /** A stalled one counts only against its own connection. */
  state: 'waiting' | 'arriving' | 'stalled' | 'running';
  sinceTick: number;
}

/** The reservations of one connection. */
export class RequestShare extends Share {
  /** Bytes that have really arrived. */
  heldBytes = 0;
  /** The last progress of any request, and of an admitted one. A client may send its requests one after the other. */
  heardAtTick = 0;
  admittedHeardAtTick = 0;
}

export class RequestMemory {
  readonly limit: number;
  readonly budget: Budget;
  readonly #clock: Clock;
  /** Oldest first. */
  readonly #arrivals = new RenewingSet<Arrival>();
  readonly #reservations = new Map<Arrival, Reservation>();
  #bytes = 0;
  /** Of admitted requests, since the last tick. */
  #receivedBytes = 0;
  #ticks = 0;
  #stopTicks: Cancel | undefined;

  constructor(clock: Clock, limit = memoryBounds.requests.all) {
    this.#clock = clock;
    this.limit = limit;
    this.budget = new Budget({
      limitBytes: limit * reservedPart,
      shareBytes: limit * connectionPart,
      passingBytes: passingBytesMax,
      slackBytes: limit * slackPart,
    });
  }

  /** Bytes that all arrivals hold now. */
  get bytes(): number {
    return this.#bytes;
  }

  begin(arrival: Arrival): void {
    arrival.heardAtTick = this.#ticks;
    this.#arrivals.add(arrival);
    this.#stopTicks ??= every(this.#clock, 1_000, () => this.tick());
  }

  /**
   * Call this when bytes of a request have arrived. May refuse this arrival, or others.
   * @param bytes the memory that it holds now
   */
  holds(arrival: Arrival, bytes: number, receivedBytes = 0): void {
    if (!this.#arrivals.has(arrival)) return;
    const { share } = arrival;
    share.heardAtTick = this.#ticks;
    arrival.heardAtTick = Math.max(arrival.heardAtTick, this.#ticks);
    if (this.#isAdmitted(arrival)) {
      share.admittedHeardAtTick = this.#ticks;
      this.#receivedBytes += receivedBytes;
    }
    this.#charge(arrival, bytes);
    if (this.#bytes > this.limit) this.#makeRoom();
  }

  /**
   * For a stream, in which each message is an arrival.
   * @param bytes memory of the incomplete message; 0: there is none
   * @param isNew the message before it is complete
   */
  holdsMessage(arrival: Arrival, bytes: number, isNew: boolean, receivedBytes = 0): void {
    if (isNew) this.end(arrival);
    if (bytes === 0) return;
    if (!this.#arrivals.has(arrival)) this.begin(arrival);
    this.holds(arrival, bytes, receivedBytes);
  }

  /** Calls `admit`, now or later, when the whole request may come. Only the first call for an arrival counts. */
  reserve(arrival: Arrival, bytes: number, admit: () => void): void {
    if (!this.#arrivals.has(arrival) || this.#reservations.has(arrival)) return;
    const reservation: Reservation = {
      bytes,
      state: 'waiting',
      sinceTick: 0,
      settle: (isGranted) => {
        if (isGranted) {
          reservation.state = 'arriving';
          reservation.sinceTick = this.#ticks;
          arrival.heardAtTick = this.#ticks;
          admit();
        } else this.end(arrival);
      },
    };
    this.#reservations.set(arrival, reservation);
    arrival.heardAtTick = Infinity;
    if (arrival.share.tryTake(bytes)) reservation.settle(true);
    else arrival.share.wait(reservation);
  }

  isWaiting(arrival: Arrival): boolean {
    return arrival.heardAtTick === Infinity;
  }

  /** Should the connection of a waiting request send less of each request before it is admitted? */
  isCrowded({ share }: Arrival): boolean {
    const { limit } = this;
    return share.heldBytes > share.bytes + limit * slackPart || this.#bytes > limit / 2;
  }

  /** The request is complete, and waits for its turn to run. */
  queued(arrival: Arrival): void {
    if (!this.#isAdmitted(arrival)) this.#unreserve(arrival);
    arrival.heardAtTick = Infinity;
  }

  /** The request is complete, and runs. Call `end` when it has run. */
  runs(arrival: Arrival): void {
    const reservation = this.#reservations.get(arrival);
    if (reservation?.state !== 'arriving') {
      this.end(arrival);
      return;
    }
    reservation.state = 'running';
    reservation.sinceTick = this.#ticks;
    this.#forget(arrival);
  }

  /** The request is over, or given up. Calling this twice is harmless. */
  end(arrival: Arrival): void {
    this.#forget(arrival);
    this.#unreserve(arrival);
  }

  #unreserve(arrival: Arrival): void {
    const reservation = this.#reservations.get(arrival);
    if (reservation === undefined) return;
    const { bytes, state } = reservation;
    this.#reservations.delete(arrival);
    if (state === 'waiting') arrival.share.withdraw(reservation);
    else arrival.share.release(bytes, state === 'stalled');
  }

  /**
   * Refuses silent requests, and takes back reservations. Called every second, and the calls are the clock: a process that was
   * paused has not read the bytes that arrived meanwhile.
   */
  tick(): void {
    this.#ticks += 1;
    for (const arrival of this.#arrivals) {
      if (this.#silentTicks(arrival) > silentSecondsMax) this.#refuse(arrival, silent());
    }
    const haveStalled = this.#receivedBytes < this.budget.bytes * stalledPart;
    this.#receivedBytes = 0;
    for (const [arrival, reservation] of this.#reservations) {
      const seconds = this.#ticks - reservation.sinceTick;
      if (reservation.state === 'running' && seconds > runningSecondsMax) this.end(arrival);
      else if (reservation.state === 'arriving' && seconds > 1 && haveStalled) {
        reservation.state = 'stalled';
        arrival.share.overcommit(reservation.bytes);
      }
    }
    if (this.#arrivals.size + this.#reservations.size > 0) return;
    this.#stopTicks?.();
    this.#stopTicks = undefined;
  }

  /** Other requests excuse an admitted one only if they are admitted, too: otherwise a busy connection would keep it for ever. */
  #silentTicks(arrival: Arrival): number {
    const { share } = arrival;
    const others = this.#isAdmitted(arrival) ? share.admittedHeardAtTick : share.heardAtTick;
    return this.#ticks - Math.max(arrival.heardAtTick, others);
  }

  #isAdmitted(arrival: Arrival): boolean {
    return (this.#reservations.get(arrival)?.state ?? 'waiting') !== 'waiting';
  }

  #charge(arrival: Arrival, bytes: number): void {
    this.#bytes += bytes - arrival.heldBytes;
    arrival.share.heldBytes += bytes - arrival.heldBytes;
    arrival.heldBytes = bytes;
  }

  #forget(arrival: Arrival): void {
    if (!this.#arrivals.delete(arrival)) return;
    this.#charge(arrival, 0);
    arrival.heardAtTick = this.#ticks;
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
    const holding = [...this.#arrivals].filter(({ heldBytes }) => heldBytes > 0);
    const greatest = holding
      .map(({ share }) => share)
      .reduce((most, each) => (each.heldBytes > most.heldBytes ? each : most));
    return holding.filter(({ share }) => share === greatest);
  }

  #refuse(arrival: Arrival, error: KeychainError): void {
    this.end(arrival);
    arrival.refuse(error);
  }
}

function tooMany(actual: number, limit: number): KeychainError {
  const message = `unfinished requests hold ${actual} bytes of this process and the limit is ${limit}: send fewer large requests at once`;
  return overloaded(message, actual, limit);
}

function silent(): KeychainError {
  const limit = String(silentSecondsMax);
  return new KeychainError(
    'DEADLINE',
    `the request is incomplete, and no byte of it has arrived for ${limit} s: nothing was applied; send it again`,
    { limit },
  );
}
