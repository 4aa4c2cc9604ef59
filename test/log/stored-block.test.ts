import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { Envelope } from '../../src/gen/keychaindb/v1/log.js';
import { encodeBlock, payloadChecksum } from '../../src/log/block.js';
import { put } from '../../src/log/engine.js';
import { blockKey, blocksBetween, versionKey } from '../../src/log/keys.js';
import { putSealed, seal } from '../../src/log/record.js';
import {
  decodeStoredBlock,
  encodeStoredBlock,
  readStoredBlocks,
} from '../../src/log/stored-block.js';
import { MemoryEngine } from '../../tools/lab/base/memory-engine.js';

/** Returns a block of one entry, and the version that the entry writes. */
function written(index: number, bytes = Buffer.from(`value ${index} `.repeat(50))) {
  const payload = Buffer.concat([Buffer.from('before'), bytes]);
  const entry = { ...Envelope.decode(noBytes), index, payload, checksum: payloadChecksum(payload) };
  const previous = { generation: 0, index: index - 1 };
  const block = encodeBlock({ chainId: 1, previous, entries: [entry] });
  const key = versionKey(index, Buffer.from('key'), false);
  const value = block.entries[0]?.payload.subarray(-bytes.length) ?? noBytes;
  return { block, version: { key, bytes, sealed: seal(key, bytes), value, valueStart: 0 } };
}

t.test('a block is stored without its value, and read back', async (t) => {
  const { block, version } = written(1);
  const stored = encodeStoredBlock(block, [version]);
  t.ok(stored.length < version.bytes.length / 2);
  const read = await decodeStoredBlock({ get: async () => version.sealed }, stored);
  t.same(Buffer.from(read.bytes), Buffer.from(block.bytes));
});

t.test('a value from elsewhere cuts no bytes out of a block', async (t) => {
  const { block, version } = written(1);
  const foreign = { ...version, value: version.bytes };
  t.throws(() => encodeStoredBlock(block, [foreign]), /views of their block/);
});

t.test('blocks with and without large values are read together, up to a size', async (t) => {
  const engine = new MemoryEngine();
  const all = [written(1), written(2, Buffer.from('small')), written(3), written(4)];
  for (const { block, version } of all) {
    const stored = putSealed(blockKey(block.end.index), encodeStoredBlock(block, [version]));
    await engine.write([put(version.key, version.sealed), stored], { sync: true });
  }
  const expected = all.map(({ block }) => Buffer.from(block.bytes));
  const read = async (after: number, bytesMax: number) =>
    (await readStoredBlocks(engine, blocksBetween(after, 4), bytesMax)).map(({ bytes }) =>
      Buffer.from(bytes),
    );
  t.same(await read(0, Infinity), expected);
  t.same(await read(2, Infinity), expected.slice(2));
  t.same(await read(0, 400), expected.slice(0, 1), 'the values count for the size');
});
