import { noBytes, setUint32, uint32At } from '../../base/bytes.js';
import type { BlobAddress } from '../../log/engine/engine.js';
import type { KeyValue } from '../../model/operations/key-value.js';
import type { Written } from './version-record.js';

/*
 * What the index knows about a version, and its bytes in a page. Saved indexes hold these bytes, so the layout never changes:
 *
 *   every version   revision, entry, bytes
 *   a put           ticket (6 bytes), valueBytes, version, createRevision + 1 (0: it is the revision), [lease (8 bytes)], [address]
 *
 * Numbers without a size are varints. The head of an entry gives the length of its figures, and says whether they have a lease.
 */

export const figuresBytesMax = 64;

/** Names a record in the value cache, which may have dropped it since; 0: none. It is below 2^48. */
export type Ticket = number;

export class Figures {
  revision = 0;
  /** Log index of the entry that wrote the version. */
  entry = 0;
  /** Size of its record; 0: it has none, or the record is damaged and only the entry is certain. */
  bytes = 0;
  ticket: Ticket = 0;
  valueBytes = 0;
  /** 0: a deletion. */
  version = 0;
  createRevision = 0;
  /** The two halves of the id of its lease. */
  leaseHigh = 0;
  leaseLow = 0;
  address: BlobAddress = 0;

  /** @param bytes of the record */
  static of(written: Omit<Written, 'value'> & Partial<Written>, bytes: number): Figures {
    const figures = new Figures();
    figures.revision = written.revision;
    figures.entry = written.index;
    figures.bytes = bytes;
    figures.valueBytes = written.value?.length ?? 0;
    figures.version = written.version;
    figures.createRevision = written.createRevision;
    if (written.lease === undefined) return figures;
    const lease = BigInt(written.lease);
    figures.leaseHigh = Number(lease >> 32n);
    figures.leaseLow = Number(lease & 0xffffffffn);
    return figures;
  }

  get exists(): boolean {
    return this.version > 0;
  }

  /** The start has found the record of this put damaged. */
  get isDamaged(): boolean {
    return this.version > 0 && this.bytes === 0;
  }

  get hasLease(): boolean {
    return this.leaseHigh !== 0 || this.leaseLow !== 0;
  }

  get lease(): string | undefined {
    if (!this.hasLease) return undefined;
    return String((BigInt(this.leaseHigh) << 32n) | BigInt(this.leaseLow));
  }

  describe(value?: Uint8Array): KeyValue {
    return {
      value: value ?? noBytes,
      valueBytes: value === undefined ? this.valueBytes : undefined,
      createRevision: this.createRevision,
      modRevision: this.revision,
      version: this.version,
      index: this.entry,
      lease: this.lease,
    };
  }

  copy(): Figures {
    const copy = new Figures();
    copy.revision = this.revision;
    copy.entry = this.entry;
    copy.bytes = this.bytes;
    copy.ticket = this.ticket;
    copy.valueBytes = this.valueBytes;
    copy.version = this.version;
    copy.createRevision = this.createRevision;
    copy.leaseHigh = this.leaseHigh;
    copy.leaseLow = this.leaseLow;
    copy.address = this.address;
    return copy;
  }

  /** Returns the offset after the figures. */
  write(target: Uint8Array, offset: number): number {
    const { revision, createRevision, ticket } = this;
    let at = writeVarint(target, offset, revision);
    at = writeVarint(target, at, this.entry);
    at = writeVarint(target, at, this.bytes);
    if (!this.exists) return at;
    const high = Math.floor(ticket / 2 ** 32);
    target[at] = high >>> 8;
    target[at + 1] = high;
    setUint32(target, at + 2, ticket >>> 0);
    at = writeVarint(target, at + 6, this.valueBytes);
    at = writeVarint(target, at, this.version);
    at = writeVarint(target, at, createRevision === revision ? 0 : createRevision + 1);
    if (this.hasLease) {
      setUint32(target, at, this.leaseHigh);
      setUint32(target, at + 4, this.leaseLow);
      at += 8;
    }
    return this.address === 0 ? at : writeVarint(target, at, this.address);
  }
}

/** Decodes the figures that begin at `at`. */
export class FiguresReader {
  bytes: Uint8Array = noBytes;
  at = 0;

  read(into: Figures, end: number, hasLease: boolean): Figures {
    const { bytes } = this;
    into.revision = this.varint();
    into.entry = this.varint();
    into.bytes = this.varint();
    const isPut = this.at < end;
    if (isPut) {
      const { at } = this;
      const high = ((bytes[at] as number) << 8) | (bytes[at + 1] as number);
      into.ticket = high * 2 ** 32 + uint32At(bytes, at + 2);
      this.at = at + 6;
    } else into.ticket = 0;
    into.valueBytes = isPut ? this.varint() : 0;
    into.version = isPut ? this.varint() : 0;
    const created = isPut ? this.varint() : 1;
    into.createRevision = created === 0 ? into.revision : created - 1;
    into.leaseHigh = hasLease ? uint32At(bytes, this.at) : 0;
    into.leaseLow = hasLease ? uint32At(bytes, this.at + 4) : 0;
    if (hasLease) this.at += 8;
    into.address = this.at < end ? this.varint() : 0;
    return into;
  }

  varint(): number {
    const { bytes } = this;
    let { at } = this;
    let byte = bytes[at++] as number;
    let value = byte & 0x7f;
    for (let factor = 0x80; byte > 0x7f; factor *= 0x80) {
      byte = bytes[at++] as number;
      value += (byte & 0x7f) * factor;
    }
    this.at = at;
    return value;
  }
}

/** @param value a safe integer, not negative */
export function writeVarint(target: Uint8Array, offset: number, value: number): number {
  let at = offset;
  let rest = value;
  for (; rest > 0x7fffffff; rest = Math.floor(rest / 0x80)) target[at++] = (rest % 0x80) | 0x80;
  for (; rest > 0x7f; rest >>>= 7) target[at++] = rest | 0x80;
  target[at] = rest;
  return at + 1;
}
