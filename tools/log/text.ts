import { isUtf8 } from 'node:buffer';
import { asBuffer, toHex } from '../../src/base/bytes.js';
import { columnsIn, cut, escaped } from '../../src/base/terminal-text.js';

/** The text if the bytes are UTF-8, else undefined. */
export function textOrNot(bytes: Uint8Array): string | undefined {
  return isUtf8(bytes) ? asBuffer(bytes).toString('utf8') : undefined;
}

/** A key or value in a line: text if the bytes are UTF-8, else hexadecimal after 0x. Only a terminal gets it escaped, and cut to `columns`. */
export function shown(bytes: Uint8Array, columns: number): string {
  return fitted(textOrNot(bytes) ?? `0x${toHex(bytes)}`, columns);
}

/**
 * A cell that fills `columns`. In a pipe a longer text stays whole, and moves the later cells to the right. Control characters
 * are escaped there too, because scripts read one entry from each line.
 */
export function filled(text: string, columns: number): string {
  const cell = fitted(escaped(text), columns);
  // The text can have megabytes, and the width of its start is enough to know that it needs no spaces.
  return cell + ' '.repeat(Math.max(0, columns - columnsIn(cell.slice(0, 4 * columns))));
}

function fitted(text: string, columns: number): string {
  return process.stdout.isTTY ? cut(escaped(text.slice(0, 4 * columns + 4)), columns) : text;
}

/** For JSON: `name` if the bytes are text, else `nameBase64`. */
export function jsonOf(name: string, bytes: Uint8Array): Readonly<Record<string, string>> {
  const text = textOrNot(bytes);
  return text === undefined
    ? { [`${name}Base64`]: asBuffer(bytes).toString('base64') }
    : { [name]: text };
}

/** UTC, to the millisecond: the same on every machine. */
export function timeOf(milliseconds: number): string {
  return milliseconds > 0 ? new Date(milliseconds).toISOString() : '';
}
