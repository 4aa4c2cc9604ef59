import t from 'tap';
import { type ApiParts, kvMethods } from '../../src/api/service.js';
import { noBytes } from '../../src/base/bytes.js';
import {
  HistoryRequest,
  KVService,
  type Operation,
  type SessionRequest,
} from '../../src/gen/keychaindb/v1/kv.js';
import { operationLimitsDefault as limits } from '../../src/model/operations/limits.js';
import { validateOperation } from '../../src/model/operations/lookup.js';
import { refusal } from '../support/refusal.js';

function history(fields: Partial<HistoryRequest>): Operation {
  const value = { ...HistoryRequest.decode(noBytes), key: Buffer.from('a'), ...fields };
  return { id: 1, timeoutMs: 0, trace: noBytes, operation: { $case: 'history', value } };
}

t.test('an operation that could not travel to a node is refused', async (t) => {
  t.equal(
    validateOperation(history({ limit: 2 ** 32 - 1, before: 2 ** 53 - 1 }), limits),
    undefined,
  );
  t.match(validateOperation(history({ limit: 2 ** 32 }), limits), {
    message: 'limit is no whole number from 0 to 4294967295',
  });
  for (const before of [-1, 0.5, 2 ** 53]) {
    t.match(
      validateOperation(history({ before }), limits),
      refusal('BAD_REQUEST', { field: 'before' }),
    );
  }
  t.match(
    validateOperation({ ...history({}), token: 'x'.repeat(4 << 20) }, limits),
    refusal('REQUEST_TOO_LARGE'),
  );
});

t.test('a number that is too large fails its operation, not the batch', async (t) => {
  const { path, requestSerialize } = KVService.session;
  const method = kvMethods({ limits } as ApiParts).find(
    ({ definition }) => definition.path === path,
  );
  const bytes = requestSerialize({
    operations: [history({ before: 2 ** 63 }), history({})],
    cancelled: [],
  });
  const batch = method?.definition.requestDeserialize(bytes) as SessionRequest;
  t.same(
    batch.operations.map((each) => validateOperation(each, limits)?.reason),
    ['BAD_REQUEST', undefined],
  );
});
