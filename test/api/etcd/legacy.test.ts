import t from 'tap';
import { EtcdCall, type EtcdContext } from '../../../src/api/etcd/call.js';
import { withSizes } from '../../../src/api/etcd/legacy.js';
import { newestState } from '../../../src/api/etcd/revision.js';
import { noBytes } from '../../../src/base/bytes.js';
import { KeychainError } from '../../../src/base/errors.js';
import {
  Keys,
  type Operation,
  RangeEntry,
  RangeResponse,
} from '../../../src/gen/keychaindb/v1/kv.js';
import { errorResult } from '../../../src/rpc/streams/operation-error.js';
import { ManualClock } from '../../support/manual-clock.js';
import { refusal } from '../../support/refusal.js';

/** A call at a node that refuses these operations, and knows no others. */
function callAt(refusals: Readonly<Record<string, KeychainError>>): EtcdCall {
  const unknown = new KeychainError('BAD_REQUEST', 'no such operation');
  const execute = async ({ id, operation }: Operation) =>
    errorResult(id, refusals[operation?.$case ?? ''] ?? unknown);
  return new EtcdCall({ handler: { execute }, clock: new ManualClock() } as unknown as EtcdContext);
}

t.test('an older node shows the revision and a right by reads', async (t) => {
  const call = callAt({
    get: new KeychainError('KEY_NOT_FOUND', '', { revision: '7', watermark: '9' }),
    range: new KeychainError('NOT_PERMITTED', ''),
  });
  t.match(await newestState(call), { revision: 7, served: { watermark: 9 } });
  await t.rejects(
    call.run('getRevision', { local: false, readable: Keys.decode(noBytes) }),
    refusal('NOT_PERMITTED'),
  );
});

t.test('a page without sizes is read again, and keeps only the sizes of its values', async (t) => {
  const page = (value: Uint8Array): RangeResponse => ({
    ...RangeResponse.decode(noBytes),
    entries: [{ ...RangeEntry.decode(noBytes), value }],
  });
  const sized = await withSizes(page(noBytes), async () => page(Buffer.alloc(5)));
  t.same(
    sized.entries.map(({ value, valueBytes }) => [value.length, valueBytes]),
    [[0, 5]],
  );
  t.equal(await withSizes(sized, () => Promise.reject(new Error('read again'))), sized);
});
