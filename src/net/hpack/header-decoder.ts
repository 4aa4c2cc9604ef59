import { bytesOf, fieldKind, type HeaderField, HeaderTable, headerField } from './header-table.js';
import { huffmanDecoded } from './huffman.js';

/** Bytes of headers that the other end may name by number; the default of HTTP/2. */
const tableBytesMax = 4_096;

/** After it the connection cannot go on: both ends would disagree on the numbers of headers. */
export class HpackError extends Error {}

export interface HeaderLimits {
  /** Bytes of all headers of a request, as HTTP/2 counts them. */
  readonly bytesMax: number;
  readonly countMax: number;
}

/** Decodes the headers of one connection (RFC 7541). */
export class HeaderDecoder {
  readonly #limits: HeaderLimits;
  readonly #table = new HeaderTable(tableBytesMax);
  #bytes: Buffer = Buffer.alloc(0);
  #at = 0;
  #end = 0;
  #listBytes = 0;
  #fields: HeaderField[] = [];

  constructor(limits: HeaderLimits) {
    this.#limits = limits;
  }

  /**
   * Decodes all headers of a request. Throws HpackError. Undefined: there are more than the limits allow; the table is
   * right all the same.
   */
  decode(bytes: Buffer, begin: number, end: number): readonly HeaderField[] | undefined {
    this.#bytes = bytes;
    this.#at = begin;
    this.#end = end;
    this.#listBytes = 0;
    const fields: HeaderField[] = [];
    this.#fields = fields;
    let mayResize = true;
    while (this.#at < end) {
      const first = bytes[this.#at] ?? 0;
      if (first >= 0x80) this.#take(this.#known(this.#integer(0x7f)));
      else if (first >= 0x40) {
        const field = this.#literal(0x3f);
        this.#table.add(field);
        this.#take(field);
      } else if (first < 0x20) this.#take(this.#literal(0x0f));
      else {
        if (!mayResize) throw new HpackError('the size of the table changes between two headers');
        this.#resize();
        continue;
      }
      mayResize = false;
    }
    const { bytesMax, countMax } = this.#limits;
    return this.#listBytes > bytesMax || fields.length > countMax ? undefined : fields;
  }

  #take(field: HeaderField): void {
    this.#listBytes += bytesOf(field);
    // A few bytes can name thousands of long headers.
    if (this.#fields.length <= this.#limits.countMax) this.#fields.push(field);
  }

  #known(index: number): HeaderField {
    const field = this.#table.field(index);
    if (field === undefined) throw new HpackError(`there is no header number ${index}`);
    return field;
  }

  #literal(indexMask: number): HeaderField {
    const index = this.#integer(indexMask);
    if (index === 0) return headerField(this.#text(), this.#text());
    const { name, kind } = this.#known(index);
    // The kind may come from a forbidden value.
    if (kind === fieldKind.forbidden) return headerField(name, this.#text());
    return headerField(name, this.#text(), kind);
  }

  #resize(): void {
    const bytes = this.#integer(0x1f);
    if (bytes > tableBytesMax)
      throw new HpackError(`the table has ${bytes} bytes and the limit is ${tableBytesMax}`);
    this.#table.resize(bytes);
  }

  /** @param mask the bits of the first byte that belong to the integer */
  #integer(mask: number): number {
    let value = (this.#bytes[this.#at] ?? 0) & mask;
    this.#at += 1;
    if (value < mask) return value;
    for (let shift = 0; shift <= 21; shift += 7) {
      if (this.#at >= this.#end) break;
      const byte = this.#bytes[this.#at] ?? 0;
      this.#at += 1;
      value += (byte & 0x7f) << shift;
      if (byte < 0x80) return value;
    }
    throw new HpackError('a number is incomplete, or too large');
  }

  #text(): string {
    if (this.#at >= this.#end) throw new HpackError('a header is incomplete');
    const isHuffman = (this.#bytes[this.#at] ?? 0) >= 0x80;
    const length = this.#integer(0x7f);
    const begin = this.#at;
    const end = begin + length;
    if (end > this.#end) throw new HpackError('a header is incomplete');
    this.#at = end;
    if (!isHuffman) return this.#bytes.toString('latin1', begin, end);
    const text = huffmanDecoded(this.#bytes, begin, end);
    if (text === undefined) throw new HpackError('a header has an invalid code');
    return text;
  }
}
