import { keyText, textIn } from '../../base/key-text.js';

export { keyText, textIn };

const encoder = new TextEncoder();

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

/** The key that a text stands for. A backslash that begins no `\xNN` and no `\\` stands for itself. */
export function keyOf(text: string): Uint8Array {
  const bytes: number[] = [];
  for (const [part] of text.matchAll(/\\x[0-9a-fA-F]{2}|\\\\|[^\\]+|\\/g)) {
    if (/^\\x/.test(part)) bytes.push(Number.parseInt(part.slice(2), 16));
    else for (const byte of encoder.encode(part === '\\\\' ? '\\' : part)) bytes.push(byte);
  }
  return Uint8Array.from(bytes);
}

/** The text of a key that a user has typed. Without escapes, every character stands for itself. */
export function typedKey(typed: string, { hasEscapes }: { readonly hasEscapes: boolean }): string {
  return keyText(hasEscapes ? keyOf(typed) : encoder.encode(typed));
}

/** Finds a text in keys as `keyText` writes them, in any case. The user may have typed it, or copied it from the page with its escapes. */
export function searchFor(typed: string): (key: string) => boolean {
  const wanted = [typed, typedKey(typed, { hasEscapes: false })].map((each) => each.toLowerCase());
  return (key) => wanted.some((each) => key.toLowerCase().includes(each));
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
