import { type Cancel, type Clock, every } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { deadlineMsMax } from '../base/limits.js';
import { memoryBounds } from '../base/memory-bounds.js';
import { pageBytesMax } from '../model/operations/limits.js';

/*
 * The memory for large responses, of a process and of each connection. Nobody knows the size of a response before the read, so a read
 * starts at once, and tells the node how large a value it can take now. Of a larger value the node sends only the size. A read that
 * finds no memory drops all that it has, waits for its turn, and runs again with the bytes reserved. Hence no read holds memory while it
 * waits for more, and a client that fetches nothing delays only its own connection.
 *
 * A write cannot run again, and the size of its response is known only afterwards. So such responses may overdraw the budget.
 */

/** Values of at most this many bytes are always sent at once, and not counted. */
export const smallBytes = 4 << 10;
const { responses, streamedPages, overdraft } = memoryBounds;
/** Bytes of values that all reads of a process may be waiting for at a time. Each is copied several times before it is counted. */
const askedBytesMax = Math.min(16 << 20, responses.all / 4);
/** Encoded responses of at most this many bytes are not counted. */
export const smallMessageBytes = 16 << 10;
/** Bytes that one read reserves at most, so that it neither fills its connection nor waits for an idle process. */
const reservedBytesMax = 12 << 20;
/** A read of at most this many bytes passes the waiting ones if it fits: a get must not wait for a long sort. */
const passingBytesMax = 256 << 10;
/** Seconds in which a connection may fetch nothing while others wait for the memory that it holds. */
const idleSecondsMax = 10;
/** Milliseconds in which a client must take the next part of a long answer. */
export const stallMsMax = 60_000;

/** What all connections of a process share. */
export class ResponseMemory {
  readonly clock: Clock;
  /** Reads that are under way, and the bytes of those with a known size. Budgets change both. */
  reads = 0;
  askedBytes = 0;
  /** Connections with reads that wait for memory, in the order of their turns. */
  readonly #waiting = new Set<ResponseBudget>();
  readonly #holders = new Set<ResponseBudget>();
  readonly #limits: { readonly heldBytesMax: number; readonly askedBytesMax: number };
  #heldBytes = 0;
  #stopTicks: Cancel | undefined;

