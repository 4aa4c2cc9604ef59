import t from 'tap';
import { requestItemsMax } from '../../src/base/memory-bounds.js';
import { KVService } from '../../src/gen/keychaindb/v1/kv.js';
import { Guard, type GuardOptions } from '../../src/rpc/guard.js';
import { unary } from '../../src/rpc/method.js';

/** The number of empty comparisons that a guard decodes. */
function decoded(count: number, options: Partial<GuardOptions>): number {
  const methods = [unary(KVService.txn, () => Promise.reject(new Error('not called')))];
  const method = new Guard({ methods, ...options } as GuardOptions).find(KVService.txn.path);
  const request = method?.definition.requestDeserialize(Buffer.alloc(2 * count, '0a00', 'hex'));
  return Object(request).compare.length;
}

t.test('only an address for clients limits the items of a message', async (t) => {
  const operators = { permit: async () => undefined };
  t.equal(decoded(requestItemsMax, { operators }), requestItemsMax);
  t.throws(() => decoded(requestItemsMax + 1, { operators }), /more than \d+ items/);
  t.equal(decoded(requestItemsMax + 1, {}), requestItemsMax + 1);
});
