import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import type { Clock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import type { Random } from '../../base/random.js';
import { leaseIdOf } from '../../data/lease.js';
import { askedOf, isRead, responseTo, showsValues } from '../../data/lookup.js';
import type { RequestOf, ResponseOf, Verb } from '../../data/operation.js';
import { txnRequestOf } from '../../data/transaction.js';
import type {
  Compare,
  GetResponse,
  Operation,
  OperationResult,
  TxnOperation,
  TxnPut,
} from '../../gen/keychaindb/v1/kv.js';
import type { RequestId } from '../../gen/keychaindb/v1/log.js';
import { readJsonBody, readValueBody, txnSlackBytes } from '../../net/http/body.js';
import { callerWaits } from '../../proxy/caller-waits.js';
import type { ProxyHandle } from '../../proxy/runtime.js';
import { type AnswerMemory, AnswerRoom, heldBytes } from '../../rpc/response-budget.js';
import { fromOperationError } from '../../wire/operation-error.js';
import { traceIdOf } from '../../wire/trace-context.js';
import {
  badRequest,
  keyField,
  keyIn,
  leaseOf,
  percentDecoded,
  requestIdOf,
  timeoutMsOf,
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
import {
  type HttpReply,
  type HttpRequest,
  headerOf,
  json,
  type Route,
  type RouteContext,
  tokenOf,
  traceOf,
} from './route.js';

/** Reads and writes of keys. */
export const keyRoutes: readonly Route[] = [
  { method: 'GET', path: '/v1/keys/', run: getKey },
  { method: 'PUT', path: '/v1/keys/', run: putKey },
  { method: 'DELETE', path: '/v1/keys/', run: deleteKey },
  { method: 'GET', path: '/v1/keys', run: getRange },
  { method: 'POST', path: '/v1/keys', run: postKey },
  { method: 'GET', path: '/v1/history/', run: getHistory },
  { method: 'POST', path: '/v1/txn', run: postTxn },
  { method: 'POST', path: '/v1/compact', run: postCompact },
];

/** Key under which a connection keeps the count of its large answers. */
const room = Symbol('room');

interface Connection extends Socket {
  [room]?: AnswerRoom;
}

function roomOf(connection: Connection, answers: AnswerMemory): AnswerRoom {
  let own = connection[room];
  if (own === undefined) {
    own = new AnswerRoom(answers, () => connection.destroy());
    connection[room] = own;
    connection.once('close', () => own?.close());
  }
  return own;
}

async function getKey(
  context: RouteContext,
  { message, rest, query }: HttpRequest,
): Promise<HttpReply> {
  const key = percentDecoded(rest, 'key');
  const asked = query === '' ? undefined : queryOf('GET /v1/keys/', query);
  const revision = wholeOf(asked?.revision, 'revision') || undefined;
  const local = asked?.local || undefined;
  const request = { key, node: asked?.node ?? '', revision, local };
  const { response, headers, sent } = await run(context, message, 'get', request);
  const etag = etagOf(response.revision);
  if (message.headers.accept?.includes('application/octet-stream') !== true) {
    return json(getJson(response), { etag, ...headers }, sent);
  }
  return {
    sent,
    status: 200,
    contentType: 'application/octet-stream',
    body: response.value,
    headers: { ...headers, ...rawHeaders(response), etag },
  };
}

/** Keys and pages stand in the query as they stand in JSON: a key percent-encoded, a page as base64. */
async function getRange(
  context: RouteContext,
  { message, query }: HttpRequest,
): Promise<HttpReply> {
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
  const { response, headers, sent } = await run(context, message, 'range', request);
  return json(rangeJson(response), headers, sent);
}

async function getHistory(
  context: RouteContext,
  { message, rest, query }: HttpRequest,
): Promise<HttpReply> {
  const asked = queryOf('GET /v1/history/', query);
  const request = {
    key: percentDecoded(rest, 'key'),
    limit: asked.limit ?? 0,
    before: wholeOf(asked.before, 'before'),
    node: asked.node ?? '',
    local: asked.local === true,
  };
  const { response, headers, sent } = await run(context, message, 'history', request);
  return json(historyJson(response), headers, sent);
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
  const { message } = request;
  const key = percentDecoded(request.rest, 'key');
  const isRaw = message.headers['content-type']?.startsWith('application/octet-stream') === true;
  const body = await (isRaw ? readValueBody : readJsonBody)(message, context);
  const { query } = request;
  const lease = query === '' ? undefined : queryOf('PUT /v1/keys/', query).lease;
  if (isRaw) return put(context, message, { key, value: body, lease: leaseIdOf(lease) });
  if (lease !== undefined) throw badRequest('lease', 'beside a JSON body it belongs in the body');
  return put(context, message, entryIn(bodyOf('PUT /v1/keys/', body), key));
}

async function postKey(context: RouteContext, { message }: HttpRequest): Promise<HttpReply> {
  const body = bodyOf('POST /v1/keys', await readJsonBody(message, context));
  return put(context, message, entryIn(body, keyField(body)));
}

function entryIn(body: ValueJson, key: Uint8Array): TxnPut {
  return { key, value: valueField(body), lease: leaseOf(body.lease) };
}

async function postTxn(context: RouteContext, { message }: HttpRequest): Promise<HttpReply> {
  const body = bodyOf('POST /v1/txn', await readJsonBody(message, context, txnSlackBytes));
  const request = { ...txnRequestOf(transactionOf(body)), request: requestIn(message) };
  const { response, headers, sent } = await run(context, message, 'txn', request);
  return json(txnJson(response), headers, sent);
}

async function postCompact(context: RouteContext, { message }: HttpRequest): Promise<HttpReply> {
  const body = bodyOf('POST /v1/compact', await readJsonBody(message, context));
  const request = { revision: wholeOf(body.revision, 'revision'), request: requestIn(message) };
  const { response, headers } = await run(context, message, 'compact', request);
  return json(compactJson(response), headers);
}

/** Runs a write under the condition that its headers state. Throws CONDITION_FAILED if it does not hold. */
async function writeIf(
  context: RouteContext,
  message: IncomingMessage,
  condition: Compare,
  operation: NonNullable<TxnOperation['operation']>,
): Promise<Ran<'txn'>> {
  const request = requestIn(message);
  const txn = { compare: [condition], success: [{ operation }], failure: [], request };
  const ran = await run(context, message, 'txn', txn);
  if (ran.response.succeeded) return ran;
  const text =
    'the revision of the key is not as if-match or if-none-match says; nothing was applied';
  throw new KeychainError('CONDITION_FAILED', text);
}

async function put(
  context: RouteContext,
  message: IncomingMessage,
  entry: TxnPut,
): Promise<HttpReply> {
  const { key, value, lease } = entry;
  const condition = conditionOf(message.headers, key);
  const { response, headers } =
    condition === undefined
      ? await run(context, message, 'put', { key, value, lease, request: requestIn(message) })
      : await writeIf(context, message, condition, { $case: 'put', value: entry });
  return json(putJson(response), { etag: etagOf(response.revision), ...headers });
}

async function deleteKey(
  context: RouteContext,
  { message, rest }: HttpRequest,
): Promise<HttpReply> {
  const key = percentDecoded(rest, 'key');
  const condition = conditionOf(message.headers, key);
  if (condition === undefined) {
    const request = { key, request: requestIn(message) };
    const { response, headers } = await run(context, message, 'delete', request);
    return json(deleteJson(response), headers);
  }
  const deletion = { $case: 'delete', value: { key } } as const;
  const { response, headers } = await writeIf(context, message, condition, deletion);
  const existed = response.results[0]?.existed === true;
  return json(deleteJson({ ...response, existed }), headers);
}

export function requestIn(message: IncomingMessage): RequestId | undefined {
  return requestIdOf(headerOf(message, 'x-keychaindb-request-id'));
}

interface Ran<V extends Verb> {
  readonly response: ResponseOf<V>;
  readonly headers: Executed['headers'];
  /** Gives the room of a large answer free. */
  readonly sent: HttpReply['sent'];
}

/** Runs an operation. Throws the error in its answer. */
export async function run<V extends Verb>(
  { proxy, random, clock, answers }: RouteContext,
  message: IncomingMessage,
  verb: V,
  request: RequestOf<V>,
): Promise<Ran<V>> {
  const asked = askedOf(verb, request);
  const own = showsValues(asked) ? roomOf(message.socket, answers) : undefined;
  const large = own && { own, clock };
  const { result, headers } = await execute(proxy, random, message, asked, large);
  const response = responseTo(verb, result);
  if (response === undefined) throw errorOf(result);
  const isHeld = own !== undefined && heldBytes({ id: 0, result }) > 0;
  return { response, headers, sent: isHeld ? () => own.give({ id: 0, result }) : undefined };
}

interface Executed {
  readonly result?: OperationResult['result'];
  /** The id of a trace that the caller asked for. */
  readonly headers?: Readonly<Record<string, string>> | undefined;
}

function execute(
  proxy: ProxyHandle,
  random: Random,
  message: IncomingMessage,
  operation: NonNullable<Operation['operation']>,
  /** For an answer that may have large values. */
  large?: { readonly own: AnswerRoom; readonly clock: Clock },
): Promise<Executed> {
  const run = (trace: Uint8Array): Promise<OperationResult> => {
    if (large === undefined)
      return proxy.execute({ id: 0, timeoutMs, trace, operation, token }, 'http');
    const until = large.clock.monotonic() + callerWaits({ timeoutMs });
    const leftMs = (): number => {
      return Math.max(1, Math.ceil(until - large.clock.monotonic()));
    };
    const ask = (valueBytesMax: number | undefined): Promise<OperationResult> =>
      proxy.execute({ id: 0, timeoutMs: leftMs(), trace, operation, valueBytesMax, token }, 'http');
    return large.own.read({ id: 0, isWrite: !isRead(operation), ask, leftMs });
  };
  const token = tokenOf(message);
  const timeoutMs = timeoutMsOf(headerOf(message, 'x-keychaindb-timeout'));
  const { trace, headers } = traceOf(message, random);
  if (headers === undefined) return run(trace);
  return run(trace).then(({ result }) => {
    if (result?.$case === 'error') {
      const { reason, message: text, metadata } = fromOperationError(result.value);
      throw new KeychainError(reason, text, { ...metadata, trace_id: traceIdOf(trace) });
    }
    return { result, headers };
  });
}

function errorOf(result: OperationResult['result']): KeychainError {
  if (result?.$case === 'error') return fromOperationError(result.value);
  return new KeychainError('INTERNAL', 'the node answered another operation than was asked');
}
