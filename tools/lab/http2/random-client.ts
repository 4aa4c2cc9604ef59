import { streamPool } from '../../../src/net/http2/call-slots.js';
import { Http2Connection } from '../../../src/net/http2/connection.js';
import { errorCode, flag, frameType } from '../../../src/net/http2/frames.js';
import type { RequestHead } from '../../../src/net/http2/request-head.js';
import type { Http2Stream } from '../../../src/net/http2/stream.js';
import type { SeededRandom } from '../base/seeded-random.js';
import {
  callHeaders,
  frame,
  grpcFrame,
  preface,
  settings,
  uint32,
  windowUpdate,
} from './client-frames.js';
import { echoCalls, echoPaths, noSocket } from './echo-service.js';
import { type SeenStream, ServerOutput } from './server-output.js';

/** A call that the client has begun. */
interface Sent {
  readonly id: number;
  readonly seen: SeenStream;
  /** The messages, as the server has to send them back. */
  readonly body: Buffer;
  /** Bytes of the body that were sent. */
  sent: number;
  isEnded: boolean;
  isCancelled: boolean;
}

const limits = { slots: 4, headerBytesMax: 16 << 10, headersMax: 40 };
const poolBytes = 1 << 20;
const openCallsMax = 10;
const wide = 1 << 28;

/** One connection with random frames. Throws if the server breaks a rule, or leaves a call without its answer. */
export class RandomClient {
  readonly #random: SeededRandom;
  readonly #connection: Http2Connection;
  readonly #output = new ServerOutput();
  readonly #calls: Sent[] = [];
  readonly #answers: (() => void)[] = [];
  readonly #pool = streamPool(poolBytes);
  #nextId = 1;
  #isOver = false;
  #now = 0;

  constructor(random: SeededRandom) {
    this.#random = random;
    const calls = echoCalls((answer) => {
      if (random.chance(0.5)) answer();
      else this.#answers.push(answer);
    });
    const port = {
      wake: () => undefined,
      over: () => {
        this.#isOver = true;
      },
      opened: (stream: Http2Stream, head: RequestHead) => calls(stream, head, noSocket),
    };
    this.#connection = new Http2Connection(port, { ...limits, pool: this.#pool });
  }

