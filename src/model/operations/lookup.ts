import { toMapKey } from '../../base/bytes.js';
import { badRequest, KeychainError } from '../../base/errors.js';
import { measure } from '../../base/message-check.js';
import { KVService, Operation, type OperationResult } from '../../gen/keychaindb/v1/kv.js';
import type { RequestId } from '../../gen/keychaindb/v1/log.js';
import type { Needs } from '../auth/need.js';
import { changeAuth } from './change-auth.js';
import { changeQuota } from './change-quota.js';
import { compact } from './compact.js';
import { get, getRevision } from './get.js';
import { getAuth } from './get-auth.js';
import { history } from './history.js';
import type { Named } from './key-value.js';
import {
  getLease,
  grantLease,
  keepLeaseAlive,
  listLeases,
  revokeLease,
} from './lease-operations.js';
import {
  type OperationLimits,
  validateKey,
  validateRequestId,
  validateValueSize,
} from './limits.js';
import { listQuotas } from './list-quotas.js';
import { getSalt, login } from './login.js';
import { logout } from './logout.js';
import type {
  Answer,
  AnyOperation,
  Asked,
  AskedRead,
  AskedWrite,
  ReadOperation,
  RequestOf,
  ResponseOf,
  Verb,
  WriteOperation,
} from './operation.js';
import { deletion, put } from './put.js';
import { range } from './range.js';
import { fingerprintOfWrites } from './records.js';
import { changeStandby, replay } from './standby.js';
import { readTxn, txn } from './txn.js';
import { usage } from './usage.js';

/** Every operation. */
const operations: {
  readonly [V in Verb]: V extends AskedRead['$case'] ? ReadOperation<V> : WriteOperation<V>;
} = {
  get,
  range,
  history,
  put,
  delete: deletion,
  txn,
  readTxn,
  getRevision,
  compact,
  grantLease,
  revokeLease,
  keepLeaseAlive,
  getLease,
  listLeases,
  changeAuth,
  getAuth,
  getSalt,
  login,
  logout,
  usage,
  changeQuota,
  listQuotas,
  replay,
  changeStandby,
};

const all: readonly AnyOperation[] = Object.values(operations);

const verbs = (isRead: boolean): readonly Verb[] =>
  all.filter((operation) => operation.isRead === isRead).map(({ verb }) => verb);
export const readVerbs = verbs(true);
export const writeVerbs = verbs(false);

export type UnaryCall = AnyOperation<Verb & keyof KVService>;

/** The operations that clients can call by their own name; only streams of operations carry the others. */
export const unaryCalls = all.filter(({ verb }) => verb in KVService) as readonly UnaryCall[];

export function operationOf(asked: AskedRead): ReadOperation;
export function operationOf(asked: AskedWrite): WriteOperation;
export function operationOf(asked: Asked): AnyOperation;
export function operationOf(asked: Asked): AnyOperation {
  return operations[asked.$case];
}

/** A request for the operation with this name. */
export function askedOf<V extends Verb>(verb: V, value: RequestOf<V>): Asked {
  // The compiler can't tell that name and request belong together.
  return { $case: verb, value } as Asked;
}

/** The operation with this name. */
export function operationNamed(verb: Verb): ReadOperation | WriteOperation {
  return operations[verb];
}

export function isRead(asked: Asked | undefined): asked is AskedRead {
  return asked !== undefined && operations[asked.$case].isRead;
}

/** The name under which an operation is counted. An operation that this program does not know counts as a get. */
export function verbOf({ operation }: Operation): Verb {
  return operation?.$case ?? 'get';
}

/** The keys of a request, each once. */
export function keysOf(asked: Asked): readonly Named[] {
  return [...new Map(contentsOf(asked).map((named) => [toMapKey(named.key), named])).values()];
}

/** The rights that a user needs to send the request. */
export function needsOf(asked: Asked): Needs {
  return operationOf(asked).needs(asked.value);
}

/** All keys and values that a request carries. */
export function contentsOf(asked: Asked): readonly Named[] {
  return operationOf(asked).contents?.(asked.value) ?? [];
}

