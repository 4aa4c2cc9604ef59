/*
 * A client may open as many streams as the server has memory for. Two things are bounded.
 *
 * A connection runs a limited number of short calls at a time, and further ones wait in order. A slot is taken until the client has
 * fetched the answer. A call that lasts, such as a watch or a lock, gives its slot back, so it never blocks a short one.
 *
 * A connection may open as many streams as it has slots. Further streams, and those that last, draw on a pool that all connections
 * share.
 *
 * The process bounds the sum of both allowances, too. Beyond that sum, each connection has only a few slots and streams for itself.
 */

/** A connection has so many slots and unpaid streams, whatever the others take. */
export const assuredSlots = 32;
/** For each so many bytes of the pool, one call may run, and one stream may be unpaid. A call that runs has far more state. */
const bytesPerSlot = 32 << 10;
const bytesPerUnpaid = 2 << 10;
/** An estimate of the heap that one running call takes. */
const callBytes = 8 << 10;

/** What is still free for the streams of all connections. */
export interface StreamPool {
  freeBytes: number;
  freeSlots: number;
  freeUnpaid: number;
}

export function streamPool(bytes: number): StreamPool {
  return {
    freeBytes: bytes,
    freeSlots: Math.floor(bytes / bytesPerSlot),
    freeUnpaid: Math.floor(bytes / bytesPerUnpaid),
  };
}

/** The heap that the streams of a pool take, about. */
export function usedBytes(pool: StreamPool, whole: StreamPool): number {
  const unpaid = whole.freeUnpaid - pool.freeUnpaid;
  const running = whole.freeSlots - pool.freeSlots;
  return whole.freeBytes - pool.freeBytes + unpaid * bytesPerUnpaid + running * callBytes;
}

/** The part of a stream that `CallSlots` keeps. */
export interface CountedStream {
  /** The memory of the stream and its headers, about. */
  readonly ownBytes: number;
  /** Taken from the pool. */
  paidBytes: number;
  /** It is one of the streams that a connection may open without the pool's bytes. */
  isUnpaid: boolean;
  hasSlot: boolean;
}

export class CallSlots {
  readonly #slots: number;
  readonly #pool: StreamPool;
  readonly #queue = new Map<CountedStream, () => void>();
  /** Slots of open streams. */
  #taken = 0;
  /** Open streams that do not draw on the pool. */
  #unpaid = 0;
  #isStarting = false;
  /** Requests that run on though their clients have cancelled them. They keep their slots. */
  abandoned = 0;

  constructor(slots: number, pool: StreamPool) {
    this.#slots = slots;
    this.#pool = pool;
  }

  /** False: there is no memory for one more stream. */
  open(stream: CountedStream): boolean {
    if (!this.#allows(this.#unpaid, this.#pool.freeUnpaid))
      return this.charge(stream, stream.ownBytes);
    this.#pool.freeUnpaid -= 1;
    this.#unpaid += 1;
    stream.isUnpaid = true;
    return true;
  }

  /** Takes bytes from the pool until the stream is over. False: there are none. */
  charge(stream: CountedStream, bytes: number): boolean {
    if (this.#pool.freeBytes < bytes) return false;
    this.#pool.freeBytes -= bytes;
    stream.paidBytes += bytes;
    return true;
  }

  /** Calls `run` when the stream has a slot. False: that will be later. */
  take(stream: CountedStream, run: () => void): boolean {
    if (this.#queue.size > 0 || !this.#hasFree) {
      this.#queue.set(stream, run);
      return false;
    }
    this.#start(stream, run);
    return true;
  }

  /** False: there is no memory for one more stream that lasts. */
  lasts(stream: CountedStream): boolean {
    if (stream.isUnpaid && !this.charge(stream, stream.ownBytes)) return false;
    this.#free(stream);
    return true;
  }

  close(stream: CountedStream): void {
    this.#pool.freeBytes += stream.paidBytes;
    stream.paidBytes = 0;
    if (this.#queue.size > 0) this.#queue.delete(stream);
    this.#free(stream);
  }

  /** The connection is gone: nothing more is started. */
  clear(): void {
    this.#queue.clear();
  }

  abandonedEnded(): void {
    this.abandoned -= 1;
    this.#startQueued();
  }

  get #hasFree(): boolean {
    return this.#allows(this.#taken + this.abandoned, this.#pool.freeSlots);
  }

  #allows(own: number, freeInPool: number): boolean {
    return own < this.#slots && (own < assuredSlots || freeInPool > 0);
  }

  #free(stream: CountedStream): void {
    if (stream.isUnpaid) {
      this.#unpaid -= 1;
      this.#pool.freeUnpaid += 1;
    }
    if (stream.hasSlot) {
      this.#taken -= 1;
      this.#pool.freeSlots += 1;
    }
    stream.isUnpaid = false;
    stream.hasSlot = false;
    this.#startQueued();
  }

  #start(stream: CountedStream, run: () => void): void {
    this.#taken += 1;
    this.#pool.freeSlots -= 1;
    stream.hasSlot = true;
    run();
  }

  #startQueued(): void {
    // A call that ends at once comes back here.
    if (this.#isStarting || this.#queue.size === 0) return;
    this.#isStarting = true;
    for (const [stream, run] of this.#queue) {
      if (!this.#hasFree) break;
      this.#queue.delete(stream);
      this.#start(stream, run);
    }
    this.#isStarting = false;
  }
}
