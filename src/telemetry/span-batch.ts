import { MessageWriter } from '../base/message-writer.js';
import type { Attributes, Span } from './span.js';

/*
 * Encodes spans in OTLP's Protobuf (opentelemetry/proto/trace/v1/trace.proto). A write makes five spans at each server, so their encoding
 * decides what tracing costs. Each span is written once, when it is recorded, without the objects that the SDK's encoder needs.
 */

/** The tags of the fields: number and wire type. */
const ofSpan = {
  traceId: 0x0a,
  spanId: 0x12,
  parentId: 0x22,
  name: 0x2a,
  kind: 0x30,
  start: 0x39,
  end: 0x41,
  attribute: 0x4a,
  link: 0x6a,
  status: 0x7a,
} as const;
const ofValue = { string: 0x0a, bool: 0x10, int: 0x18, double: 0x21 } as const;
const [first, second, third] = [0x0a, 0x12, 0x18];
const statusError = 2;
/** Field 16, fixed32: the span is sampled. */
const sampledFlags = Uint8Array.of(0x85, 0x01, 1, 0, 0, 0);

/** The spans of one request to a collector. */
export class SpanBatch {
  count = 0;
  #bytes = Buffer.allocUnsafeSlow(16 << 10);
  #end = 0;

  get byteLength(): number {
    return this.#end;
  }

  add(span: Span): void {
    this.count += 1;
    const whole = this.#open(second);
    this.#id(ofSpan.traceId, span.traceId);
    this.#id(ofSpan.spanId, span.spanId);
    if (span.parentId !== '') this.#id(ofSpan.parentId, span.parentId);
    this.#number(ofSpan.kind, span.kind);
    this.#time(ofSpan.start, span.startUs);
    this.#time(ofSpan.end, span.endUs);
    this.#text(ofSpan.name, span.name);
    this.#attributes(ofSpan.attribute, span.attributes as Attributes);
    for (const { traceId, spanId } of span.links) {
      const link = this.#open(ofSpan.link);
      this.#id(first, traceId);
      this.#id(second, spanId);
      this.#close(link);
    }
    if (span.error !== '') {
      const status = this.#open(ofSpan.status);
      this.#text(second, span.error);
      this.#number(third, statusError);
      this.#close(status);
    }
    this.#reserve(0);
    for (const byte of sampledFlags) this.#bytes[this.#end++] = byte;
    this.#close(whole);
  }

  /** Returns the encoded spans, and empties the batch. */
  take(): Uint8Array {
    const spans = Buffer.from(this.#bytes.subarray(0, this.#end));
    this.#end = 0;
    this.count = 0;
    return spans;
  }

  /** The encoded message `Resource`. */
  static resource(attributes: Attributes): Uint8Array {
    const batch = new SpanBatch();
    batch.#attributes(first, attributes);
    return batch.take();
  }

  #attributes(tag: number, attributes: Attributes): void {
    for (const key in attributes) {
      const value = attributes[key];
      const pair = this.#open(tag);
      this.#text(first, key);
      const any = this.#open(second);
      if (typeof value === 'boolean') this.#number(ofValue.bool, Number(value));
      else if (typeof value !== 'number') this.#text(ofValue.string, String(value));
      else if (Number.isSafeInteger(value) && value >= 0) this.#number(ofValue.int, value);
      else {
        this.#bytes[this.#end] = ofValue.double;
        this.#end = this.#bytes.writeDoubleLE(value, this.#end + 1);
      }
      this.#close(any);
      this.#close(pair);
    }
  }

  #id(tag: number, digits: string): void {
    this.#reserve(digits.length);
    const bytes = this.#bytes;
    let at = this.#end;
    bytes[at++] = tag;
    bytes[at++] = digits.length >> 1;
    for (let i = 0; i < digits.length; i += 2) {
      bytes[at++] = (digitOf(digits.charCodeAt(i)) << 4) | digitOf(digits.charCodeAt(i + 1));
    }
    this.#end = at;
  }

  /** Nanoseconds since 1970 exceed what a number holds exactly, so the two halves are computed apart. */
  #time(tag: number, micros: number): void {
    this.#reserve(0);
    const high = Math.floor(micros / 2 ** 32);
    const low = Math.round((micros - high * 2 ** 32) * 1_000);
    this.#bytes[this.#end++] = tag;
    this.#word(low >>> 0);
    this.#word(high * 1_000 + Math.floor(low / 2 ** 32));
  }

  #word(value: number): void {
    for (let shift = 0; shift < 32; shift += 8) this.#bytes[this.#end++] = value >>> shift;
  }

  #text(tag: number, text: string): void {
    const begin = this.#open(tag);
    this.#reserve(3 * text.length);
    const bytes = this.#bytes;
    let allBits = 0;
    for (let i = 0; i < text.length; i += 1) {
      const code = text.charCodeAt(i);
      bytes[begin + i] = code;
      allBits |= code;
    }
    this.#end = begin + (allBits < 0x80 ? text.length : bytes.write(text, begin));
    this.#close(begin);
  }

  #number(tag: number, value: number): void {
    this.#reserve(0);
    this.#bytes[this.#end] = tag;
    this.#end = this.#varint(this.#end + 1, value);
  }

  #varint(from: number, value: number): number {
    let at = from;
    let rest = value;
    for (; rest > 0x7f; rest = Math.floor(rest / 0x80)) this.#bytes[at++] = rest | 0x80;
    this.#bytes[at] = rest;
    return at + 1;
  }

  /** Begins a field whose length is not known yet, and returns where its content begins. */
  #open(tag: number): number {
    this.#reserve(0);
    this.#bytes[this.#end] = tag;
    this.#end += 2;
    return this.#end;
  }

  #close(begin: number): void {
    const length = this.#end - begin;
    if (length > 0x7f) {
      const more = Math.floor((31 - Math.clz32(length)) / 7);
      this.#reserve(0);
      this.#bytes.copyWithin(begin + more, begin, this.#end);
      this.#end += more;
    }
    this.#varint(begin - 1, length);
  }

  /** Makes space for so many bytes, and for a tag with a number. */
  #reserve(bytes: number): void {
    const needed = this.#end + bytes + 16;
    if (needed <= this.#bytes.length) return;
    const larger = Buffer.allocUnsafeSlow(2 * needed);
    this.#bytes.copy(larger, 0, 0, this.#end);
    this.#bytes = larger;
  }
}

function digitOf(code: number): number {
  return (code & 0xf) + 9 * (code >> 6);
}

/** An ExportTraceServiceRequest. @param version of this program */
export function exportRequest(
  resource: Uint8Array,
  version: string,
  spans: Uint8Array,
): Uint8Array {
  const writer = new MessageWriter().fork(first).bytes(first, resource).fork(second);
  writer.fork(first).string(first, 'keychaindb').string(second, version).join();
  return writer.raw(spans).join().join().finish();
}
