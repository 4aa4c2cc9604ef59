import { KeychainError } from '../../base/errors.js';
import { leaseIdOf } from '../../data/lease.js';
import type { ResponseOf } from '../../data/operation.js';
import { txnRequestOf } from '../../data/transaction.js';
import type { Compare, GetResponse, TxnOperation, TxnPut } from '../../gen/keychaindb/v1/kv.js';
import { readJsonBody, readValueBody, txnSlackBytes } from '../../net/http/body.js';
import { type HttpCall, type HttpReply, type HttpRequest, json } from '../../net/http/route.js';
import {
  badRequest,
  keyField,
  keyIn,
  leaseOf,
  percentDecoded,
  valueField,
  wholeOf,
} from '../json/fields.js';
import {
  compactJson,
  deleteJson,
  fromBase64,
  getJson,
  historyJson,
  putJson,
  rangeJson,
} from '../json/json.js';
import type { ValueJson } from '../json/schemas.js';
import { transactionOf, txnJson } from '../json/txn-json.js';
import { conditionOf, etagOf } from './condition.js';
import { bodyOf, queryOf } from './request-input.js';
import { type ApiRoute, type RouteContext, requestIn, run } from './route.js';

/** Reads and writes of keys. */
export const keyRoutes: readonly ApiRoute[] = [
  { method: 'GET', path: '/v1/keys/', run: getKey },
  { method: 'PUT', path: '/v1/keys/', run: putKey },
  { method: 'DELETE', path: '/v1/keys/', run: deleteKey },
  { method: 'GET', path: '/v1/keys', run: getRange },
  { method: 'POST', path: '/v1/keys', run: postKey },
  { method: 'GET', path: '/v1/history/', run: getHistory },
  { method: 'POST', path: '/v1/txn', run: postTxn },
  { method: 'POST', path: '/v1/compact', run: postCompact },
];

async function getKey(
  context: RouteContext,
  { call, rest, query }: HttpRequest,
): Promise<HttpReply> {
  const key = percentDecoded(rest, 'key');
  const asked = query === '' ? undefined : queryOf('GET /v1/keys/', query);
  const revision = wholeOf(asked?.revision, 'revision') || undefined;
  const local = asked?.local || undefined;
  const request = { key, node: asked?.node ?? '', revision, local };
  const response = await run(context, call, 'get', request);
  const etag = etagOf(response.revision);
  if (call.message.headers.accept?.toLowerCase().includes('application/octet-stream') !== true) {
    return json(getJson(response), { etag });
  }
  return {
    status: 200,
    contentType: 'application/octet-stream',
    body: response.value,
    headers: { ...rawHeaders(response), etag },
  };
}

/** Keys and pages stand in the query as they stand in JSON: a key percent-encoded, a page as base64. */
async function getRange(context: RouteContext, { call, query }: HttpRequest): Promise<HttpReply> {
  const asked = queryOf('GET /v1/keys', query);
  const page = fromBase64(asked.page ?? '');
  if (page === undefined) throw badRequest('page', 'it is not base64');
  const request = {
    ...{ from: keyIn(query, 'from'), to: keyIn(query, 'to'), prefix: keyIn(query, 'prefix'), page },
    ...{ limit: asked.limit ?? 0, revision: wholeOf(asked.revision, 'revision') },
    descending: asked.order === 'desc',
    keysOnly: asked.keysOnly === true,
    count: asked.count === true,
    node: asked.node ?? '',
    local: asked.local === true,
  };
  const response = await run(context, call, 'range', request);
  return json(rangeJson(response));
}

async function getHistory(
  context: RouteContext,
  { call, rest, query }: HttpRequest,
): Promise<HttpReply> {
  const asked = queryOf('GET /v1/history/', query);
  const request = {
    key: percentDecoded(rest, 'key'),
    limit: asked.limit ?? 0,
    before: wholeOf(asked.before, 'before'),
    node: asked.node ?? '',
    local: asked.local === true,
  };
  const response = await run(context, call, 'history', request);
  return json(historyJson(response));
}

