import { promisify } from 'node:util';
import { credentials } from '@grpc/grpc-js';
import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import {
  KVClient,
  RangeRequest_SortOrder as Order,
  RangeRequest,
  type RangeResponse,
  type RequestOp,
  RangeRequest_SortTarget as Target,
  type TxnResponse,
} from '../../src/gen/etcdserverpb/kv.js';
import { startLab } from '../support/labs.js';

const lab = await startLab(t, { servers: 1 });
const own = lab.client({ timeoutMs: 60_000 });
const etcd = new KVClient(lab.of('proxy')[0]?.grpc ?? '', credentials.createInsecure(), {
  'grpc.max_receive_message_length': -1,
});
t.teardown(() => etcd.close());

const keys = Array.from({ length: 70 }, (_, i) => `big/${String(i).padStart(2, '0')}`);
const contentOf = (key: string): Buffer => Buffer.alloc(1_000_000, key);
for (const key of keys) await own.put(key, contentOf(key));

const all = { key: Buffer.from('big/'), rangeEnd: Buffer.from('big0') };

function range(asked: Partial<RangeRequest>): Promise<RangeResponse> {
  const request = { ...RangeRequest.decode(noBytes), ...all, ...asked };
  return promisify<RangeRequest, RangeResponse>(etcd.range).call(etcd, request);
}

/** The keys of an answer that have their right values, then `more` and the count. */
function shown({ kvs, more, count }: RangeResponse): readonly unknown[] {
  const names = kvs.map(({ key, value }) => {
    const name = Buffer.from(key).toString();
    return contentOf(name).equals(value) ? name : `${name} is wrong`;
  });
  return [...names, more, count];
}

t.test('a list of more than 64 MiB comes in one answer', async (t) => {
  t.same(shown(await range({})), [...keys, false, 70]);
});

t.test('a limit ends a list after several pages, in both directions', async (t) => {
  t.same(shown(await range({ limit: 5 })), [...keys.slice(0, 5), true, 70]);
  const last = await range({ limit: 5, sortOrder: Order.DESCEND });
  t.same(shown(last), [...keys.slice(-5).reverse(), true, 70]);
});

t.test('a sort or a filter over a large range answers with few keys', async (t) => {
  const newest = await range({ limit: 1, sortTarget: Target.MOD, sortOrder: Order.DESCEND });
  t.same(shown(newest), ['big/69', true, 70]);
  const minModRevision = (newest.kvs[0]?.modRevision ?? 0) - 1;
  t.same(shown(await range({ minModRevision })), ['big/68', 'big/69', false, 70]);
});

t.test('reads beyond the memory budget of a connection wait, and are all answered', async (t) => {
  const one = { key: Buffer.from('big/07'), rangeEnd: noBytes };
  const answers = await Promise.all(Array.from({ length: 80 }, () => range(one).then(shown)));
  t.same(new Set(answers.map(String)), new Set(['big/07,false,1']));
});

t.test('sorted, filtered and serializable lists have no limit of their own', async (t) => {
  const newestFirst = await range({ sortTarget: Target.MOD, sortOrder: Order.DESCEND });
  t.same(shown(newestFirst), [...keys.toReversed(), false, 70]);
  t.same(shown(await range({ minModRevision: 1 })), [...keys, false, 70]);
  t.same(shown(await range({ serializable: true })), [...keys, false, 70]);
});

t.test('a list of more than 64 MiB comes as JSON', async (t) => {
  const body = JSON.stringify({ key: btoa('big/'), range_end: btoa('big0'), limit: 69 });
  const url = `http://${lab.of('proxy')[0]?.http}/v3/kv/range`;
  const response = await fetch(url, { method: 'POST', body });
  const { kvs, more, count } = JSON.parse(await response.text());
  const decoded = kvs.map(({ key, value }: { key: string; value: string }) => ({
    key: Buffer.from(key, 'base64'),
    value: Buffer.from(value, 'base64'),
  }));
  t.same(shown({ header: undefined, kvs: decoded, more, count }), [
    ...keys.slice(0, 69),
    true,
    '70',
  ]);
});

