import assert from 'node:assert/strict';
import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { KeychainError } from '../../src/base/errors.js';
import { PendingOperations } from '../../src/chain/requests/pending-operations.js';
import { type ReadPast, WriteAnswers } from '../../src/chain/requests/write-answers.js';
import type { KeyValue } from '../../src/data/key-value.js';
import { operationLimitsDefault } from '../../src/data/limits.js';
import { txnRequestOf } from '../../src/data/transaction.js';
import type { OperationResult } from '../../src/gen/keychaindb/v1/kv.js';
import { keysOfMap } from '../../tools/lab/chain/keys-of-map.js';
import { settled } from '../support/manual-clock.js';

/** Answers "get c, increment n" once more; it ran at revision 8. */
async function repeated(past: ReadPast): Promise<OperationResult['result']> {
  const pending = new PendingOperations('a', 1, () => undefined);
  const answers = new WriteAnswers(pending, past, operationLimitsDefault);
  const value = txnRequestOf({ success: [{ get: 'c' }, { increment: 'n' }] });
  const asked = { $case: 'txn', value } as const;
  const operation = { id: 1, timeoutMs: 1_000, trace: noBytes, operation: asked };
  const results: OperationResult['result'][] = [];
  const token = pending.add(operation, 0, ({ result }) => results.push(result));
  const outcome = { revision: 8, generation: 1, index: 9, existed: true, succeeded: true };
  const evaluated = { asked, results: undefined };
  answers.answer(token, { type: 'committed', outcome, evaluated, epoch: 1, watermark: 20 });
  t.equal(results.length, 0, 'history is on the disk');
  await settled();
  return results[0];
}

t.test('R22: a repeated transaction shows the objects that it found the first time', async (t) => {
  const found: KeyValue = {
    value: Buffer.from('4'),
    createRevision: 2,
    modRevision: 5,
    version: 3,
  };
  const result = await repeated(async (revision, run) => {
    t.equal(revision, 7);
    return run({ keys: keysOfMap(new Map([['n', found]])) });
  });
  const object = { value: Buffer.from('5'), revision: 8, createRevision: 2, version: 4 };
  t.match(result, {
    $case: 'txn',
    value: {
      succeeded: true,
      revision: 8,
      results: [
        { object: undefined, existed: false },
        { object, existed: false },
      ],
    },
  });
});

t.test('no answer says that a transaction was not applied because history is gone', async (t) => {
  const gone = () => Promise.reject(new KeychainError('NOT_SERVING', 'gone'));
  t.match(await repeated(gone), {
    $case: 'error',
    value: { reason: 'OUTCOME_UNKNOWN', message: /was run before, at revision 8.*gone/ },
  });
});

t.test('a repeated transaction whose old objects are compacted says so', async (t) => {
  const gone = () => Promise.reject(new KeychainError('COMPACTED', 'history begins at 9'));
  t.match(await repeated(gone), {
    $case: 'error',
    value: { reason: 'COMPACTED', message: /was run before, at revision 8.*begins at 9/ },
  });
});

t.test(
  'a repeated transaction that was refused is refused again, and reads no history',
  async (t) => {
    const pending = new PendingOperations('a', 1, () => undefined);
    const past: ReadPast = () => assert.fail('the past is not needed');
    const answers = new WriteAnswers(pending, past, operationLimitsDefault);
    const put = { put: 'a', value: '1', lease: '7' };
    const asked = { $case: 'txn', value: txnRequestOf({ success: [put] }) } as const;
    const operation = { id: 1, timeoutMs: 1_000, trace: noBytes, operation: asked };
    const results: OperationResult['result'][] = [];
    const token = pending.add(operation, 0, ({ result }) => results.push(result));
    const outcome = { revision: 8, generation: 1, index: 9, existed: false, refused: true };
    const evaluated = { asked, results: undefined };
    answers.answer(token, { type: 'committed', outcome, evaluated, epoch: 1, watermark: 20 });
    t.match(results, [{ $case: 'error', value: { reason: 'LEASE_NOT_FOUND' } }]);
  },
);