function rawHeaders(response: GetResponse): Readonly<Record<string, string>> {
  const { served } = response;
  return {
    'x-keychaindb-revision': String(response.revision),
    'x-keychaindb-create-revision': String(response.createRevision),
    'x-keychaindb-version': String(response.version),
    'x-keychaindb-node': served?.node ?? '',
    'x-keychaindb-epoch': String(served?.epoch ?? 0),
    'x-keychaindb-watermark': String(served?.watermark ?? 0),
    'x-keychaindb-asked-tail': String(served?.askedTail ?? false),
    'x-keychaindb-chain-id': String(served?.chainId ?? 0),
  };
}

async function putKey(context: RouteContext, request: HttpRequest): Promise<HttpReply> {
  const { call } = request;
  const key = percentDecoded(request.rest, 'key');
  const isRaw =
    call.message.headers['content-type']?.toLowerCase().startsWith('application/octet-stream') ===
    true;
  const body = await (isRaw ? readValueBody : readJsonBody)(call, context.limits);
  const { query } = request;
  const lease = query === '' ? undefined : queryOf('PUT /v1/keys/', query).lease;
  if (isRaw) return put(context, call, { key, value: body, lease: leaseIdOf(lease) });
  if (lease !== undefined) throw badRequest('lease', 'beside a JSON body it belongs in the body');
  return put(context, call, entryIn(bodyOf('PUT /v1/keys/', body), key));
}

async function postKey(context: RouteContext, { call }: HttpRequest): Promise<HttpReply> {
  const body = bodyOf('POST /v1/keys', await readJsonBody(call, context.limits));
  return put(context, call, entryIn(body, keyField(body)));
}

function entryIn(body: ValueJson, key: Uint8Array): TxnPut {
  return { key, value: valueField(body), lease: leaseOf(body.lease) };
}

async function postTxn(context: RouteContext, { call }: HttpRequest): Promise<HttpReply> {
  const body = bodyOf('POST /v1/txn', await readJsonBody(call, context.limits, txnSlackBytes));
  const request = { ...txnRequestOf(transactionOf(body)), request: requestIn(call) };
  const response = await run(context, call, 'txn', request);
  return json(txnJson(response));
}

async function postCompact(context: RouteContext, { call }: HttpRequest): Promise<HttpReply> {
  const body = bodyOf('POST /v1/compact', await readJsonBody(call, context.limits));
  const request = { revision: wholeOf(body.revision, 'revision'), request: requestIn(call) };
  const response = await run(context, call, 'compact', request);
  return json(compactJson(response));
}

/** Runs a write under the condition that its headers state. Throws CONDITION_FAILED if it does not hold. */
async function writeIf(
  context: RouteContext,
  call: HttpCall,
  condition: Compare,
  operation: NonNullable<TxnOperation['operation']>,
): Promise<ResponseOf<'txn'>> {
  const request = requestIn(call);
  const txn = { compare: [condition], success: [{ operation }], failure: [], request };
  const ran = await run(context, call, 'txn', txn);
  if (ran.succeeded) return ran;
  const text =
    'the revision of the key is not as if-match or if-none-match says; nothing was applied';
  throw new KeychainError('CONDITION_FAILED', text);
}

async function put(context: RouteContext, call: HttpCall, entry: TxnPut): Promise<HttpReply> {
  const { key, value, lease } = entry;
  const condition = conditionOf(call.message.headers, key);
  const response =
    condition === undefined
      ? await run(context, call, 'put', { key, value, lease, request: requestIn(call) })
      : await writeIf(context, call, condition, { $case: 'put', value: entry });
  return json(putJson(response), { etag: etagOf(response.revision) });
}

async function deleteKey(context: RouteContext, { call, rest }: HttpRequest): Promise<HttpReply> {
  const key = percentDecoded(rest, 'key');
  const condition = conditionOf(call.message.headers, key);
  if (condition === undefined) {
    const request = { key, request: requestIn(call) };
    const response = await run(context, call, 'delete', request);
    return json(deleteJson(response));
  }
  const deletion = { $case: 'delete', value: { key } } as const;
  const response = await writeIf(context, call, condition, deletion);
  const existed = response.results[0]?.existed === true;
  return json(deleteJson({ ...response, existed }));
}
