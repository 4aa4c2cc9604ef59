/** Lower-case hex of the bytes. */
export function toHex(bytes: Uint8Array): string {
  return asBuffer(bytes).toString('hex');
}

/** The bytes of a hex text; undefined if the text is not hex. */
export function fromHex(text: string): Uint8Array | undefined {
  if (text.length % 2 !== 0 || !/^[0-9a-fA-F]*$/.test(text)) return undefined;
  return new Uint8Array(Buffer.from(text, 'hex'));
}

export function toBase64(bytes: Uint8Array): string {
  return asBuffer(bytes).toString('base64');
}

/** Node's class of buffers. `allocUnsafe`, `from` and `subarray` reach it through several calls that check their arguments. */
const BufferView = (Buffer as unknown as Record<symbol, unknown>)[Symbol.species] as new (
  memory: ArrayBufferLike,
  offset: number,
  length: number,
) => Buffer;

/** The same bytes, not a copy. */
export function asBuffer(bytes: Uint8Array): Buffer {
  if (bytes instanceof Buffer) return bytes;
  return new BufferView(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** As `subarray`. Throws RangeError unless the part lies within the bytes. */
export function partOf<Bytes extends Uint8Array>(bytes: Bytes, begin: number, end: number): Bytes {
  if (!(begin >= 0 && begin <= end && end <= bytes.length)) {
    throw new RangeError(`${bytes.length} bytes have no part from ${begin} to ${end}`);
  }
  const part: Uint8Array =
    bytes instanceof Buffer
      ? new BufferView(bytes.buffer, bytes.byteOffset + begin, end - begin)
      : bytes.subarray(begin, end);
  return part as Bytes;
}

let pool: ArrayBufferLike = new ArrayBuffer(0);
let poolFreeBytes = 0;

/** As `Buffer.allocUnsafe`: the bytes are not zeroed, and small buffers share their memory. */
export function allocate(length: number): Buffer {
  if (length > poolFreeBytes) {
    if (length > Buffer.poolSize >>> 1) return Buffer.allocUnsafeSlow(length);
    pool = Buffer.allocUnsafeSlow(Buffer.poolSize).buffer;
    poolFreeBytes = Buffer.poolSize;
  }
  const bytes = new BufferView(pool, poolFreeBytes - length, length);
  poolFreeBytes -= bytes.length;
  return bytes;
}

/** Small copies share a pool. Cheaper than `Buffer.from`, which first tries every other kind of argument. */
export function copyOf(bytes: Uint8Array): Buffer {
  const copy = allocate(bytes.length);
  copy.set(bytes);
  return copy;
}

/** A copy with memory of its own, for bytes that live long: a part of a pool keeps the whole pool in memory. */
export function unpooled(bytes: Uint8Array): Buffer {
  return Buffer.from(new Uint8Array(bytes).buffer);
}

/** As `Buffer.writeUInt32BE`, whose checks take seven more calls. The caller has made room. */
export function setUint32(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value >>> 24;
  bytes[at + 1] = value >>> 16;
  bytes[at + 2] = value >>> 8;
  bytes[at + 3] = value;
}

/** Big-endian, too. @param value a safe integer */
export function setUint64(bytes: Uint8Array, at: number, value: number): void {
  for (let i = at + 7, rest = value; i >= at; i -= 1, rest = Math.floor(rest / 0x100))
    bytes[i] = rest;
}

/** As `Buffer.readUInt32BE`. The caller has checked that the bytes are there. */
export function uint32At(bytes: Uint8Array, at: number): number {
  const low = ((bytes[at + 1] ?? 0) << 16) | ((bytes[at + 2] ?? 0) << 8) | (bytes[at + 3] ?? 0);
  return (bytes[at] ?? 0) * 2 ** 24 + low;
}

/** The method behind `toString('latin1')`, without the look-up of the encoding. */
const { latin1Slice } = Buffer.prototype as { latin1Slice(this: Uint8Array): string };

/** A string that stands for the bytes as a Map key: one char a byte, so that order is kept. */
export function toMapKey(bytes: Uint8Array): string {
  return latin1Slice.call(bytes);
}

export function fromMapKey(key: string): Uint8Array {
  return new Uint8Array(Buffer.from(key, 'latin1'));
}

export function lengthOf(pieces: readonly Uint8Array[]): number {
  let length = 0;
  for (const piece of pieces) length += piece.length;
  return length;
}

export function equalBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && Buffer.compare(a, b) === 0;
}

export const noBytes = new Uint8Array(0);
