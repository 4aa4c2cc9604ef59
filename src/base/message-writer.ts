import { BinaryWriter } from '@bufbuild/protobuf/wire';
import { allocate, lengthOf, partOf } from './bytes.js';

/** Bytes of a tag and a varint, at most. */
const numberBytesMax = 15;
/** Of the largest uint64. */
const digitsMax = 20;
/** Up to this length, a loop copies ASCII text faster than a call into Node. */
const shortTextMax = 32;
/** From this length on, bytes are copied only once, into the finished message. Shorter ones move at each `join` around them. */
const deferredBytesMin = 4 << 10;

/** Bytes that belong at an offset of the writer's buffer. */
interface Deferred {
  at: number;
  readonly bytes: Uint8Array;
}

/**
 * Writes Protobuf for the generated code (proto/generate.mjs). One call writes a field with its tag, where the library's writer makes
 * six or more; it still encodes the rare values, and refuses the invalid ones. The tag 0 stands for none: an item of a packed field.
 */
export class MessageWriter {
  #bytes = new Uint8Array(64);
  #end = 0;
  /** Where each open field's content begins. One byte before it is kept for its length. */
  readonly #forks: number[] = [];
  readonly #deferred: Deferred[] = [];
  #deferredBytes = 0;

  uint64(tag: number, value: number | string): this {
    if (typeof value === 'string' && this.#decimal(tag, value)) return this;
    if (typeof value !== 'number' || value < 0 || !Number.isSafeInteger(value)) {
      return this.#field(tag, new BinaryWriter().uint64(value).finish());
    }
    if (this.#end + numberBytesMax > this.#bytes.length) this.#grow(numberBytesMax);
    const bytes = this.#bytes;
    let at = this.#end;
    for (let rest = tag; rest > 0; rest >>>= 7) bytes[at++] = rest > 0x7f ? rest | 0x80 : rest;
    let rest = value;
    // A shift would lose the bits above 32.
    for (; rest > 0x7f; rest = Math.floor(rest / 0x80)) bytes[at++] = rest | 0x80;
    bytes[at] = rest;
    this.#end = at + 1;
    return this;
  }

  int64(tag: number, value: number | string): this {
    const isNegative = typeof value === 'string' ? value.startsWith('-') : value < 0;
    if (!isNegative) return this.uint64(tag, value);
    return this.#field(tag, new BinaryWriter().int64(value).finish());
  }

  uint32(tag: number, value: number): this {
    if (value >>> 0 === value) return this.uint64(tag, value);
    return this.#field(tag, new BinaryWriter().uint32(value).finish());
  }

  int32(tag: number, value: number): this {
    if ((value & 0x7fff_ffff) === value) return this.uint64(tag, value);
    return this.#field(tag, new BinaryWriter().int32(value).finish());
  }

  bool(tag: number, value: boolean): this {
    return this.uint64(tag, value ? 1 : 0);
  }

  fixed32(tag: number, value: number): this {
    if (value >>> 0 !== value) throw new RangeError(`invalid uint32: ${value}`);
    scratch.setUint32(0, value, true);
    return this.#field(tag, fourBytes);
  }

  float(tag: number, value: number): this {
    scratch.setFloat32(0, value, true);
    return this.#field(tag, fourBytes);
  }

  double(tag: number, value: number): this {
    scratch.setFloat64(0, value, true);
    return this.#field(tag, eightBytes);
  }

  bytes(tag: number, value: Uint8Array): this {
    return this.uint64(tag, value.byteLength).raw(value);
  }

  string(tag: number, value: string): this {
    const text = String(value);
    const { length } = text;
    if (length > shortTextMax) return this.bytes(tag, Buffer.from(text));
    const before = this.#end;
    this.uint64(tag, length);
    if (this.#end + length > this.#bytes.length) this.#grow(length);
    let allBits = 0;
    for (let i = 0; i < length; i += 1) {
      const code = text.charCodeAt(i);
      this.#bytes[this.#end++] = code;
      allBits |= code;
    }
    if (allBits < 0x80) return this;
    this.#end = before;
    return this.bytes(tag, Buffer.from(text));
  }

  /** Opens a field whose length is not known yet; `join` closes it. */
  fork(tag: number): this {
    if (tag > 0x7f || this.#end + 2 > this.#bytes.length) this.uint64(tag, 0);
    else {
      this.#bytes[this.#end] = tag;
      this.#end += 2;
    }
    this.#forks.push(this.#end);
    return this;
  }

  join(): this {
    const begin = this.#forks.pop();
    if (begin === undefined) throw new Error('no field is open');
    const end = this.#end;
    const deferred = this.#deferred;
    let length = end - begin;
    let first = deferred.length;
    for (; first > 0 && (deferred[first - 1] as Deferred).at >= begin; first -= 1)
      length += (deferred[first - 1] as Deferred).bytes.length;
    if (length < 0x80) {
      this.#bytes[begin - 1] = length;
      return this;
    }
    const moreBytes = Math.floor((31 - Math.clz32(length)) / 7);
    if (this.#end + moreBytes > this.#bytes.length) this.#grow(moreBytes);
    this.#bytes.copyWithin(begin + moreBytes, begin, this.#end);
    this.#end = begin - 1;
    this.uint64(0, length);
    this.#end = end + moreBytes;
    for (; first < deferred.length; first += 1) (deferred[first] as Deferred).at += moreBytes;
    return this;
  }

  /** The bytes must not change until the message is finished. */
  raw(bytes: Uint8Array): this {
    if (bytes.length >= deferredBytesMin) {
      this.#deferred.push({ at: this.#end, bytes });
      this.#deferredBytes += bytes.length;
      return this;
    }
    if (this.#end + bytes.length > this.#bytes.length) this.#grow(bytes.length);
    this.#bytes.set(bytes, this.#end);
    this.#end += bytes.length;
    return this;
  }

  /** Returns the message in memory of its own, and empties the writer. */
  finish(): Uint8Array<ArrayBuffer> {
    return this.#moveTo(new Uint8Array(this.#end + this.#deferredBytes));
  }

  /**
   * As `finish`, but small messages share a pool: memory of its own costs a message more than its encoding. The result is a
   * Node buffer. Its type does not say so, because the client's types include this class, and must not need those of Node.
   */
  finishInPool(): Uint8Array {
    return this.#moveTo(allocate(this.#end + this.#deferredBytes));
  }

  /** As `finishInPool`, but long fields stay where they are: the message is the sequence of these pieces. None is empty. */
  finishInPieces(): readonly Uint8Array[] {
    const deferred = this.#deferred.splice(0);
    this.#deferredBytes = 0;
    const rest = this.finishInPool();
    const pieces: Uint8Array[] = [];
    let from = 0;
    for (const { at, bytes } of deferred) {
      if (at > from) pieces.push(partOf(rest, from, at));
      pieces.push(bytes);
      from = at;
    }
    if (rest.length > from) pieces.push(partOf(rest, from, rest.length));
    return pieces;
  }

  /** Writes an id of 64 bits, which is decimal text. False: the text is no such number, and nothing was written. */
  #decimal(tag: number, text: string): boolean {
    if (text.length === 0 || text.length > digitsMax) return false;
    // Each part is exact in a double. The lower one is that of the varint's first four bytes.
    let [high, low] = [0, 0];
    for (let at = 0; at < text.length; at += 1) {
      const digit = text.charCodeAt(at) - 0x30;
      if (digit < 0 || digit > 9) return false;
      const sum = 10 * low + digit;
      high = 10 * high + (sum >>> 28);
      low = sum & 0xfff_ffff;
    }
    if (high >= 2 ** 36) return false;
    if (high === 0) this.uint64(tag, low);
    else {
      // The 29th bit sets the continuation bit of the first four bytes. The upper part overwrites the fifth.
      this.uint64(tag, low + 2 ** 28).#end -= 1;
      this.uint64(0, high);
    }
    return true;
  }

  /** Fills the target from its end, and empties the writer. */
  #moveTo<Target extends Uint8Array>(target: Target): Target {
    while (this.#deferredBytes > 0) {
      const { at, bytes } = this.#deferred.pop() as Deferred;
      target.set(this.#bytes.subarray(at, this.#end), at + this.#deferredBytes);
      this.#deferredBytes -= bytes.length;
      target.set(bytes, at + this.#deferredBytes);
      this.#end = at;
    }
    target.set(this.#bytes.subarray(0, this.#end));
    this.#end = 0;
    return target;
  }

  #field(tag: number, content: Uint8Array): this {
    return (tag === 0 ? this : this.uint64(0, tag)).raw(content);
  }

  #grow(more: number): void {
    const needed = this.#end + more + 4 * numberBytesMax;
    const larger = new Uint8Array(Math.max(2 * this.#bytes.length, needed));
    larger.set(this.#bytes);
    this.#bytes = larger;
  }
}

const eightBytes = new Uint8Array(8);
const fourBytes = eightBytes.subarray(0, 4);
const scratch = new DataView(eightBytes.buffer);

export interface Encoder<Message> {
  encode(message: Message, writer: MessageWriter): MessageWriter;
}

/** After a message above this many bytes the writer is dropped, to free its buffer. A page of keys has a little over 1 MiB. */
const keptBytesMax = 2 << 20;
/** One writer for all messages; undefined while a message is being written, and after an encoder threw. */
let free: MessageWriter | undefined;

/**
 * Encodes a message. Reuses a writer: a new one would begin with a small buffer and double it again and again.
 * @param head bytes to put in front
 */
export function encoded<Message>(
  type: Encoder<Message>,
  message: Message,
  head?: Uint8Array,
): Buffer {
  const writer = free ?? new MessageWriter();
  free = undefined;
  if (head !== undefined) writer.raw(head);
  const bytes = type.encode(message, writer).finishInPool() as Buffer;
  if (bytes.length <= keptBytesMax) free = writer;
  return bytes;
}

/** As `encoded`, without a copy of the long fields. Their bytes must not change while the pieces are in use. */
export function encodedInPieces<Message>(
  type: Encoder<Message>,
  message: Message,
): readonly Uint8Array[] {
  const writer = free ?? new MessageWriter();
  free = undefined;
  const pieces = type.encode(message, writer).finishInPieces();
  if (lengthOf(pieces) <= keptBytesMax) free = writer;
  return pieces;
}
