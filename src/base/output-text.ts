import { isUtf8 } from 'node:buffer';
import { asBuffer, toHex } from './bytes.js';
import { columnsIn, cut, escaped } from './terminal-text.js';

/** The text if the bytes are UTF-8, else undefined. */
export function textOrNot(bytes: Uint8Array): string | undefined {
  return isUtf8(bytes) ? asBuffer(bytes).toString('utf8') : undefined;
}

/** The text if the bytes are UTF-8, else hexadecimal after 0x. */
export function textOrHex(bytes: Uint8Array): string {
  return textOrNot(bytes) ?? `0x${toHex(bytes)}`;
}

/** A key or value in a line. Only a terminal gets it escaped, and cut to `columns`. */
export function shown(bytes: Uint8Array, columns: number): string {
  return fitted(textOrHex(bytes), columns);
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

/** UTC, to the millisecond: the same on every machine. */
export function timeOf(milliseconds: number): string {
  return milliseconds > 0 ? new Date(milliseconds).toISOString() : '';
}
