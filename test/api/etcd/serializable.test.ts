import t from 'tap';
import { EtcdCall } from '../../../src/api/etcd/call.js';
import { plainRange, range, rangeNow } from '../../../src/api/etcd/range.js';
import { rangeStream } from '../../../src/api/etcd/range-stream.js';
import { txn } from '../../../src/api/etcd/txn.js';
import { noBytes } from '../../../src/base/bytes.js';
import type { Operation } from '../../../src/gen/keychaindb/v1/kv.js';
import { isLocalRead } from '../../../src/model/operations/lookup.js';
import { ManualClock } from '../../support/manual-clock.js';
import { refusedResult } from '../../support/operations.js';

/* A server whose own node has revision 7 of an empty store, while the chain has revision 9. */

function serverThatNamed(revision: number, { isStalled = false, refusal = '' } = {}) {
  const ways: string[] = [];
  const executeNow = ({ operation }: Operation) => {
    const isLocal = isLocalRead(operation);
    ways.push(isLocal ? 'local' : 'strong');
    if (isLocal && refusal !== '') return refusedResult(0, refusal);
    const revision = isLocal ? 7 : 9;
    const page = {
      entries: [],
      page: noBytes,
      count: 0,
      encoded: { kvs: noBytes, keys: 0, totalBytes: 0 },
    };
    const value = {
      ...page,
      value: noBytes,
      succeeded: true,
      results: [],
      revision,
      served: { revision },
    };
    return { result: { $case: operation?.$case, value } };
  };
  const handler = { isStalled, executeNow, execute: async (asked: Operation) => executeNow(asked) };
  const named = { revision };
  const context = {
    handler,
    named,
    clock: new ManualClock(),
    limits: {},
    name: 's1',
    view: () => undefined,
  };
  return { ways, named, call: new EtcdCall(context as never) };
}

const get = { ...plainRange, key: Buffer.from('a'), serializable: true };
const list = { ...get, rangeEnd: Buffer.from('b') };
const reads = {
  get: (call: EtcdCall) => range(call, get),
  list: (call: EtcdCall) => range(call, list),
  count: (call: EtcdCall) => range(call, { ...list, countOnly: true }),
  stream: (call: EtcdCall) => Array.fromAsync(rangeStream(call, list)),
  transaction: (call: EtcdCall) =>
    txn(call, {
      compare: [],
      success: [{ request: { $case: 'requestRange', value: get } }],
      failure: [],
    }),
};

for (const [name, read] of Object.entries(reads)) {
  t.test(`a serializable ${name} is local, unless its revision could go back`, async (t) => {
    const outcome = async ({ ways, named, call }: ReturnType<typeof serverThatNamed>) => {
      await read(call);
      return `${ways.join(', ')} at ${named.revision}`;
    };
    t.equal(await outcome(serverThatNamed(7)), 'local at 7');
    t.equal(await outcome(serverThatNamed(8)), 'local, strong at 9');
    t.equal(await outcome(serverThatNamed(0)), 'strong at 9', 'after a start');
    t.equal(await outcome(serverThatNamed(7, { isStalled: true })), 'strong at 9');
    t.equal(await outcome(serverThatNamed(7, { refusal: 'NOT_PERMITTED' })), 'local, strong at 9');
  });
}

t.test('a get at hand does not go back either', async (t) => {
  t.equal(rangeNow(serverThatNamed(7).call, get)?.header?.revision, 7);
  t.equal(rangeNow(serverThatNamed(8).call, get), undefined);
  t.equal(rangeNow(serverThatNamed(7).call, { ...get, serializable: false })?.header?.revision, 9);
});

t.test('the chain is asked for a future revision, and for comparisons alone', async (t) => {
  const { call, ways } = serverThatNamed(7);
  await range(call, { ...get, revision: 8 });
  await txn(call, { compare: [], success: [], failure: [] });
  t.same(ways, ['strong', 'strong']);
});
