/* In the bundle this file stands for `base/bytes.ts`, which needs Node. It has what the code of an undo takes from there. */

export function toMapKey(bytes: Uint8Array): string {
  let name = '';
  for (const byte of bytes) name += String.fromCharCode(byte);
  return name;
}

export function fromMapKey(name: string): Uint8Array {
  return Uint8Array.from(name, (character) => character.charCodeAt(0));
}

export const noBytes: Uint8Array = new Uint8Array(0);
