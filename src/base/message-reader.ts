import { BinaryReader } from '@bufbuild/protobuf/wire';
import { asBuffer, partOf } from './bytes.js';
import { tooManyItems } from './errors.js';

/** Up to this length V8 joins strings by copying them, and that is faster than a call into Node. */
const shortTextMax = 12;

/** Items of lists that the present message may have, and has so far. 0: any number. Decoding is synchronous. */
let itemsMax = 0;
let items = 0;

/** Runs a generated decoder. Throws REQUEST_TOO_LARGE as soon as the lists of the message have more items than the limit. */
export function decodeWithin<Message>(
  limit: number,
  decode: (bytes: Buffer) => Message,
  bytes: Buffer,
): Message {
  itemsMax = limit;
  items = 0;
  try {
    return decode(bytes);
  } finally {
    itemsMax = 0;
  }
}

/**
 * Reads Protobuf for the generated code (proto/generate.mjs). One call reads a value, and a uint64 becomes a number without a BigInt in
 * between. The library's reader, which costs a DataView for each message, gets the rare and the invalid values.
 */
export class MessageReader {
  #library: BinaryReader | undefined;
  readonly buf: Uint8Array;
  readonly len: number;
  pos = 0;
  /** Nesting depth of the message. Set by the generated code; declared here so that all readers have the same shape. */
  __tsProtoDecodeDepth = 0;

  constructor(bytes: Uint8Array) {
    this.buf = bytes;
    this.len = bytes.length;
  }

  /** Called before each item of a list. */
  countItem(): void {
    if (itemsMax > 0 && ++items > itemsMax) throw tooManyItems(itemsMax);
  }

  uint32(): number {
    let value = 0;
    for (let at = this.pos, shift = 0; at < this.len && shift < 28; at += 1, shift += 7) {
      const byte = this.buf[at] ?? 0;
      value |= (byte & 0x7f) << shift;
      if (byte < 0x80) {
        this.pos = at + 1;
        return value;
      }
    }
    return this.#byLibrary((reader) => reader.uint32());
  }

  int32(): number {
    return this.uint32() | 0;
  }

  bool(): boolean {
    return this.int64Number() !== 0;
  }

  uint64(): bigint | string {
    return this.#decimal(36) ?? this.#byLibrary((reader) => reader.uint64());
  }

  int64(): bigint | string {
    return this.#decimal(35) ?? this.#byLibrary((reader) => reader.int64());
  }

  fixed32(): number {
    return this.#copied(4).getUint32(0, true);
  }

  float(): number {
    return this.#copied(4).getFloat32(0, true);
  }

  double(): number {
    return this.#copied(8).getFloat64(0, true);
  }

  /** A view, not a copy. */
  bytes(length = this.uint32()): Uint8Array {
    this.pos += length;
    return partOf(this.buf, this.pos - length, this.pos);
  }

  string(): string {
    const begin = this.#advance(this.uint32());
    const bytes = this.buf;
    const end = this.pos;
    let text = '';
    for (let at = begin; at < end; at += 1) {
      const byte = bytes[at] ?? 0;
      if (byte > 0x7f || end - begin > shortTextMax)
        return asBuffer(bytes).toString('utf8', begin, end);
      text += String.fromCharCode(byte);
    }
    return text;
  }

  skip(wireType: number): void {
    this.#byLibrary((reader) => reader.skip(wireType));
  }

  /** Skips the next bytes if they are these. */
  skipIfEqual(known: Uint8Array): boolean {
    for (let i = 0; i < known.length; i += 1) if (this.buf[this.pos + i] !== known[i]) return false;
    this.pos += known.length;
    return true;
  }

  /** Reads a uint64. Throws RangeError if it is larger than Number.MAX_SAFE_INTEGER, or ends too early. */
  uint64Number(): number {
    let value = 0;
    let factor = 1;
    for (let at = this.pos; at < this.len && factor <= 2 ** 63; at += 1) {
      const byte = this.buf[at] ?? 0;
      value += (byte & 0x7f) * factor;
      if (byte < 0x80) {
        if (value > Number.MAX_SAFE_INTEGER) this.tooLarge();
        this.pos = at + 1;
        return value;
      }
      factor *= 128;
    }
    throw new RangeError('a uint64 that ends too early');
  }

  protected tooLarge(): void {
    throw new RangeError('a uint64 above 2^53 - 1');
  }

  /** Reads an int64. Clients of etcd name the largest number if they want no limit: it becomes the largest safe one. */
  int64Number(): number {
    let value = 0;
    let factor = 1;
    for (let at = this.pos; at < this.len && factor < 2 ** 49; at += 1) {
      const byte = this.buf[at] ?? 0;
      value += (byte & 0x7f) * factor;
      if (byte < 0x80) {
        this.pos = at + 1;
        return value;
      }
      factor *= 128;
    }
    const large = Number(this.int64());
    return Math.max(Number.MIN_SAFE_INTEGER, Math.min(large, Number.MAX_SAFE_INTEGER));
  }

  /** Reads an id as decimal text. Undefined: it is invalid, or has more bits above the lowest 28, and nothing was read. */
  #decimal(highBits: number): string | undefined {
    let [high, low, factor] = [0, 0, 1];
    for (let at = this.pos; at < this.len && at < this.pos + 10; at += 1) {
      const byte = this.buf[at] ?? 0;
      if (at - this.pos < 4) low |= (byte & 0x7f) << (7 * (at - this.pos));
      else [high, factor] = [high + (byte & 0x7f) * factor, factor * 0x80];
      if (byte >= 0x80) continue;
      if (high >= 2 ** highBits) return undefined;
      this.pos = at + 1;
      // A long division by a million: every term is exact in a double.
      const rest = (high % 1e6) * 2 ** 28 + low;
      const millions = Math.floor(high / 1e6) * 2 ** 28 + Math.floor(rest / 1e6);
      return millions === 0 ? String(rest) : millions + String(1e6 + (rest % 1e6)).slice(1);
    }
    return undefined;
  }

  /** Returns the position before. */
  #advance(length: number): number {
    const begin = this.pos;
    if (begin + length > this.len) throw new RangeError('premature EOF');
    this.pos += length;
    return begin;
  }

  #copied(length: number): DataView {
    const begin = this.#advance(length);
    for (let i = 0; i < length; i += 1) scratch.setUint8(i, this.buf[begin + i] ?? 0);
    return scratch;
  }

  #byLibrary<Value>(read: (reader: BinaryReader) => Value): Value {
    this.#library ??= new BinaryReader(this.buf);
    this.#library.pos = this.pos;
    const value = read(this.#library);
    this.pos = this.#library.pos;
    return value;
  }
}

/** For a batch of requests: a number that is too large is rounded, so that message-check.ts refuses its request alone. */
export class BatchReader extends MessageReader {
  protected override tooLarge(): void {}
}

const scratch = new DataView(new ArrayBuffer(8));