  constructor(clock: Clock, limits = { heldBytesMax: responses.all, askedBytesMax }) {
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

  /** Values that were asked for have come. */
  arrived(bytes: number): void {
    if (bytes === 0) return;
    this.askedBytes -= bytes;
    this.next();
  }

  fits(bytes: number): boolean {
    return this.#heldBytes === 0 || this.#heldBytes + bytes <= this.limit;
  }

  /** @param bytes held from now on; negative: free again */
  hold(budget: ResponseBudget, bytes: number): void {
    this.#heldBytes += bytes;
    if (budget.bytes > 0) this.#holders.add(budget);
    else this.#holders.delete(budget);
  }

  wait(budget: ResponseBudget): void {
    this.#waiting.add(budget);
    this.#stopTicks ??= every(this.clock, 1_000, () => this.tick());
    this.next();
  }

  /** Lets waiting reads go on while there is memory: one of each connection in turn. */
  next(): void {
    let isAny = true;
    while (isAny) {
      isAny = false;
      for (const budget of [...this.#waiting]) {
        if (budget.isIdle) this.#waiting.delete(budget);
        else if (budget.letIn()) {
          isAny = true;
          // Its next read comes after those of all others.
          this.#waiting.delete(budget);
          this.#waiting.add(budget);
        } else if (budget.waitsForOthers) {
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
    for (const budget of [...this.#holders]) if (budget.isStuck() && isFull) budget.cut();
  }
}

interface Waiting {
  readonly bytes: number;
  /** False: its time is over. */
  readonly go: (isGranted: boolean) => void;
}

/** The part of a call that the budget needs. */
export interface Waiter {
  whenGone(listener: () => void): Cancel;
}

/** How the budget counts the responses of a method. */
export interface ResponseKind<Found, Response> {
  /** May throw LacksMemory. */
  encode(found: Found): Response;
  /** Memory that the response holds until the client has fetched it. */
  bytesOf(response: Response): number;
  /** A response of at most this many bytes is not counted. */
  readonly smallBytes: number;
  /** The last such response of the connection predicts the size of the next. */
  readonly isPredictable: boolean;
  readonly isWrite: boolean;
}

/** The memory of one attempt of a read that may take several operations. */
export class Reservation {
  /** Milliseconds that the caller has left when the attempt begins; undefined: it names no deadline. */
  readonly leftMs: number | undefined;
  /** A node answers with only the size of larger values; then the read throws LacksMemory. Undefined: any size. */
  valueBytesMax: number | undefined;
  bytes: number;
  readonly #budget: ResponseBudget;
  readonly #memory: ResponseMemory;
  readonly #smallBytes: number;
  readonly #hasWaited: boolean;
  #askedBytes: number;
  #isOver = false;

  /** @param reserved bytes that the attempt has waited for */
  constructor(
    budget: ResponseBudget,
    memory: ResponseMemory,
    smallBytes: number,
    leftMs?: number,
    reserved?: number,
  ) {
    this.#budget = budget;
    this.#memory = memory;
    this.#smallBytes = smallBytes;
    this.#hasWaited = reserved !== undefined;
    this.leftMs = leftMs;
    this.bytes = reserved ?? 0;
    this.#askedBytes = this.bytes;
    if (this.#hasWaited) return;
    // Before this read is counted: a read alone must not make the memory look busy.
    const { valueBytesMax } = memory;
    this.valueBytesMax = valueBytesMax && Math.max(valueBytesMax, smallBytes);
    memory.reads += 1;
  }

  /** Call this before the read holds about so many bytes in all. Throws LacksMemory. */
  grow(wanted: number): void {
    if (this.#isOver) return;
    // A sort may read for seconds. Other reads wait only for its first page.
    this.#memory.arrived(this.#askedBytes);
    this.#askedBytes = 0;
    // A client has nothing to fetch while its read goes on.
    if (this.bytes > 0) this.#budget.fetched();
    const bytes = Math.min(wanted, reservedBytesMax);
    // Each further attempt reserves at least twice as much, so a read of growing data ends, too.
    if (bytes <= 2 * this.bytes + this.#smallBytes) return;
    const hasTurn = this.#budget.isIdle || this.#hasWaited || bytes <= passingBytesMax;
    if (!hasTurn || !this.#budget.tryHold(bytes - this.bytes)) throw new LacksMemory(bytes);
    this.bytes = bytes;
    if (bytes >= pageBytesMax) this.valueBytesMax = undefined;
  }

  /** The later pages of a list are read within the bytes that its response holds. */
  end(): void {
    this.#isOver = true;
    this.valueBytesMax = undefined;
    if (!this.#hasWaited) this.#memory.reads -= 1;
    this.#memory.arrived(this.#askedBytes);
  }
}

/** Ends an attempt of a read. The budget runs the read again when it has reserved these bytes. */
export class LacksMemory extends Error {
  readonly bytes: number;

  constructor(bytes: number) {
    super(`the read waits for ${bytes} bytes of memory`);
    this.bytes = bytes;
  }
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
    bytesMax = responses.each,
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
    this.#streams ??= new ResponseBudget(this.#memory, this.#end, streamedPages.each);
    return this.#streams;
  }

  get isIdle(): boolean {
    return this.#waiting.size === 0;
  }

  /** The client has fetched a part of a response. */
  fetched(): void {
    this.#idleSeconds = 0;
  }

  /**
   * Runs a request with a response of unknown size, which counts until the call is gone. Rejects with DEADLINE if its turn does not come.
   * @param timeoutMs of all attempts and waits together
   */
  async load<Found, Response>(
    call: Waiter,
    timeoutMs: number | undefined,
    kind: ResponseKind<Found, Response>,
    attempt: (reservation: Reservation) => Promise<Found>,
  ): Promise<Response> {
    const memory = this.#memory;
    const until = timeoutMs === undefined ? undefined : memory.clock.monotonic() + timeoutMs;
    let leftMs = timeoutMs;
    for (let lacking = this.#predicted(kind); ; ) {
      if (lacking !== undefined) {
        await this.#wait(call, lacking, until && until - memory.clock.monotonic());
        leftMs = until && until - memory.clock.monotonic();
      }
      const reservation = new Reservation(this, memory, kind.smallBytes, leftMs, lacking);
      this.#reads += 1;
      try {
        // No variable here may name the response: it would stay in memory while a refused read waits.
        return await attempt(reservation).then((found) =>
          this.#count(call, kind, reservation, found),
        );
      } catch (thrown) {
        this.#release(reservation.bytes);
        if (!(thrown instanceof LacksMemory)) throw thrown;
        lacking = thrown.bytes;
      } finally {
        this.#reads -= 1;
        reservation.end();
      }
    }
  }

  /** Encodes a response, and holds its memory until the call is gone. Throws LacksMemory. */
  #count<Found, Response>(
    call: Waiter,
    kind: ResponseKind<Found, Response>,
    reservation: Reservation,
    found: Found,
  ): Response {
    const response = kind.encode(found);
    const bytes = kind.bytesOf(response);
    const counted = bytes > kind.smallBytes ? bytes : 0;
    if (kind.isPredictable) this.#lastBytes = counted;
    if (!kind.isWrite) reservation.grow(bytes);
    const excess = Math.max(0, counted - reservation.bytes);
    if (!kind.isWrite && excess > smallMessageBytes) this.#checkOverdraft(excess);
    this.#holdUntilGone(call, excess, reservation.bytes);
    return response;
  }

  /**
   * Bytes to wait for before the first attempt. A write waits if a response like the last one would not fit. So does a client that
   * reads one large value after the other in a busy process: each read then costs one request to a node, not two.
   */
  #predicted({ isPredictable, isWrite }: ResponseKind<never, unknown>): number | undefined {
    const bytes = this.#lastBytes;
    if (isWrite && !(this.isIdle && this.#fits(bytes))) return bytes;
    const isSerial = isPredictable && bytes > 0 && this.#reads === 0 && this.isIdle;
    return isSerial && this.#memory.isBusy ? bytes : undefined;
  }

  /** Waits for these bytes, and returns the function that frees them. Rejects with DEADLINE. */
  async reserve(call: Waiter, bytes: number, timeoutMs: number | undefined): Promise<Cancel> {
    await this.#wait(call, bytes, timeoutMs);
    this.#memory.arrived(bytes);
    return () => this.#release(bytes);
  }

  /** Holds these bytes if they fit now. */
  tryHold(bytes: number): boolean {
    const fits = this.#fits(bytes);
    if (fits) this.#hold(bytes);
    return fits;
  }

  /** Counts a response that can't be made again, until the call is gone. Throws if the overdraft is used up. */
  charge(call: Waiter, bytes: number): void {
    if (bytes <= smallMessageBytes) return;
    this.#checkOverdraft(bytes);
    this.#holdUntilGone(call, bytes, 0);
  }

  #checkOverdraft(bytes: number): void {
    const isOver = this.#bytes > 0 && this.#bytes + bytes > responses.each + overdraft.each;
    if (isOver || this.#memory.bytes + bytes > this.#memory.limit + overdraft.all) {
      const message = 'the call has run, and its response finds no memory';
      throw new KeychainError('OUTCOME_UNKNOWN', message);
    }
  }

  #holdUntilGone(call: Waiter, bytes: number, reserved: number): void {
    if (bytes > 0) this.#hold(bytes);
    if (bytes + reserved > 0) call.whenGone(() => this.#release(bytes + reserved));
  }

  #release(bytes: number): void {
    if (bytes === 0) return;
    this.fetched();
    this.#hold(-bytes);
    this.#memory.next();
  }

  #wait(call: Waiter, bytes: number, leftMs = deadlineMsMax): Promise<void> {
    const { clock } = this.#memory;
    return new Promise((resolve, reject) => {
      let forget: Cancel | undefined;
      const waiting: Waiting = {
        bytes,
        go: (isGranted) => {
          cancel();
          forget?.();
          this.#waiting.delete(waiting);
          if (isGranted) resolve();
          else reject(unfetched());
        },
      };
      const cancel = clock.after(Math.max(0, leftMs), () => waiting.go(false));
      this.#waiting.add(waiting);
      forget = call.whenGone(() => waiting.go(false));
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

  /** Lets the first of its reads go on. False: there is no memory for it. */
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
    return isFree && this.#memory.fits(bytes);
  }

  #hold(bytes: number): void {
    if (this.#isOver) return;
    if (this.#bytes === 0) this.#idleSeconds = 0;
    this.#bytes += bytes;
    this.#memory.hold(this, bytes);
  }
}

function unfetched(): KeychainError {
  const limit = String(responses.each);
  return new KeychainError(
    'DEADLINE',
    `no answer in time: values of ${limit} bytes waited to be fetched from this connection, or from others, before this one; fetch faster, or read less at once`,
    { limit },
  );
}