t.test('so does a transaction that only reads', async (t) => {
  const success = [{ request_range: { key: btoa('big/'), range_end: btoa('big0') } }];
  const url = `http://${lab.of('proxy')[0]?.http}/v3/kv/txn`;
  const response = await fetch(url, { method: 'POST', body: JSON.stringify({ success }) });
  t.equal(response.status, 200);
  const { responses } = JSON.parse(await response.text());
  const { kvs } = responses[0].response_range;
  t.equal(kvs.length, keys.length);
  t.ok(contentOf('big/69').equals(Buffer.from(kvs.at(-1).value, 'base64')));
});

t.test('transactions that only read wait for memory, too, and are all answered', async (t) => {
  const value = { ...RangeRequest.decode(noBytes), key: Buffer.from('big/07') };
  const read = async (): Promise<string> => {
    const { responses } = await txn({ $case: 'requestRange', value });
    return String(shown(responses[0]?.response?.value as RangeResponse));
  };
  t.same([...new Set(await Promise.all(Array.from({ length: 150 }, read)))], ['big/07,false,1']);
});

t.test('sorted lists beyond the memory budget are all answered', async (t) => {
  const asked = { limit: 6, sortTarget: Target.MOD, sortOrder: Order.DESCEND };
  const answers = await Promise.all(Array.from({ length: 24 }, () => range(asked).then(shown)));
  t.same([...new Set(answers.map(String))], [String([...keys.slice(-6).reverse(), true, 70])]);
});

t.test('more than 64 MiB are sorted by value', async (t) => {
  const asked = { sortTarget: Target.VALUE, sortOrder: Order.DESCEND };
  const sorted = keys.toReversed();
  t.same(shown(await range(asked)), [...sorted, false, 70]);
  for (const limit of [2, 30]) {
    t.same(shown(await range({ ...asked, limit })), [...sorted.slice(0, limit), true, 70]);
  }
  const { kvs } = await range({ ...asked, keysOnly: true });
  t.same(
    kvs.map(({ key, value }) => Buffer.concat([key, value]).toString()),
    sorted,
  );
});

t.test('the reads of one transaction may together exceed the memory budget', async (t) => {
  const names = [...keys, ...keys.slice(0, 30)];
  for (const sortTarget of [Target.KEY, Target.VALUE]) {
    const reads = names.map((name) => {
      const asked = { key: Buffer.from(name), rangeEnd: Buffer.from(`${name}z`), sortTarget };
      return {
        $case: 'requestRange',
        value: { ...RangeRequest.decode(noBytes), ...asked },
      } as const;
    });
    const { responses } = await txn(...reads);
    t.same(
      responses.map(({ response }) => shown(response?.value as RangeResponse)[0]),
      names,
    );
  }
});

function txn(...requests: RequestOp['request'][]): Promise<TxnResponse> {
  const success = requests.map((request) => ({ request }));
  const request = { compare: [], success, failure: [] };
  return promisify<typeof request, TxnResponse>(etcd.txn).call(etcd, request);
}

t.test('a transaction shows ranges of any size, before and after its writes', async (t) => {
  const read = {
    $case: 'requestRange',
    value: { ...RangeRequest.decode(noBytes), ...all },
  } as const;
  const deletion = { $case: 'requestDeleteRange', value: { ...all, prevKv: true } } as const;
  const nested = { compare: [], success: [{ request: read }], failure: [] };
  const [only] = (await txn({ $case: 'requestTxn', value: nested })).responses;
  const inner = only?.response?.$case === 'responseTxn' ? only.response.value.responses : [];
  const shownIn = ({ responses }: Pick<TxnResponse, 'responses'>): readonly unknown[] =>
    responses.map(({ response }) => {
      if (response?.$case === 'responseRange') return shown(response.value);
      if (response?.$case !== 'responseDeleteRange') return response?.$case;
      const { header, prevKvs: kvs, deleted: count } = response.value;
      return shown({ header, kvs, more: false, count });
    });
  const whole = [...keys, false, 70];
  t.same(shownIn({ responses: inner }), [whole]);
  t.same(shownIn(await txn(read, deletion, read)), [whole, whole, [false, 0]]);
});
