import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { Envelope } from '../../src/gen/keychaindb/v1/log.js';
import { encodeBlock, payloadChecksum } from '../../src/log/block.js';
import { put } from '../../src/log/engine/engine.js';
import { blockKey, blocksBetween, versionKey } from '../../src/log/engine/keys.js';
import { putSealed, seal } from '../../src/log/engine/record.js';
import { RocksEngine } from '../../src/log/engine/rocks-engine.js';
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
  return {
    block,
    version: { key, bytes, sealed: seal(key, bytes), value, valueStart: 0, address: 0 },
  };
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
  t.same(await read(0, 1_400), expected.slice(0, 1), 'the values count for the size');
});

t.test('the values of blocks come in few pages, since each waits for a turn', async (t) => {
  const engine = await RocksEngine.open(t.testdir());
  for (let index = 1; index <= 20; index += 1) {
    const { block, version } = written(index, Buffer.alloc(100_000));
    const stored = putSealed(blockKey(index), encodeStoredBlock(block, [version]));
    await engine.write([put(version.key, version.sealed), stored], { sync: false });
  }
  const pages = engine.pages.bind(engine);
  const sizes: number[] = [];
  engine.pages = async function* (range) {
    for await (const page of pages(range)) {
      sizes.push(page.length);
      yield page;
    }
  };
  await readStoredBlocks(engine, blocksBetween(0, 20), Infinity);
  t.same(sizes, [1, 19, 1, 19], 'the binding begins each scan with one record');
  await engine.close();
});
