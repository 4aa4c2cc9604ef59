import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { Envelope } from '../../src/gen/keychaindb/v1/log.js';
import { encodeBlock, origin, payloadChecksum } from '../../src/log/block.js';
import { versionKey } from '../../src/log/keys.js';
import { seal } from '../../src/log/record.js';
import { decodeStoredBlock, encodeStoredBlock } from '../../src/log/stored-block.js';

const value = Buffer.from('a value that begins like the text before it'.repeat(10));

for (const before of ['', 'a value, but another one']) {
  t.test(`a block is stored without its value, and read back, after "${before}"`, async (t) => {
    const payload = Buffer.concat([Buffer.from(before), value]);
    const entry = {
      ...Envelope.decode(noBytes),
      index: 1,
      payload,
      checksum: payloadChecksum(payload),
    };
    const block = encodeBlock({ chainId: 1, previous: origin, entries: [entry] });
    const key = versionKey(1, Buffer.from('key'), false);
    const sealed = seal(key, value);
    const version = { key, sealed, valueStart: 0, valueBytes: value.length };
    const stored = encodeStoredBlock(block, [version]);
    t.ok(stored.length < value.length / 2);
    const read = await decodeStoredBlock({ get: async () => sealed }, stored);
    t.same(Buffer.from(read.bytes), Buffer.from(block.bytes));
  });
}