/** Tells a write from others that carry the same request id (R12). */
export function fingerprintOf(asked: AskedWrite): number {
  return operationOf(asked).fingerprint?.(asked.value) ?? fingerprintOfWrites(contentsOf(asked));
}

/** The member that a read asks; '': any. */
export function memberOf(asked: Asked | undefined): string {
  return (asked?.value as { readonly node?: string } | undefined)?.node ?? '';
}

/** Does the request read many keys or versions? */
export function isLongRead(asked: Asked): boolean {
  return isRead(asked) && operationOf(asked).isLong === true;
}

/** Does the request read one key, or only the newest revision? */
export function isKeyRead(asked: Asked | undefined): asked is AskedRead {
  return isRead(asked) && operationOf(asked).isOfOneKey === true;
}

/** May the request take many times as long as a get or a small put? */
export function isCostly(asked: Asked): boolean {
  return isLongRead(asked) || operationOf(asked).isCostly?.(asked.value) === true;
}

/** Any node may answer such a read, from the state that it has. */
export function isLocalRead(asked: Asked | undefined): boolean {
  return isRead(asked) && (asked.value as { readonly local?: boolean }).local === true;
}

/** Can only the head answer? */
export function isForHead(asked: Asked): boolean {
  return !isRead(asked) || operationOf(asked).isForHead === true;
}

/** The id of a write; undefined for a read, and for a write that has none yet. */
export function requestIdOf(asked: Asked): RequestId | undefined {
  return isRead(asked) ? undefined : asked.value.request;
}

/** The same write under this id. */
export function withRequestId<Write extends AskedWrite>(
  asked: Write,
  request: RequestId | undefined,
): Write {
  return { ...asked, value: { ...asked.value, request } };
}

/** The response in a result; undefined if the result is none of this operation. */
export function responseTo<V extends Verb>(
  verb: V,
  result: OperationResult['result'],
): ResponseOf<V> | undefined {
  return result?.$case === verb ? (result.value as ResponseOf<V>) : undefined;
}

/** The revision that an answer names; 0: it names none. */
export function revisionIn(response: Answer['value'] | undefined): number {
  return response !== undefined && 'revision' in response ? response.revision : 0;
}

/** May the answer have large values? */
export function showsValues(asked: Asked | undefined): boolean {
  return asked !== undefined && (isRead(asked) || operationOf(asked).hasResults === true);
}

/** Bytes of the values in a result. */
export function valueBytesOf({ result }: Pick<OperationResult, 'result'>): number {
  if (result === undefined || result.$case === 'error') return 0;
  const operation: AnyOperation = operations[result.$case];
  return operation.valueBytes?.(result.value) ?? 0;
}

/** The error in a request, or undefined. The operations of all APIs pass here. */
export function validateOperation(
  operation: Operation,
  limits: OperationLimits,
): KeychainError | undefined {
  const asked = operation.operation;
  if (asked === undefined) return notOffered();
  for (const { key, value } of contentsOf(asked)) {
    const error =
      validateKey(key, limits) ??
      (value === undefined ? undefined : validateValueSize(value.byteLength, limits));
    if (error !== undefined) return error;
  }
  return (
    validateRequestId(requestIdOf(asked)) ??
    operationOf(asked).check?.(asked.value, limits) ??
    validateMessage(operation, limits)
  );
}

/** Bytes of an operation besides one key and one value: the lists of a transaction, names, a token. */
const otherBytesMax = 1 << 20;

/** Checks the range of each field, and bounds those without a limit of their own, so that a batch with this operation fits into a message. */
function validateMessage(operation: Operation, limits: OperationLimits): KeychainError | undefined {
  const bytes = measure(Operation, operation);
  if (typeof bytes !== 'number') return bytes;
  const limit = limits.keyBytesMax + limits.valueBytesMax + otherBytesMax;
  if (bytes <= limit) return undefined;
  const message = `the request has about ${bytes} bytes and the limit is ${limit}: send less at once`;
  return new KeychainError('REQUEST_TOO_LARGE', message, {
    limit: String(limit),
    actual: String(bytes),
  });
}

function notOffered(): KeychainError {
  const offered = new Intl.ListFormat('en-GB').format(unaryCalls.map(({ verb }) => verb));
  return badRequest('operation', `the operation is none of ${offered}`);
}
