import type { IncomingHttpHeaders } from 'node:http';
import type { Static, TObject } from 'typebox';
import { KeychainError } from '../../base/errors.js';
import { uint32Max } from '../../base/limits.js';
import {
  type Compare,
  type GetResponse,
  Relation,
  type TxnOperation,
} from '../../gen/keychaindb/v1/kv.js';
import type { ResponseOf } from '../../model/operations/operation.js';
import { txnRequestOf } from '../../model/operations/transaction.js';
import { readJsonBody, readValueBody, txnSlackBytes } from '../../net/http/body.js';
import { type HttpReply, json } from '../../net/http/route.js';
import {
  badRequest,
  keyField,
  keyIn,
  keysIn,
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
import * as schema from '../json/schemas.js';
import { transactionOf, txnJson } from '../json/txn-json.js';
import { type ApiRequest, type ApiRoute, route } from './route.js';

const { answer, closed, flag, long, partial, text, whole } = schema;
const where = { node: text, local: flag };
const octets = 'application/octet-stream';

/** Reads and writes of keys. */
export const keyRoutes: readonly ApiRoute[] = [
  route('GET', '/v1/keys/{key}', {
    says: 'Read a key',
    query: partial({ revision: long, ...where }),
    answer: schema.Stored,
    isRaw: true,
    async run(request) {
      const { call, query } = request;
      const result = await request.execute('get', {
        key: percentDecoded(request.parameter, 'key'),
        node: query.node ?? '',
        revision: wholeOf(query.revision, 'revision') || undefined,
        local: query.local || undefined,
      });
      const response = request.responseIn('get', result);
      if (call.message.headers.accept?.toLowerCase().includes(octets)) return rawReply(response);
      return json(getJson(response), etagOf(response));
    },
  }),
  route('PUT', '/v1/keys/{key}', {
    says: 'Store a value',
    query: partial({ lease: long }),
    body: schema.Value,
    answer: schema.Written,
    isRaw: true,
    run: (request) => put(request, percentDecoded(request.parameter, 'key'), request.query.lease),
  }),
  route('DELETE', '/v1/keys/{key}', {
    says: 'Delete a key',
    answer: schema.Deleted,
    async run(request) {
      const key = percentDecoded(request.parameter, 'key');
      const condition = conditionOf(request.call.message.headers, key);
      if (condition === undefined) {
        return json(deleteJson(await request.run('delete', { key, request: request.requestId })));
      }
      const response = await writeIf(request, condition, { $case: 'delete', value: { key } });
      return json(deleteJson({ ...response, existed: response.results[0]?.existed === true }));
    },
  }),
  route('GET', '/v1/keys', {
    says: 'List keys in order',
    query: partial({
      prefix: text,
      from: text,
      to: text,
      limit: whole,
      order: schema.oneOf('asc', 'desc'),
      keysOnly: flag,
      sizes: flag,
      withTime: flag,
      findTime: long,
      count: flag,
      revision: long,
      page: schema.bytes,
      ...where,
    }),
    answer: schema.Range,
    async run(request) {
      const { query, encodedQuery } = request;
      const page = fromBase64(query.page ?? '');
      if (page === undefined) throw badRequest('page', 'it is not base64');
      const response = await request.run('range', {
        ...keysIn(encodedQuery),
        page,
        limit: query.limit ?? 0,
        revision: wholeOf(query.revision, 'revision'),
        descending: query.order === 'desc',
        keysOnly: query.keysOnly === true,
        sizes: query.sizes || undefined,
        withTime: query.withTime || undefined,
        findTime: query.findTime === undefined ? undefined : wholeOf(query.findTime, 'findTime'),
        count: query.count === true,
        node: query.node ?? '',
        local: query.local === true,
      });
      return json(rangeJson(response));
    },
  }),
  route('POST', '/v1/keys', {
    says: 'Store a value',
    body: schema.Put,
    answer: schema.Written,
    run: (request) => put(request),
  }),
  route('GET', '/v1/history/{key}', {
    says: 'List the versions of a key, newest first. Browsers change the paths `.` and `..`: leave the path empty, and send `key`',
    query: partial({
      key: text,
      limit: whole,
      before: long,
      withTime: flag,
      withAuthor: flag,
      ...where,
    }),
    answer: schema.History,
    async run(request) {
      const { limit = 0, before, node = '', local = false, withTime, withAuthor } = request.query;
      if ('key' in request.query && request.parameter !== '')
        throw badRequest('key', 'it stands in the path and in the query: send it once');
      const key =
        request.parameter === ''
          ? keyIn(request.encodedQuery, 'key')
          : percentDecoded(request.parameter, 'key');
      const asked = {
        key,
        limit: Math.min(limit, uint32Max),
        before: wholeOf(before, 'before'),
        node,
        local,
        withTime,
        withAuthor,
      };
      return json(historyJson(await request.run('history', asked)));
    },
  }),
  route('POST', '/v1/txn', {
    says: 'Compare keys, then read and write keys, all at once',
    body: schema.Txn,
    answer: schema.TxnAnswer,
    async run(request) {
      const txn = txnRequestOf(transactionOf(await request.body(txnSlackBytes)));
      return json(txnJson(await request.run('txn', { ...txn, request: request.requestId })));
    },
  }),
  route('POST', '/v1/compact', {
    says: 'Forget the states before a revision',
    body: closed({ revision: schema.number }),
    answer: answer({ revision: long, changed: flag, served: schema.served }),
    async run(request) {
      const { revision } = await request.body();
      const asked = { revision: wholeOf(revision, 'revision'), request: request.requestId };
      return json(compactJson(await request.run('compact', asked)));
    },
  }),
];

/** The revision of a value, as HTTP names it. */
function etagOf({ revision }: { readonly revision: number }): { readonly etag: string } {
  return { etag: `"${revision}"` };
}

function rawReply(response: GetResponse): HttpReply {
  const { served } = response;
  const headers = {
    'x-keychaindb-revision': String(response.revision),
    'x-keychaindb-create-revision': String(response.createRevision),
    'x-keychaindb-version': String(response.version),
    'x-keychaindb-node': served?.node ?? '',
    'x-keychaindb-epoch': String(served?.epoch ?? 0),
    'x-keychaindb-watermark': String(served?.watermark ?? 0),
    'x-keychaindb-asked-tail': String(served?.askedTail ?? false),
    'x-keychaindb-chain-id': String(served?.chainId ?? 0),
    ...etagOf(response),
  };
  return { status: 200, contentType: octets, body: response.value, headers };
}

/** PUT has the key in its path, and may have the bare value as its body. POST has everything in its JSON. */
async function put(
  request: ApiRequest<TObject, typeof schema.Value | typeof schema.Put>,
  keyInPath?: Uint8Array,
  leaseInQuery?: string,
): Promise<HttpReply> {
  const { call, context } = request;
  const { headers } = call.message;
  const isRaw =
    keyInPath !== undefined && headers['content-type']?.toLowerCase().startsWith(octets);
  const bytes = await (isRaw ? readValueBody : readJsonBody)(call, context.limits);
  const body: Static<typeof schema.Put> = isRaw ? {} : request.bodyIn(bytes);
  if (!isRaw && leaseInQuery !== undefined && leaseInQuery !== body.lease?.toString()) {
    throw badRequest('lease', 'beside a JSON body it belongs in the body');
  }
  const key = keyInPath ?? keyField(body);
  const value = isRaw ? bytes : valueField(body);
  const lease = leaseOf(leaseInQuery ?? body.lease);
  const condition = conditionOf(headers, key);
  const entry = { key, value, lease, request: request.requestId };
  const response =
    condition === undefined
      ? request.responseIn('put', await request.execute('put', entry))
      : await writeIf(request, condition, { $case: 'put', value: { key, value, lease } });
  return json(putJson(response), etagOf(response));
}

/** Runs a write under the condition that its headers state. Throws CONDITION_FAILED if it does not hold. */
async function writeIf(
  request: ApiRequest,
  condition: Compare,
  operation: TxnOperation['operation'],
): Promise<ResponseOf<'txn'>> {
  const txn = { compare: [condition], success: [{ operation }], failure: [] };
  const response = await request.run('txn', { ...txn, request: request.requestId });
  if (response.succeeded) return response;
  const message =
    'the revision of the key is not as if-match or if-none-match says; nothing was applied';
  throw new KeychainError('CONDITION_FAILED', message);
}

/** The condition that the headers of a write state: `If-Match: "<revision>"` or `If-None-Match: *`. Throws BAD_REQUEST. */
function conditionOf(headers: IncomingHttpHeaders, key: Uint8Array): Compare | undefined {
  const { 'if-match': match, 'if-none-match': noneMatch } = headers;
  if (match === undefined && noneMatch === undefined) return undefined;
  if (match !== undefined && noneMatch !== undefined) {
    throw badRequest('if-match', 'it stands beside if-none-match: send one of them');
  }
  const revision = revisionIn(
    match ?? noneMatch ?? '',
    match === undefined ? 'if-none-match' : 'if-match',
  );
  const isExisting = match === undefined ? Relation.EQUAL : Relation.GREATER;
  const isThis = match === undefined ? Relation.NOT_EQUAL : Relation.EQUAL;
  const relation = revision === 0 ? isExisting : isThis;
  return { key, keys: undefined, relation, target: { $case: 'revision', value: revision } };
}

/** 0: `*`, any value. */
function revisionIn(header: string, name: string): number {
  if (header.trim() === '*') return 0;
  const revision = Number(/^"([1-9]\d{0,15})"$/.exec(header.trim())?.[1]);
  if (Number.isSafeInteger(revision)) return revision;
  throw badRequest(name, 'it is neither * nor one ETag, which is a revision in quotes');
}
