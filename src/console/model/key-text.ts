/*
 * Keys are bytes. The console shows them as text, with `\xNN` for each byte that is no UTF-8, and a backslash as `\\`: so every key
 * has a text of its own, which leads back to the bytes.
 */

const encoder = new TextEncoder();
const strictUtf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

export function fromBase64(text: string): Uint8Array {
  const characters = atob(text);
  const bytes = new Uint8Array(characters.length);
  for (let at = 0; at < bytes.length; at += 1) bytes[at] = characters.charCodeAt(at);
  return bytes;
}

export function toBase64(bytes: Uint8Array): string {
  let characters = '';
  for (const byte of bytes) characters += String.fromCharCode(byte);
  return btoa(characters);
}

/** Undefined: the bytes are no text. */
export function textIn(bytes: Uint8Array): string | undefined {
  try {
    return strictUtf8.decode(bytes);
  } catch {
    return undefined;
  }
}

/** Characters that are invisible, or that reorder the text around them: two different keys would look the same. */
const control = /[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}\u200b\u2060\ufeff]/u;

export function keyText(key: Uint8Array): string {
  const text = textIn(key);
  if (text !== undefined && !control.test(text)) return text.replaceAll('\\', '\\\\');
  let shown = '';
  for (let at = 0; at < key.length; ) {
    const length = letterAt(key, at);
    const letter = length === 0 ? undefined : textIn(key.subarray(at, at + length));
    if (letter === undefined || control.test(letter)) {
      shown += `\\x${(key[at] ?? 0).toString(16).padStart(2, '0')}`;
      at += 1;
    } else {
      shown += letter === '\\' ? '\\\\' : letter;
      at += length;
    }
  }
  return shown;
}

/** Bytes of the character that begins here by UTF-8; 0: none does. */
function letterAt(bytes: Uint8Array, at: number): number {
  const first = bytes[at] ?? 0;
  if (first < 0x80) return 1;
  if (first >= 0xc2 && first < 0xe0) return 2;
  if (first >= 0xe0 && first < 0xf0) return 3;
  return first >= 0xf0 && first < 0xf5 ? 4 : 0;
}

/** The key that a text stands for. A backslash that begins no `\xNN` and no `\\` stands for itself. */
export function keyOf(text: string): Uint8Array {
  const bytes: number[] = [];
  for (const [part] of text.matchAll(/\\x[0-9a-fA-F]{2}|\\\\|[^\\]+|\\/g)) {
    if (/^\\x/.test(part)) bytes.push(Number.parseInt(part.slice(2), 16));
    else for (const byte of encoder.encode(part === '\\\\' ? '\\' : part)) bytes.push(byte);
  }
  return Uint8Array.from(bytes);
}

/** A key in a path or a query: each byte that is no plain letter as `%XX`. */
export function percentEncoded(key: Uint8Array): string {
  let encoded = '';
  for (const byte of key) {
    const character = String.fromCharCode(byte);
    encoded += /[\w.~-]/.test(character)
      ? character
      : `%${byte.toString(16).toUpperCase().padStart(2, '0')}`;
  }
  return encoded;
}
