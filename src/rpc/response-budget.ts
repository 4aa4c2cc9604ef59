import { type Cancel, type Clock, every } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { deadlineMsMax } from '../base/limits.js';
import { pageBytesMax } from '../data/limits.js';
import { valueBytesOf } from '../data/lookup.js';
import type { OperationResult } from '../gen/keychaindb/v1/kv.js';
import { errorResult } from '../wire/operation-error.js';

/** Values of at most this many bytes are always sent at once, and not counted. */
export const smallBytes = 4 << 10;
/** Bytes of values that all reads of a process may be waiting for at a time. */
const askedBytesMax = 16 << 20;
/** Bytes of unfetched answers that a process may hold for all its clients, and for one connection. */
const heldBytesMax = 128 << 20;
export const unfetchedBytesMax = 16 << 20;
/** The same for the pages of one connection's streams. */
const streamedBytesMax = 64 << 20;
/** Encoded responses of at most this many bytes are not counted. */
const smallMessageBytes = 16 << 10;
/** Bytes that one read reserves at most, so that it neither fills its connection nor waits for an idle process. */
const reservedBytesMax = 12 << 20;
/** A read of at most this many bytes passes the waiting ones if it fits: a get must not wait for a long sort. */
const passingBytesMax = 256 << 10;
/** Bytes by which responses that can't be made again may exceed the limits: of a connection, and of the process. */
const overdraftBytes = 64 << 20;
const overdraftBytesOfAll = 128 << 20;
/** Seconds in which a connection may fetch nothing while others wait for the memory that it holds. */
const idleSecondsMax = 10;
/** Milliseconds in which a client must take the next part of a long answer. */
export const stallMsMax = 60_000;

/**
 * Memory of a process for large values on their way to clients. Each read says how large a value it can take now. For a
 * larger value the first answer is only its size, and the read asks again when there is room. So clients that do not fetch
 * their answers cost others nothing.
 */
export class ResponseMemory {
  readonly clock: Clock;
  /** Reads that are under way, and the bytes of those with a known size. Budgets change both. */
  reads = 0;
  askedBytes = 0;
  /** Connections with reads that wait for room, in the order of their turns. */
  readonly #waiting = new Set<ResponseBudget>();
  readonly #rooms = new Set<ResponseBudget>();
  readonly #limits: { readonly heldBytesMax: number; readonly askedBytesMax: number };
  #heldBytes = 0;
  #stopTicks: Cancel | undefined;

  constructor(clock: Clock, limits = { heldBytesMax, askedBytesMax }) {
    this.clock = clock;
    this.#limits = limits;
  }

  /** Bytes of answers that are not fetched yet, or that reads have asked for. */
  get bytes(): number {
    return this.#heldBytes;
  }

  get limit(): number {
    return this.#limits.heldBytesMax;
  }

  /** Are too many reads under way for each of them to bring a large value? */
  get isBusy(): boolean {
    return this.reads * (1 << 20) + this.askedBytes > this.#limits.askedBytesMax;
  }

