/** Bits of the code of each byte, as digits to base 32 (RFC 7541, appendix B). Codes of one length follow the order of the bytes. */
const lengths =
  'dnsssssssoussuss' +
  'ssssssusssssssss' +
  '6aacd68baa8b8666' +
  '555666666678f6ca' +
  'd677777777777777' +
  '77777777878djde6' +
  'f565656665776665' +
  '67655677777fbeds' +
  'kmkkmmmnmnnnnnon' +
  'oomnonnnnlmnmnno' +
  'mlkmmnnlnmmolmnn' +
  'llmlnmnnkmmmnmmn' +
  'qqkjmnmpqqqrrqop' +
  'jlqrrqrollqqsrrr' +
  'koklmllnmmppooqn' +
  'qrqqrrrrrsrrrrrq';

/** The code that ends a string is the last one of this length. No string may contain it; its first bits fill the last byte. */
const endBits = 30;
const bitsMin = 5;

/** The code is canonical: the codes of one length count up from `first`, and stand for `symbols` in order. */
const byLength: { readonly first: number; readonly symbols: readonly number[] }[] = [];
for (let bits = 0, first = 0; bits <= endBits; bits += 1) {
  const digit = bits.toString(32);
  const symbols = [...lengths].flatMap((each, byte) => (each === digit ? [byte] : []));
  byLength.push({ first, symbols });
  first = 2 * (first + symbols.length);
}

const text = Buffer.allocUnsafeSlow(256);

/** Undefined if the bytes are no valid code. */
export function huffmanDecoded(bytes: Uint8Array, begin: number, end: number): string | undefined {
  const longest = Math.ceil(((end - begin) * 8) / bitsMin);
  const target = longest <= text.byteLength ? text : Buffer.allocUnsafeSlow(longest);
  let length = 0;
  let code = 0;
  let bits = 0;
  for (let at = begin; at < end; at += 1) {
    for (let shift = 7; shift >= 0; shift -= 1) {
      code = (code << 1) | (((bytes[at] ?? 0) >> shift) & 1);
      bits += 1;
      const codes = byLength[bits];
      if (codes === undefined) return undefined;
      if (code - codes.first >= codes.symbols.length) continue;
      target[length++] = codes.symbols[code - codes.first] ?? 0;
      code = 0;
      bits = 0;
    }
  }
  // A string ends with fewer than eight bits, which are all ones.
  return bits < 8 && code === (1 << bits) - 1 ? target.toString('latin1', 0, length) : undefined;
}
