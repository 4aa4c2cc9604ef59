import { assert } from '../../base/assert.js';
import { overloaded } from '../../base/errors.js';
import type { RequestId } from '../../gen/keychaindb/v1/log.js';

/** Writes of one client or proxy that may wait for their answer. */
export const writesMax = 4_096;
export const lanesMax = 4;
/**
 * Distance from the lowest unanswered seq of a client id to the newest. Half of the outcomes that a node keeps for a client
 * (4,096), as a node learns of answers one commit late.
 */
export const laneSpanMax = 2_048;
/** Times that a write may get a new client id because the old one was expired. */
export const renewalsMax = 2;

/** The request ids of one client id. Changed by `take` and `confirm` alone. */
export interface RequestIds {
  readonly clientId: Uint8Array;
  /** The seq of the next id: 1, 2, 3 … */
  next: number;
  /** The lowest seq without its answer; `next` if all are answered. Invariant: next - lowest <= span. */
  lowest: number;
  /** Answered seqs from `lowest` up, by seq modulo the span. */
  readonly answered: Uint8Array;
}

/** @param span how far `next` may run ahead of the lowest seq without an answer */
export function requestIds(clientId: Uint8Array, span: number): RequestIds {
  return { clientId, next: 1, lowest: 1, answered: new Uint8Array(span) };
}

/** No id can be taken before the lowest unanswered id has its answer. */
export function isFull(ids: RequestIds): boolean {
  return ids.next - ids.lowest >= ids.answered.length;
}

/** The id that `take` will count as given out. */
export function nextId(ids: RequestIds): RequestId {
  return { clientId: ids.clientId, seq: ids.next, answeredBelow: ids.lowest };
}

export function take(ids: RequestIds): void {
  assert(!isFull(ids), 'an id was taken beyond the span', { next: ids.next, lowest: ids.lowest });
  ids.answered[ids.next % ids.answered.length] = 0;
  ids.next += 1;
}

/** The request has its answer, or nobody will ask for it again. */
export function confirm(ids: RequestIds, seq: number): void {
  assert(seq >= ids.lowest && seq < ids.next, 'a seq is confirmed once', {
    seq,
    lowest: ids.lowest,
    next: ids.next,
  });
  const span = ids.answered.length;
  ids.answered[seq % span] = 1;
  while (ids.lowest < ids.next && ids.answered[ids.lowest % span] === 1) {
    ids.answered[ids.lowest % span] = 0;
    ids.lowest += 1;
  }
}

/**
 * The n-th client id made of one seed of 16 random bytes, n counted from 0. The last four bytes are a counter, so
 * that a new id needs no new random bytes.
 */
export function clientIdOf(seed: Uint8Array, n: number): Uint8Array {
  assert(seed.byteLength === 16, 'a client id has 16 bytes', { bytes: seed.byteLength });
  const id = new Uint8Array(seed);
  const view = new DataView(id.buffer);
  view.setUint32(12, (view.getUint32(12) + n) >>> 0);
  return id;
}

/** A write's request id, and the lane that it came from. */
export interface WriteId {
  readonly lane: RequestIds;
  readonly request: RequestId;
  /** How often the write got another id. */
  readonly renewals: number;
}

/** The request ids of a client or proxy, in lanes with one client id each: a slow write holds up only the ids of its own lane. */
export class WriteIds {
  readonly #seed: Uint8Array;
  readonly #lanes: RequestIds[];
  #clientIdsMade = 0;
  #inUse = 0;

  /** @param seed 16 random bytes */
  constructor(seed: Uint8Array) {
    this.#seed = seed;
    this.#lanes = Array.from({ length: lanesMax }, () => this.#newLane());
  }

  get inUse(): number {
    return this.#inUse;
  }

  get canTake(): boolean {
    return this.#inUse < writesMax && this.#lanes.some(isOpen);
  }

  /** Throws OVERLOADED unless `canTake`. */
  take(renewals = 0): WriteId {
    const lane = this.#lanes.find(isOpen);
    if (lane === undefined || this.#inUse >= writesMax) {
      const message = `${this.#inUse} writes wait for their answer and the limit is ${writesMax}`;
      throw overloaded(message, this.#inUse, writesMax);
    }
    const request = nextId(lane);
    take(lane);
    this.#inUse += 1;
    return { lane, request, renewals };
  }

  canRenew({ lane, renewals }: WriteId): boolean {
    return renewals < renewalsMax && this.#lanes.some((each) => each === lane || isOpen(each));
  }

  /** Another id for a write after its session was expired. Call this only if `canRenew`. */
  renew(expired: WriteId): WriteId {
    const index = this.#lanes.indexOf(expired.lane);
    if (index >= 0) this.#lanes[index] = this.#newLane();
    this.done(expired);
    return this.take(expired.renewals + 1);
  }

  /** The write has its answer, or will not be sent again. */
  done({ lane, request }: WriteId): void {
    this.#inUse -= 1;
    confirm(lane, request.seq);
  }

  #newLane(): RequestIds {
    return requestIds(clientIdOf(this.#seed, this.#clientIdsMade++), laneSpanMax);
  }
}

const isOpen = (lane: RequestIds): boolean => !isFull(lane);