  /** Bytes up to which a read gets the value at once, and not only its size; undefined: any size. */
  get valueBytesMax(): number | undefined {
    if (!this.isBusy) return undefined;
    const free = Math.max(0, this.#limits.askedBytesMax - this.askedBytes);
    return Math.max(smallBytes, Math.floor(free / (this.reads + 1)));
  }

  /** May one more value be asked for? */
  mayAsk(bytes: number): boolean {
    return this.askedBytes === 0 || this.askedBytes + bytes <= this.#limits.askedBytesMax;
  }

  hasRoom(bytes: number): boolean {
    return this.#heldBytes === 0 || this.#heldBytes + bytes <= this.limit;
  }

  /** @param bytes held from now on; negative: free again */
  hold(room: ResponseBudget, bytes: number): void {
    this.#heldBytes += bytes;
    if (room.bytes > 0) this.#rooms.add(room);
    else this.#rooms.delete(room);
  }

  wait(room: ResponseBudget): void {
    this.#waiting.add(room);
    this.#stopTicks ??= every(this.clock, 1_000, () => this.tick());
    this.next();
  }

  /** Lets waiting reads go on while there is room: one of each connection in turn. */
  next(): void {
    let isAny = true;
    while (isAny) {
      isAny = false;
      for (const room of [...this.#waiting]) {
        if (room.isIdle) this.#waiting.delete(room);
        else if (room.letIn()) {
          isAny = true;
          // Its next read comes after those of all others.
          this.#waiting.delete(room);
          this.#waiting.add(room);
        } else if (room.waitsForOthers) {
          // Smaller reads behind this one would take all memory that becomes free, for ever.
          return;
        }
      }
    }
  }

  /** Ends connections that fetch nothing while others wait. Called every second: seconds in which the process stood still don't count. */
  tick(): void {
    if (this.#waiting.size === 0) {
      this.#stopTicks?.();
      this.#stopTicks = undefined;
      return;
    }
    const isFull = this.#heldBytes + reservedBytesMax > this.limit;
    for (const room of [...this.#rooms]) if (room.isStuck() && isFull) room.cut();
  }
}

interface Waiting {
  readonly bytes: number;
  /** False: its time is over. */
  readonly go: (hasRoom: boolean) => void;
}

/** The part of a call that the budget needs. */
interface Waiter {
  readonly leftMs: number | undefined;
  whenGone(listener: () => void): Cancel;
}

interface Sized {
  /** Memory that the response holds until the client has fetched it. */
  readonly heldBytes: number;
}

/** The memory of one attempt of a read that may take several operations. */
export interface Reservation {
  /** Milliseconds that the caller has left when the attempt begins; undefined: it names no deadline. */
  readonly leftMs: number | undefined;
  /** A node answers with only the size of larger values; then the read throws LacksMemory. Undefined: any size. */
  readonly valueBytesMax: number | undefined;
  /** Call this before the read holds about so many bytes in all. Throws LacksMemory. */
  grow(bytes: number): void;
}

/** Ends an attempt of a read. The budget runs the read again when it has reserved these bytes. */
export class LacksMemory extends Error {
  readonly bytes: number;

  constructor(bytes: number) {
    super(`the read waits for ${bytes} bytes of memory`);
    this.bytes = bytes;
  }
}

/** An operation that may return large values. */
export interface LargeRead {
  /** Of the operation. */
  readonly id: number;
  /** It writes, too, so `ask` may be called only once. */
  readonly isWrite?: boolean;
  /** May be called twice, the second time later. */
  ask(valueBytesMax: number | undefined): Promise<OperationResult>;
  /** Milliseconds that its caller waits from now on; then the answer is DEADLINE. */
  leftMs(): number;
}

/** The answers of one connection. */
export class ResponseBudget {
  readonly #memory: ResponseMemory;
  readonly #end: (error: KeychainError) => void;
  readonly #waiting = new Set<Waiting>();
  readonly #bytesMax: number;
  #streams: ResponseBudget | undefined;
  #bytes = 0;
  #idleSeconds = 0;
  #isOver = false;
  /** Under way. */
  #reads = 0;
  /** Of the last value; 0: it was small. */
  #lastBytes = 0;

  /** @param end ends the connection */
  constructor(
    memory: ResponseMemory,
    end: (error: KeychainError) => void,
    bytesMax = unfetchedBytesMax,
  ) {
    this.#bytesMax = bytesMax;
    this.#memory = memory;
    this.#end = end;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** A budget of their own for streams of pages: a client may pause them while it waits for another answer. */
  get streams(): Pick<ResponseBudget, 'reserve'> {
    this.#streams ??= new ResponseBudget(this.#memory, this.#end, streamedBytesMax);
    return this.#streams;
  }

  get isIdle(): boolean {
    return this.#waiting.size === 0;
  }

  /** Monotonic milliseconds, for the deadlines of reads. */
  now(): number {
    return this.#memory.clock.monotonic();
  }

  /** Runs a read. Its result counts with `heldBytes` until the caller gives it back. */
  async read(read: LargeRead): Promise<OperationResult> {
    const memory = this.#memory;
    const { isWrite = false } = read;
    // A write has run when its size is known. So it waits beforehand if there is no room for an answer like the last one.
    // So does a client that reads one large value after the other: each read then costs one request to a node, not two.
    const waitsFirst =
      (isWrite && !(this.isIdle && this.#fits(this.#lastBytes))) ||
      (this.#lastBytes > 0 && this.#reads === 0 && memory.isBusy);
    if (waitsFirst) return this.#whenThereIsRoom(read, this.#lastBytes);
    // Asked before this read is counted: a read alone must not make the memory look busy.
    const asked = read.ask(isWrite ? undefined : memory.valueBytesMax);
    let result: OperationResult;
    this.#reads += 1;
    memory.reads += 1;
    try {
      result = await asked;
    } finally {
      this.#reads -= 1;
      memory.reads -= 1;
    }
    const bytes = result.withheldBytes ?? heldBytes(result);
    this.#lastBytes = bytes;
    if (bytes === 0) return result;
    const fits = result.withheldBytes === undefined && this.isIdle && this.#fits(bytes);
    // A value without room is dropped, and asked for again later.
    if (!(fits || isWrite)) return this.#whenThereIsRoom(read, bytes);
    this.#hold(bytes);
    return result;
  }

  /** An answer was fetched, or nobody will fetch it. */
  give(result: OperationResult): void {
    this.#release(heldBytes(result));
  }

  /** The client has fetched a part of a response. */
  fetched(): void {
    this.#idleSeconds = 0;
  }

  /**
   * Runs a read of unknown size. A read that finds no memory gives up all that it holds, and runs again in its turn: so no two reads
   * wait for each other. The response counts until the call is gone. Rejects with DEADLINE if the turn does not come.
   * @param reserved bytes that the budget holds for this read already
   * @param leftMs of all further attempts and waits: the `leftMs` of an HTTP call does not count down
   */
  async load<Found, Response extends Sized>(
    call: Waiter,
    read: (reservation: Reservation) => Promise<Found>,
    encode: (found: Found) => Response,
    reserved = 0,
    leftMs = call.leftMs,
  ): Promise<Response> {
    const until = leftMs === undefined ? undefined : this.now() + leftMs;
    const memory = this.#memory;
    const valueBytesMax = reserved > 0 ? undefined : memory.valueBytesMax;
    let held = reserved;
    let isOver = false;
    const reservation = {
      leftMs,
      valueBytesMax: valueBytesMax && Math.max(valueBytesMax, smallMessageBytes),
      grow: (wanted: number): void => {
        if (isOver) return;
        // A client has nothing to fetch while its read goes on.
        if (held > 0) this.fetched();
        const bytes = Math.min(wanted, reservedBytesMax);
        // Each further attempt reserves at least twice as much, so a read of growing data ends, too.
        if (bytes <= 2 * held + smallMessageBytes) return;
        const hasTurn = this.isIdle || reserved > 0 || bytes <= passingBytesMax;
        if (!hasTurn || !this.#fits(bytes - held)) throw new LacksMemory(bytes);
        this.#hold(bytes - held);
        held = bytes;
        if (held >= pageBytesMax) reservation.valueBytesMax = undefined;
      },
    };
    let lacking: number;
    memory.reads += 1;
    try {
      const response = encode(await read(reservation));
      reservation.grow(response.heldBytes);
      if (held === 0) return response;
      this.charge(call, { heldBytes: response.heldBytes - held });
      call.whenGone(() => this.#release(held));
      return response;
    } catch (thrown) {
      this.#release(held);
      if (!(thrown instanceof LacksMemory)) throw thrown;
      lacking = thrown.bytes;
    } finally {
      memory.reads -= 1;
      // The later pages of a list are read within `heldBytes`.
      isOver = true;
      reservation.valueBytesMax = undefined;
    }
    await this.reserve(call, lacking, until && until - this.now());
    return this.load(call, read, encode, lacking, until && until - this.now());
  }

  /** Waits for these bytes, and returns the function that frees them. Rejects with DEADLINE. */
  async reserve(call: Waiter, bytes: number, leftMs = call.leftMs): Promise<Cancel> {
    if (!(await this.#wait(bytes, leftMs ?? deadlineMsMax, call))) throw unfetched();
    // A sort may read for seconds. Its bytes stay held, but other reads need not wait for its end.
    this.#memory.askedBytes -= bytes;
    this.#memory.next();
    return () => this.#release(bytes);
  }

  /** Counts a response until the call is gone. One that can't be made again may use the overdraft. Throws if that is used up, too. */
  charge<Response extends Sized>(call: Waiter, response: Response): Response {
    const bytes = response.heldBytes;
    if (bytes <= smallMessageBytes) return response;
    const isOver = this.#bytes > 0 && this.#bytes + bytes > unfetchedBytesMax + overdraftBytes;
    if (isOver || this.#memory.bytes + bytes > this.#memory.limit + overdraftBytesOfAll) {
      throw new KeychainError(
        'OUTCOME_UNKNOWN',
        'the call has run, and its response finds no memory',
      );
    }
    this.#hold(bytes);
    call.whenGone(() => this.#release(bytes));
    return response;
  }

  #release(bytes: number): void {
    if (bytes === 0) return;
    this.fetched();
    this.#hold(-bytes);
    this.#memory.next();
  }

  async #whenThereIsRoom(read: LargeRead, bytes: number): Promise<OperationResult> {
    const memory = this.#memory;
    this.#reads += 1;
    let kept = 0;
    try {
      if (!(await this.#wait(bytes, read.leftMs()))) return errorResult(read.id, unfetched());
      try {
        const result = await read.ask(undefined);
        kept = heldBytes(result);
        this.#lastBytes = kept;
        return result;
      } finally {
        memory.askedBytes -= bytes;
        this.#hold(kept - bytes);
        memory.next();
      }
    } finally {
      this.#reads -= 1;
    }
  }

  #wait(bytes: number, leftMs: number, call?: Waiter): Promise<boolean> {
    const { clock } = this.#memory;
    return new Promise((resolve) => {
      let forget: Cancel | undefined;
      const waiting: Waiting = {
        bytes,
        go: (hasRoom) => {
          cancel();
          forget?.();
          this.#waiting.delete(waiting);
          resolve(hasRoom);
        },
      };
      const cancel = clock.after(Math.max(0, leftMs), () => waiting.go(false));
      this.#waiting.add(waiting);
      forget = call?.whenGone(() => waiting.go(false));
      this.#memory.wait(this);
    });
  }

  /** The connection is gone, and with it all that it held. */
  close(): void {
    this.#streams?.close();
    this.#hold(-this.#bytes);
    this.#isOver = true;
    for (const waiting of [...this.#waiting]) waiting.go(false);
    this.#memory.next();
  }

  /** The first waiting read fits this connection, but waits until fewer values are under way in the process. */
  get waitsForOthers(): boolean {
    for (const { bytes } of this.#waiting) return this.#fits(bytes) && !this.#memory.mayAsk(bytes);
    return false;
  }

  /** Lets the first of its reads go on. False: there is no room for it. */
  letIn(): boolean {
    for (const waiting of this.#waiting) {
      if (!this.#fits(waiting.bytes) || !this.#memory.mayAsk(waiting.bytes)) return false;
      this.#hold(waiting.bytes);
      this.#memory.askedBytes += waiting.bytes;
      waiting.go(true);
      return true;
    }
    return false;
  }

  /** Called every second: counts the seconds without a fetch. */
  isStuck(): boolean {
    this.#idleSeconds += 1;
    return this.#idleSeconds > idleSecondsMax;
  }

  cut(): void {
    this.#end(
      new KeychainError(
        'OVERLOADED',
        `${this.#bytes} bytes of answers were not fetched within ${idleSecondsMax} s while others waited for their memory`,
        { actual: String(this.#bytes) },
      ),
    );
  }

  /** A connection that holds nothing may take one value above its limit. */
  #fits(bytes: number): boolean {
    const isFree = this.#bytes === 0 || this.#bytes + bytes <= this.#bytesMax;
    return isFree && this.#memory.hasRoom(bytes);
  }

  #hold(bytes: number): void {
    if (this.#isOver) return;
    if (this.#bytes === 0) this.#idleSeconds = 0;
    this.#bytes += bytes;
    this.#memory.hold(this, bytes);
  }
}

/** Bytes for which a result counts; 0 if its values are small. */
export function heldBytes(result: OperationResult): number {
  const bytes = valueBytesOf(result);
  return bytes > smallBytes ? bytes : 0;
}

function unfetched(): KeychainError {
  const limit = String(unfetchedBytesMax);
  return new KeychainError(
    'DEADLINE',
    `no answer in time: values of ${limit} bytes waited to be fetched from this connection, or from others, before this one; fetch faster, or read less at once`,
    { limit },
  );
}
