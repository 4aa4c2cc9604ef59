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

/** The code that ends a string. No string may contain it; its first bits fill the last byte. */
const endBits = 30;
/** One step reads four bits. An entry has the next state, and the byte that was completed, if any. */
const steps = new Int32Array(256 * 16);
const stateBits = 0xff;
const hasByte = 1 << 16;
const invalid = -1;
/** States in which a string may end: fewer than eight bits have followed the last byte, and all of them are ones. */
const mayEnd = new Uint8Array(256);

makeSteps();

function makeSteps(): void {
  /** A tree of codes: two places for each inner node, with the next node, or ~byte. */
  const tree: number[] = [0, 0];
  let code = 0;
  for (let bits = 1; bits <= endBits; bits += 1) {
    code *= 2;
    for (let byte = 0; byte < lengths.length; byte += 1) {
      if (Number.parseInt(lengths.charAt(byte), 32) === bits) addCode(tree, code++, bits, byte);
    }
  }
  addCode(tree, code, endBits, 256);
  for (let node = 0; node < tree.length / 2; node += 1) {
    for (let nibble = 0; nibble < 16; nibble += 1)
      steps[node * 16 + nibble] = step(tree, node, nibble);
  }
  for (let node = 0, ones = 0; ones < 8; ones += 1) {
    mayEnd[node] = 1;
    node = tree[node * 2 + 1] ?? 0;
  }
}

function addCode(tree: number[], code: number, bits: number, byte: number): void {
  let node = 0;
  for (let left = bits - 1; left > 0; left -= 1) {
    const place = node * 2 + (Math.floor(code / 2 ** left) % 2);
    if (tree[place] === 0) {
      tree[place] = tree.length / 2;
      tree.push(0, 0);
    }
    node = tree[place] ?? 0;
  }
  tree[node * 2 + (code % 2)] = ~byte;
}

function step(tree: readonly number[], from: number, nibble: number): number {
  let node = from;
  let byte = 0;
  for (let left = 3; left >= 0; left -= 1) {
    node = tree[node * 2 + ((nibble >> left) & 1)] ?? 0;
    if (node >= 0) continue;
    if (~node === 256) return invalid;
    byte = hasByte | (~node << 8);
    node = 0;
  }
  return byte | node;
}

const text = Buffer.allocUnsafeSlow(256);

/** Undefined if the bytes are no valid code. */
export function huffmanDecoded(bytes: Uint8Array, begin: number, end: number): string | undefined {
  // The shortest code has five bits.
  const longest = Math.ceil(((end - begin) * 8) / 5);
  const target = longest <= text.byteLength ? text : Buffer.allocUnsafeSlow(longest);
  let length = 0;
  let state = 0;
  for (let at = begin; at < end; at += 1) {
    const byte = bytes[at] ?? 0;
    const high = steps[state * 16 + (byte >> 4)] ?? invalid;
    if (high === invalid) return undefined;
    if (high >= hasByte) target[length++] = high >> 8;
    const low = steps[(high & stateBits) * 16 + (byte & 15)] ?? invalid;
    if (low === invalid) return undefined;
    if (low >= hasByte) target[length++] = low >> 8;
    state = low & stateBits;
  }
  return mayEnd[state] === 1 ? target.toString('latin1', 0, length) : undefined;
}
