import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { Envelope } from '../../src/gen/keychaindb/v1/log.js';
import { encodeBlock, origin, payloadChecksum } from '../../src/log/block.js';
import { versionKey } from '../../src/log/keys.js';
import { seal } from '../../src/log/record.js';
import { decodeStoredBlock, encodeStoredBlock } from '../../src/log/stored-block.js';

const bytes = Buffer.from('a large value'.repeat(30));
const payload = Buffer.concat([Buffer.from('before'), bytes]);
const entry = {
  ...Envelope.decode(noBytes),
  index: 1,
  payload,
  checksum: payloadChecksum(payload),
};
const block = encodeBlock({ chainId: 1, previous: origin, entries: [entry] });
const key = versionKey(1, Buffer.from('key'), false);
const version = { key, bytes, sealed: seal(key, bytes), valueStart: 0 };

t.test('a block is stored without its value, and read back', async (t) => {
  const value = block.entries[0]?.payload.subarray(-bytes.length) ?? noBytes;
  const stored = encodeStoredBlock(block, [{ ...version, value }]);
  t.ok(stored.length < bytes.length / 2);
  const read = await decodeStoredBlock({ get: async () => version.sealed }, stored);
  t.same(Buffer.from(read.bytes), Buffer.from(block.bytes));
});

t.test('a value from elsewhere cuts no bytes out of a block', async (t) => {
  t.throws(() => encodeStoredBlock(block, [{ ...version, value: bytes }]), /views of their block/);
});
