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

/** The code is canonical: the codes of one length stand for bytes in their order, and follow the shorter ones. */
const codes = [...lengths]
  .map((digit, byte) => ({ byte, bits: Number.parseInt(digit, 32) }))
  .sort((a, b) => a.bits - b.bits);
/** The two children of each node of the tree of codes. Negative: `~byte`. 0 is the root, and as a child the code that ends a string. */
const tree = new Int16Array(2 * codes.length);
/** A string ends with fewer than eight bits, which are all ones: at one of these nodes. */
const ends = [0];
let [code, nodes] = [0, 1];
for (const { byte, bits } of codes) {
  let slot = code >>> (endBits - 1);
  for (let bit = 2; bit <= bits; bit += 1) {
    tree[slot] ||= 2 * nodes++;
    slot = (tree[slot] as number) + ((code >>> (endBits - bit)) & 1);
  }
  tree[slot] = ~byte;
  code += 1 << (endBits - bits);
}
while (ends.length < 8) ends.push(tree[(ends.at(-1) as number) + 1] as number);

const text = Buffer.allocUnsafeSlow(256);

/** Undefined if the bytes are no valid code. */
export function huffmanDecoded(bytes: Uint8Array, begin: number, end: number): string | undefined {
  const longest = Math.ceil(((end - begin) * 8) / bitsMin);
  const target = longest <= text.byteLength ? text : Buffer.allocUnsafeSlow(longest);
  let length = 0;
  let node = 0;
  for (let at = begin; at < end; at += 1) {
    const byte = bytes[at] as number;
    for (let shift = 7; shift >= 0; shift -= 1) {
      node = tree[node + ((byte >> shift) & 1)] as number;
      if (node > 0) continue;
      if (node === 0) return undefined;
      target[length++] = ~node;
      node = 0;
    }
  }
  return ends.includes(node) ? target.toString('latin1', 0, length) : undefined;
}
