import { comparedObjects, kubernetesObject, treeOf } from '../../base/kubernetes-object.js';
import { bytesText } from '../../base/number-text.js';
import { textIn } from './key-text.js';

/* Values are bytes. Nothing here builds a value from parsed data: a parser rounds numbers and drops duplicate fields. */

/** The text of a value; undefined if it is binary. Encoding the text as UTF-8 gives the same bytes. */
export function valueText(value: Uint8Array): string | undefined {
  return value.includes(0) ? undefined : textIn(value);
}

/** CRLF only if every line ends with it. In a text with mixed endings, CR is a character of its line. */
export function lineSeparatorOf(text: string): '\n' | '\r\n' {
  return text.includes('\r\n') && !/(?<!\r)\n/.test(text) ? '\r\n' : '\n';
}

export type Language = 'json' | 'yaml' | 'text';

/** A guess from the beginning of the text. It decides only the colours. */
export function languageOf(text: string): Language {
  const start = text.slice(0, 4_096);
  if (/^\s*[[{]/.test(start)) return 'json';
  return /^(---|- |[\w./"'-]+:(\s|$))/m.test(start) ? 'yaml' : 'text';
}

/** Is the text a JSON object or array? */
export function isJson(text: string): boolean {
  if (!/^\s*[[{]/.test(text)) return false;
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

const jsonTokens = /"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{},:]|[^\s"[\]{},:]+/gs;
/** Deeper levels get no more indentation, so that the result grows in proportion to the text. */
const indentLevelsMax = 32;

/** The same tokens with one member on each line. A text that is not JSON is returned unchanged. */
export function formatJson(text: string): string {
  if (!isJson(text)) return text;
  const separator = lineSeparatorOf(text);
  const parts: string[] = [];
  let depth = 0;
  let previous = '';
  for (const [token] of text.matchAll(jsonTokens)) {
    const isAfterOpening = previous === '{' || previous === '[';
    const isClosing = token === '}' || token === ']';
    if (isClosing) depth -= 1;
    if (isAfterOpening !== isClosing || previous === ',') {
      parts.push(separator, '  '.repeat(Math.min(depth, indentLevelsMax)));
    }
    parts.push(token === ':' ? ': ' : token);
    if (token === '{' || token === '[') depth += 1;
    previous = token;
  }
  return parts.join('') + (text.endsWith('\n') ? separator : '');
}

/** The same tokens on one line, with the final line break if there is one. A text that is not JSON is returned unchanged. */
export function compactJson(text: string): string {
  if (!isJson(text)) return text;
  return (text.match(jsonTokens) ?? []).join('') + (/\r?\n$/.exec(text)?.[0] ?? '');
}

/** JSON indented for reading, if `compactJson` leads back to the same text. Undefined for any other: its author has chosen the layout. */
export function indentedJson(text: string): string | undefined {
  const indented = compactJson(text) === text ? formatJson(text) : text;
  return indented === text ? undefined : indented;
}

/** Bytes of a binary value that a hex dump shows. */
export const hexBytesMax = 16 << 10;

/** The first `hexBytesMax` bytes, sixteen in a line, with their ASCII characters. */
export function hexDump(value: Uint8Array): string {
  const lines: string[] = [];
  for (let at = 0; at < Math.min(value.byteLength, hexBytesMax); at += 16) {
    const bytes = [...value.subarray(at, at + 16)];
    const digits = bytes.map((byte) => byte.toString(16).padStart(2, '0')).join(' ');
    const letters = bytes
      .map((byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : '·'))
      .join('');
    lines.push(`${at.toString(16).padStart(4, '0')}  ${digits.padEnd(47)}  ${letters}`);
  }
  return lines.join('\n');
}

const previewLength = 120;

/** A value in one line: the start of its text, or else what it is. */
export interface ValuePreview {
  readonly text: string;
  readonly isDescription: boolean;
}

export function valuePreview(value: Uint8Array): ValuePreview {
  const title = kubernetesObject(value)?.title;
  const text = title === undefined ? valueText(value) : undefined;
  // A slice would keep the whole text in memory.
  if (text)
    return {
      text: [...text.slice(0, previewLength)].join('').replaceAll(/\r?\n/g, ' '),
      isDescription: false,
    };
  const kind = text === '' ? 'empty' : `binary, ${bytesText(value.byteLength)}`;
  return { text: title ?? kind, isDescription: true };
}

/** The texts that a diff shows. */
export interface Comparable {
  readonly before: string;
  readonly after: string;
  readonly form: 'text' | 'formatted' | 'hex' | 'object';
}

/** JSON is formatted first, unless that would hide the difference. */
export function comparable(
  before: Uint8Array,
  after: Uint8Array,
  showsSecrets = false,
): Comparable {
  const [older, newer] = comparedObjects([before, after], showsSecrets);
  if (older !== undefined || newer !== undefined) {
    const plain = (value: Uint8Array): string => valueText(value) ?? hexDump(value);
    return {
      before: older ? treeOf(older).join('\n') : plain(before),
      after: newer ? treeOf(newer).join('\n') : plain(after),
      form: 'object',
    };
  }
  const [old, now] = [valueText(before), valueText(after)];
  if (old === undefined || now === undefined) {
    return { before: hexDump(before), after: hexDump(after), form: 'hex' };
  }
  const formatted = { before: formatJson(old), after: formatJson(now) };
  const isReformatted = formatted.before !== old || formatted.after !== now;
  return isReformatted && formatted.before !== formatted.after
    ? { ...formatted, form: 'formatted' }
    : { before: old, after: now, form: 'text' };
}
