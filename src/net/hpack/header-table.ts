import type { HeaderField } from './header-field.js';
import { staticFields } from './static-table.js';

/** Bytes for which a field counts besides its name and value (RFC 7541, section 4.1). */
const otherBytes = 32;

export function bytesOf({ name, value }: HeaderField): number {
  return name.length + value.length + otherBytes;
}

/** The fields that the other end may name by number: those that every connection has, and the newest ones of this connection. */
export class HeaderTable {
  /** A ring: `#first` is the oldest field. */
  #ring: (HeaderField | undefined)[] = new Array(16);
  #first = 0;
  #count = 0;
  #bytes = 0;
  #bytesMax: number;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** @param index from 1 on; the newest field follows the static ones */
  field(index: number): HeaderField | undefined {
    if (index <= staticFields.length) return staticFields[index - 1];
    const age = index - staticFields.length;
    if (age > this.#count) return undefined;
    return this.#ring[(this.#first + this.#count - age) & (this.#ring.length - 1)];
  }

  add(field: HeaderField): void {
    const bytes = bytesOf(field);
    this.#keep(this.#bytesMax - bytes);
    if (bytes > this.#bytesMax) return;
    if (this.#count === this.#ring.length) this.#grow();
    this.#ring[(this.#first + this.#count) & (this.#ring.length - 1)] = field;
    this.#count += 1;
    this.#bytes += bytes;
  }

  resize(bytesMax: number): void {
    this.#bytesMax = bytesMax;
    this.#keep(bytesMax);
  }

  /** Drops the oldest fields until the others have at most so many bytes. */
  #keep(bytes: number): void {
    while (this.#bytes > bytes && this.#count > 0) {
      const oldest = this.#ring[this.#first];
      this.#ring[this.#first] = undefined;
      this.#first = (this.#first + 1) & (this.#ring.length - 1);
      this.#count -= 1;
      if (oldest !== undefined) this.#bytes -= bytesOf(oldest);
    }
  }

  #grow(): void {
    const ring = this.#ring;
    const inOrder = [...ring.slice(this.#first), ...ring.slice(0, this.#first)];
    this.#ring = [...inOrder, ...new Array<undefined>(ring.length)];
    this.#first = 0;
  }
}
