import t from 'tap';
import { checkTxn } from '../../../src/api/etcd/txn-check.js';
import { noBytes } from '../../../src/base/bytes.js';
import type {
  DeleteRangeRequest,
  PutRequest,
  RequestOp,
} from '../../../src/gen/etcdserverpb/kv.js';

const key = (text: string): Buffer => Buffer.from(text, 'latin1');

function put(name: string): RequestOp {
  const value: PutRequest = {
    ...{ key: key(name), value: noBytes, lease: '0', prevKv: false },
    ...{ ignoreValue: false, ignoreLease: false },
  };
  return { request: { $case: 'requestPut', value } };
}

function deletion(name: string, end = ''): RequestOp {
  const value: DeleteRangeRequest = { key: key(name), rangeEnd: key(end), prevKv: false };
  return { request: { $case: 'requestDeleteRange', value } };
}

function nested(success: readonly RequestOp[], failure: readonly RequestOp[] = []): RequestOp {
  return { request: { $case: 'requestTxn', value: { compare: [], success, failure } } };
}

const check = (success: readonly RequestOp[]) => (): void =>
  checkTxn({ compare: [], success, failure: [] });
const duplicate = { message: 'etcdserver: duplicate key given in txn request' };
const tooMany = { message: 'etcdserver: too many operations in txn request' };

t.test('a key is put once, and not in a range that is deleted', async (t) => {
  t.throws(check([put('a'), put('a')]), duplicate);
  t.throws(check([put('b'), deletion('a', 'c')]), duplicate);
  t.throws(check([deletion('a', 'c'), nested([put('b')])]), duplicate);
  t.throws(check([nested([deletion('a')]), put('a')]), duplicate);
  t.throws(check([nested([put('a')]), nested([], [put('a')])]), duplicate);
});

t.test('deletions may overlap, and both branches of a transaction may put a key', async (t) => {
  t.doesNotThrow(check([deletion('a'), deletion('a', 'c'), put('c')]));
  t.doesNotThrow(check([nested([put('a')], [put('a')])]));
});

t.test('a deletion through the last key is overlooked, as in etcd', async (t) => {
  t.doesNotThrow(check([deletion('a', '\0'), put('b')]));
});

t.test('a nested transaction may have the operations that the outer one has left', async (t) => {
  const puts = (count: number): RequestOp[] =>
    Array.from({ length: count }, (_, i) => put(`k${i}`));
  t.doesNotThrow(check([nested(puts(127))]));
  t.throws(check([nested(puts(128))]), tooMany);
  t.throws(check([nested(puts(127)), put('a')]), tooMany);
});

t.test('an operation without content is refused', async (t) => {
  t.throws(check([{ request: undefined }]), { message: 'etcdserver: key not found' });
});
