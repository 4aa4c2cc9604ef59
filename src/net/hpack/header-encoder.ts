import { staticFields } from './header-table.js';

export type Header = readonly [name: string, value: string];

/**
 * Encodes headers without a table of their own: so the bytes are the same on every connection, and can be kept. Names must be
 * in lower case.
 */
export function encodedHeaders(headers: readonly Header[]): Buffer {
  return Buffer.concat(headers.flatMap(encodedHeader));
}

function encodedHeader([name, value]: Header): readonly Uint8Array[] {
  const whole = staticFields.findIndex((field) => field.name === name && field.value === value);
  if (whole >= 0 && value !== '') return [integer(0x80, 0x7f, whole + 1)];
  const index = staticFields.findIndex((field) => field.name === name) + 1;
  return [integer(0, 0x0f, index), ...(index === 0 ? text(name) : []), ...text(value)];
}

function text(value: string): readonly Uint8Array[] {
  const bytes = Buffer.from(value, 'latin1');
  return [integer(0, 0x7f, bytes.byteLength), bytes];
}

/** @param mask the bits of the first byte that belong to the integer */
function integer(first: number, mask: number, value: number): Uint8Array {
  if (value < mask) return Uint8Array.of(first | value);
  const bytes = [first | mask];
  let rest = value - mask;
  for (; rest >= 0x80; rest = Math.floor(rest / 0x80)) bytes.push((rest % 0x80) | 0x80);
  bytes.push(rest);
  return Uint8Array.from(bytes);
}
