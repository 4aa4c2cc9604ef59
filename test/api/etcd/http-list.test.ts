import { Readable } from 'node:stream';
import t from 'tap';
import { asField, lengthOf, type Piece, partsOf } from '../../../src/api/etcd/encoded.js';
import { decodeResponse, responseInParts } from '../../../src/api/etcd/http/json-messages.js';
import { httpRoutes } from '../../../src/api/etcd/http/routes.js';
import {
  KVService,
  RangeResponse,
  ResponseOp,
  TxnResponse,
} from '../../../src/gen/etcdserverpb/kv.js';
import { KeyValue } from '../../../src/gen/mvccpb/kv.js';
import { operationLimitsDefault } from '../../../src/model/operations/limits.js';
import type { HttpCall, HttpReply } from '../../../src/net/http/route.js';
import { EncodedMessage } from '../../../src/rpc/method.js';
import { RequestMemory, RequestShare } from '../../../src/rpc/request-memory.js';
import { ManualClock } from '../../support/manual-clock.js';

const noKeys = RangeResponse.decode(Buffer.of());

function keyValue(bytes: number): KeyValue {
  return { ...KeyValue.decode(Buffer.of()), key: Buffer.from('k'), value: Buffer.alloc(bytes, 1) };
}

t.test('a transaction in parts gives the same JSON as in one piece', async (t) => {
  const page = RangeResponse.encode({ ...noKeys, kvs: [keyValue(3), keyValue(200)] }).finish();
  const kvs: Piece = {
    length: 3 * page.length,
    parts: () => Readable.from([page, page, Buffer.of(), page]),
  };
  const head = RangeResponse.encode({ ...noKeys, count: 6, more: true }).finish();
  const list = asField(3, asField(1, [head, kvs]));
  const empty = asField(3, [
    ResponseOp.encode({ response: { $case: 'responseRange', value: noKeys } }).finish(),
  ]);
  const succeeded = TxnResponse.encode({
    header: undefined,
    succeeded: true,
    responses: [],
  }).finish();
  const nested = asField(3, asField(4, [succeeded, ...empty, ...list]));
  const pieces = [succeeded, ...list, ...empty, ...nested, ...list, ...empty];
  const { path } = KVService.txn;
  const parts: Uint8Array[] = [];
  for await (const part of partsOf(pieces)) parts.push(part);
  let json = '{';
  for await (const text of responseInParts(path, lengthOf(pieces), partsOf(pieces))) json += text;
  t.strictSame(JSON.parse(json), JSON.parse(decodeResponse(path, Buffer.concat(parts))));
});

t.test('the budget learns of each part of a list that an HTTP client takes', async (t) => {
  let fetched = 0;
  const requests = new RequestMemory(new ManualClock());
  const account = {
    requests: new RequestShare(requests.budget, () => undefined),
    responses: { fetched: () => (fetched += 1) },
  };
  const page = RangeResponse.encode({ ...noKeys, kvs: [keyValue(1 << 20)] }).finish();
  const call = {
    message: Object.assign(Readable.from([Buffer.from('{}')]), {
      method: 'POST',
      headers: {},
      socket: {},
      complete: true,
    }),
    whenGone: () => undefined,
    connection: { account },
    guard: {
      options: { memory: { requests } },
      find: () => ({ kind: 'unary', definition: KVService.range, rule: { isForClients: true } }),
      run: () => new EncodedMessage(2 * page.length, Readable.from([page, page])),
    },
  } as unknown as HttpCall;
  const [route] = httpRoutes(new ManualClock(), operationLimitsDefault);
  const reply = (await route?.run(undefined, { call, rest: 'kv/range', query: '' })) as HttpReply;
  const seen: number[] = [];
  for await (const _ of reply.rest ?? []) seen.push(fetched);
  t.same(seen, [0, 1, 1]);
});