  /** @returns the number of calls that were answered */
  async run(steps: number, wildness: number): Promise<number> {
    this.#send(Buffer.concat([preface, settings()]));
    for (let step = 0; step < steps && !this.#isOver; step += 1) {
      if (this.#random.chance(wildness)) this.#wild();
      else this.#step();
      if (this.#random.chance(0.5)) await settled();
    }
    return this.#finish();
  }

  #step(): void {
    const random = this.#random;
    const open = this.#calls.filter(({ isEnded, isCancelled }) => !isEnded && !isCancelled);
    const [call] = open.length === 0 ? [] : [random.pick(open)];
    const kind = random.int(12);
    if (kind <= 2 || call === undefined) this.#open();
    else if (kind <= 7) this.#continue(call);
    else if (kind === 8) this.#cancel(call);
    else if (kind === 9) this.#send(frame(frameType.ping, 0, 0, random.bytes(8)));
    else if (kind === 10) this.#widen(random.int(3_000) + 1);
    else for (const answer of this.#answers.splice(0, random.int(5))) answer();
    this.#look();
  }

  #open(): void {
    const random = this.#random;
    if (this.#calls.filter(({ seen }) => !seen.isEnded && !seen.isReset).length >= openCallsMax)
      return;
    const id = this.#nextId;
    this.#nextId += 2 * (1 + random.int(2));
    const isUnary = random.chance(0.6);
    const count = isUnary ? 1 : random.int(4);
    const messages = Array.from({ length: count }, () =>
      grpcFrame(random.bytes(random.int(random.chance(0.1) ? 100_000 : 300))),
    );
    const seen = this.#output.opened(id);
    const body = Buffer.concat(messages);
    this.#calls.push({ id, seen, body, sent: 0, isEnded: false, isCancelled: false });
    const block = callHeaders(isUnary ? echoPaths.unary : echoPaths.stream);
    const cut = random.int(block.byteLength);
    if (random.chance(0.7)) this.#send(frame(frameType.headers, flag.endHeaders, id, block));
    else {
      this.#send(frame(frameType.headers, 0, id, block.subarray(0, cut)));
      this.#send(frame(frameType.continuation, flag.endHeaders, id, block.subarray(cut)));
    }
  }

  /** Sends the next part of a body, with or without padding. */
  #continue(call: Sent): void {
    const random = this.#random;
    const left = call.body.byteLength - call.sent;
    const window = this.#output.sendsOn(call.seen);
    const bytes = Math.min(random.chance(0.5) ? left : random.int(left + 1), 16_000, window);
    const padding = random.chance(0.2) ? random.int(200) : undefined;
    const length = bytes + (padding === undefined ? 0 : padding + 1);
    if (length > window || !this.#maySend(call)) return;
    this.#output.sends -= length;
    call.seen.granted -= length;
    const part = call.body.subarray(call.sent, call.sent + bytes);
    call.sent += bytes;
    call.isEnded = call.sent === call.body.byteLength && random.chance(0.8);
    const end = call.isEnded ? flag.endStream : 0;
    if (padding === undefined) this.#send(frame(frameType.data, end, call.id, part));
    else {
      const padded = Buffer.concat([Buffer.of(padding), part, Buffer.alloc(padding)]);
      this.#send(frame(frameType.data, end | flag.padded, call.id, padded));
    }
  }

  #cancel(call: Sent): void {
    call.isCancelled = true;
    this.#send(frame(frameType.reset, 0, call.id, uint32(errorCode.cancel)));
  }

  /** Opens the windows of the connection and of one stream. */
  #widen(bytes: number): void {
    this.#output.window += bytes;
    this.#send(windowUpdate(0, bytes));
    if (this.#calls.length === 0) return;
    const { id, seen } = this.#random.pick(this.#calls);
    seen.window += bytes;
    this.#send(windowUpdate(id, bytes));
  }

  /** Sends a frame that may break any rule. */
  #wild(): void {
    const random = this.#random;
    this.#output.isWild = true;
    const id = random.pick([0, 1, random.int(64), this.#nextId]);
    const block = callHeaders(echoPaths.stream);
    const payload = random.chance(0.3) ? block : Buffer.from(random.bytes(random.int(40)));
    for (let flips = random.int(3); flips > 0; flips -= 1) {
      payload[random.int(payload.byteLength)] = random.int(256);
    }
    const bytes = frame(random.int(11), random.int(256) & random.int(256), id, payload);
    if (random.chance(0.05)) bytes[random.int(9)] = random.int(256);
    this.#send(bytes);
    // The frame may have opened a stream.
    this.#nextId = Math.max(this.#nextId, 65);
    this.#look();
  }

  /** The bytes arrive in random pieces. */
  #send(bytes: Buffer): void {
    let at = 0;
    while (at < bytes.byteLength) {
      const end = this.#random.chance(0.7) ? bytes.byteLength : at + 1 + this.#random.int(30);
      this.#now += 1;
      this.#connection.receive(bytes.subarray(at, end), this.#now);
      at = end;
    }
  }

  #look(): void {
    const { sender } = this.#connection;
    for (let isAny = true; isAny; isAny = sender.output.byteLength > 0) {
      this.#output.take(sender.output.take());
      sender.output.reuse(this.#random.chance(0.5));
      sender.flushed();
      sender.pump();
    }
  }

  async #finish(): Promise<number> {
    if (!this.#output.isWild) {
      this.#output.window += wide;
      this.#send(windowUpdate(0, wide));
      for (const { id, seen } of this.#calls) {
        seen.window += wide;
        this.#send(windowUpdate(id, wide));
      }
    }
    // Each answer may give its slot to a call that waited, and so open the window of that call.
    let senders: readonly Sent[] = [];
    do {
      for (const call of senders) this.#continue(call);
      for (const answer of this.#answers.splice(0)) answer();
      for (const _ of this.#calls) await settled();
      this.#look();
      if (!this.#output.isWild) senders = this.#calls.filter((call) => this.#maySend(call));
    } while (this.#answers.length + senders.length > 0);
    this.#look();
    if (!this.#output.isWild) for (const call of this.#calls) check(call);
    this.#connection.lost();
    const { size, slots } = this.#connection.streams;
    const [whole, pool] = [streamPool(poolBytes), this.#pool];
    const left = {
      size,
      abandoned: slots.abandoned,
      paidBytes: whole.freeBytes - pool.freeBytes,
      slots: whole.freeSlots - pool.freeSlots,
      unpaid: whole.freeUnpaid - pool.freeUnpaid,
    };
    if (Object.values(left).some(Boolean)) throw new Error(`left over: ${JSON.stringify(left)}`);
    return this.#calls.filter(({ seen }) => seen.status === '0').length;
  }

  /** The end of a body needs no window. */
  #maySend({ seen, body, sent, isEnded, isCancelled }: Sent): boolean {
    return !isEnded && !isCancelled && (sent === body.byteLength || this.#output.sendsOn(seen) > 0);
  }
}

/** Lets the promises of unary methods settle. */
async function settled(): Promise<void> {
  for (let turn = 0; turn < 4; turn += 1) await undefined;
}

function check({ id, seen, body, isCancelled }: Sent): void {
  if (isCancelled) return;
  if (seen.status !== '0' || !seen.isEnded) {
    throw new Error(`call ${id} has status ${seen.status}, code ${seen.code}`);
  }
  if (!seen.body.equals(body)) throw new Error(`call ${id} has another answer`);
}
