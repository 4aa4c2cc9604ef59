import { assert } from '../base/assert.js';
import { crc32 } from '../base/crc32.js';
import { KeychainError } from '../base/errors.js';
import { encoded } from '../base/message-writer.js';
import { Block, type EntryId, type Envelope } from '../gen/keychaindb/v1/log.js';

/** The end of the block before the first one. */
export const origin: EntryId = { generation: 0, index: 0 };

export function sameEntry(a: EntryId, b: EntryId): boolean {
  return a.index === b.index && a.generation === b.generation;
}

/** A block as it is stored and sent, and its decoded content. `entries` hold views into `bytes`. */
export interface LogBlock {
  readonly bytes: Uint8Array;
  readonly chainId: number;
  /** End of the block before it. */
  readonly previous: EntryId;
  /** Its last entry. */
  readonly end: EntryId;
  readonly entries: readonly Envelope[];
}

/** CRC-32 of an entry's payload, as its envelope carries it. */
export function payloadChecksum(payload: Uint8Array): number {
  return crc32(payload);
}

/** Encodes a block once; it is stored and forwarded as these bytes. */
export function encodeBlock(block: {
  readonly chainId: number;
  readonly previous: EntryId;
  readonly entries: readonly Envelope[];
}): LogBlock {
  const wrong = faultOf(block.previous, block.entries);
  assert(wrong === undefined, `a block is made right: ${wrong}`);
  const { chainId, previous } = block;
  const bytes = encoded(Block, block);
  const { entries } = Block.decode(bytes);
  return { bytes, chainId, previous, end: endOf(entries), entries };
}

/** Decodes and checks: order, checksums. Throws CORRUPT, naming the entry. */
export function decodeBlock(bytes: Uint8Array): LogBlock {
  const { chainId, previous = origin, entries } = parseBlock(bytes);
  const wrong = faultOf(previous, entries) ?? checksumFaultOf(entries);
  if (wrong !== undefined) {
    throw new KeychainError('CORRUPT', `the block after entry ${previous.index}: ${wrong}`);
  }
  return { bytes, chainId, previous, end: endOf(entries), entries };
}

function parseBlock(bytes: Uint8Array): Block {
  try {
    return Block.decode(bytes);
  } catch (error) {
    const message = `a block of ${bytes.byteLength} bytes can't be decoded`;
    throw new KeychainError('CORRUPT', message, {}, error);
  }
}

function endOf(entries: readonly Envelope[]): EntryId {
  const last = entries.at(-1);
  assert(last !== undefined, 'a block is not empty');
  return { generation: last.generation, index: last.index };
}

function faultOf(previous: EntryId, entries: readonly Envelope[]): string | undefined {
  if (entries.length === 0) return 'it is empty';
  let before = previous;
  for (const entry of entries) {
    if (entry.index !== before.index + 1) return `entry ${entry.index} follows ${before.index}`;
    if (entry.generation < before.generation) {
      return `entry ${entry.index}: generation ${entry.generation} follows ${before.generation}`;
    }
    before = entry;
  }
  return undefined;
}

function checksumFaultOf(entries: readonly Envelope[]): string | undefined {
  const wrong = entries.find((entry) => crc32(entry.payload) !== entry.checksum);
  return wrong === undefined ? undefined : `entry ${wrong.index}: its checksum doesn't match`;
}
