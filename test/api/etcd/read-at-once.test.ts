import t from 'tap';
import { etcdMethods } from '../../../src/api/etcd/methods.js';
import { plainRange } from '../../../src/api/etcd/range.js';
import { KVService, type RangeRequest, RangeResponse } from '../../../src/gen/etcdserverpb/kv.js';
import type { Operation } from '../../../src/gen/keychaindb/v1/kv.js';
import { PlainCall } from '../../../src/rpc/call.js';
import type { EncodedMessage, UnaryMethod } from '../../../src/rpc/method.js';
import { Metrics } from '../../../src/telemetry/metrics.js';
import { ManualClock } from '../../support/manual-clock.js';
import { gotResult, keyOf } from '../../support/operations.js';

/** `Range` at a server that is not ready. Its node has every key at hand, but for `absent`. */
function range(key: string, fields: Partial<RangeRequest> = {}): unknown {
  const error = { reason: 'KEY_NOT_FOUND', message: '', metadata: { revision: '9' } };
  const executeNow = (operation: Operation) =>
    String(keyOf(operation)) === 'absent'
      ? { result: { $case: 'error', value: error } }
      : gotResult(0, 'v');
  const context = {
    handler: { executeNow },
    clock: new ManualClock(),
    limits: {},
    name: 's1',
    view: () => undefined,
    named: { revision: 0 },
  };
  const options = {
    cluster: {},
    metrics: Metrics.ofProcess(
      { service: 'keychaindb-proxy', instance: 'proxy-1' },
      '',
      {} as never,
    ),
    whyUnready: () => 'it has no copy yet',
  };
  const method = etcdMethods(context as never, options as never).find(
    ({ definition }) => definition.path === KVService.range.path,
  );
  const request = { ...plainRange, key: Buffer.from(key), ...fields };
  return (method as UnaryMethod).run(new PlainCall('grpc', {} as never), request);
}

const decoded = (response: unknown): RangeResponse =>
  RangeResponse.decode((response as EncodedMessage).parts as Uint8Array);

t.test('a get that the node has at hand needs no promise, and obeys all fields', async (t) => {
  t.match(decoded(range('k')), { count: 1, kvs: [{ value: Buffer.from('v'), modRevision: 5 }] });
  t.equal(decoded(range('k', { keysOnly: true })).kvs[0]?.value.length, 0);
  for (const fields of [{ countOnly: true }, { minModRevision: 6 }])
    t.has(decoded(range('k', fields)), { count: 1, kvs: { length: 0 } });
  t.has(decoded(range('absent')), { count: 0, header: { revision: 9 } });
  await t.rejects(range('') as Promise<unknown>, /key is not provided/);
});

t.test(
  'a server that is not ready refuses the health probe, although it has the key',
  async (t) => {
    await t.rejects(Promise.resolve(range('health')), /it has no copy yet/);
    t.equal(decoded(range('health', { serializable: true })).count, 1);
  },
);
