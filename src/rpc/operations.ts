import { BinaryReader, WireType } from '@bufbuild/protobuf/wire';
import { KeychainError } from '../base/errors.js';
import { KVService, type Operation, type OperationResult } from '../gen/keychaindb/v1/kv.js';
import {
  type OperationLimits,
  validateKeySize,
  validateValueSize,
  valueBytesFlag,
} from '../model/operations/limits.js';
import {
  askedOf,
  isRead,
  showsValues,
  type UnaryCall,
  unaryCalls,
  valueBytesOf,
} from '../model/operations/lookup.js';
import type { Answer, Asked } from '../model/operations/operation.js';
import { type Call, callerWaits } from './call.js';
import { type Definition, type Method, unary } from './method.js';
import {
  LacksMemory,
  type ResponseKind,
  type ResponseShare,
  smallBytes,
  type Waiter,
} from './response-budget.js';
import { fromOperationError } from './streams/operation-error.js';

/** Where an operation came in: the call of a client, or only an interface if the process itself asks. */
export type Edge = Call | 'grpc' | 'http' | 'session';

/**
 * The answer of the node in this process to a read by a call. Without a result, the read takes the whole path.
 * `dirty`: it may instead share the wait of another read for the newest revision.
 */
export type NearResult = OperationResult | 'dirty' | undefined;

/** Runs our operations: a proxy, or a node. */
export interface Executor {
  /** May reject, and throw, with KeychainError. */
  execute(operation: Operation, edge?: Edge): Promise<OperationResult>;
  /** The result of a read that can end in this turn. Undefined: nothing has happened, and `execute` must run it. */
  executeNow?(operation: Operation, edge?: Edge): OperationResult | undefined;
}

/** The unary methods of KV: each is one operation. */
export function operationMethods(executor: Executor, limits: OperationLimits): readonly Method[] {
  return unaryCalls.map((each) => {
    const { verb } = each;
    return unary(
      KVService[verb] as Definition<Asked['value'], Answer['value']>,
      (call, asked) =>
        execute(executor, call, askedOf(verb, asked)).then(({ result }) => {
          if (result?.$case !== verb) throw failureOf(result);
          return result.value;
        }),
      {
        bytesMax: operationBytesMax(each, limits),
        refusal: (bytes, part) => validateMessageSize(each, bytes, part, limits),
      },
    );
  });
}

/** Runs an operation with the deadline, the trace and the token of a call. Large values wait for the budget of its connection. */
export function execute(
  executor: Executor,
  call: Call,
  operation: Asked,
): Promise<OperationResult> {
  const { trace, token, timeoutMs } = call;
  const edge: Edge = call;
  const asked = { id: 0, timeoutMs, trace, operation, token };
  if (!showsValues(operation)) return executor.execute(asked, edge);
  return executeWithin(call.connection.account.responses, call, executor, asked, edge);
}

const readResult: ResponseKind<OperationResult, OperationResult> = {
  encode: (result) => {
    if (result.withheldBytes !== undefined) throw new LacksMemory(result.withheldBytes);
    return result;
  },
  bytesOf: valueBytesOf,
  smallBytes,
  isPredictable: true,
  isWrite: false,
};
const writeResult = { ...readResult, isWrite: true };

/** Runs an operation that may return large values. Its result counts in the budget until the caller is gone. */
export function executeWithin(
  budget: ResponseShare,
  caller: Waiter & Pick<Call, 'isGone'>,
  executor: Executor,
  asked: Operation,
  edge?: Edge,
): Promise<OperationResult> {
  const { id, trace, operation, token } = asked;
  const kind = isRead(operation) ? readResult : writeResult;
  return budget.load(caller, callerWaits(asked), kind, (reservation) => {
    if (caller.isGone) return Promise.resolve({ id, result: undefined });
    const timeoutMs = Math.max(1, Math.ceil(reservation.leftMs ?? 0));
    const valueBytesMax = kind.isWrite ? undefined : reservation.valueBytesMax;
    return executor.execute({ id, timeoutMs, trace, operation, valueBytesMax, token }, edge);
  });
}

/** The error for a result that isn't the answer to the request. */
export function failureOf(result: OperationResult['result']): KeychainError {
  if (result?.$case === 'error') return fromOperationError(result.value);
  return new KeychainError('INTERNAL', 'the answer is to another operation than was asked');
}

/** Bytes of a message besides its key and value. */
const otherBytesMax = 1 << 10;

/** Bytes of the largest message that can hold a valid operation. */
function operationBytesMax(call: UnaryCall, limits: OperationLimits): number {
  const { hasValue, listBytesMax = otherBytesMax } = call;
  return limits.keyBytesMax + (hasValue ? limits.valueBytesMax : 0) + listBytesMax;
}

/**
 * The error for a message above `operationBytesMax`, before the whole message has arrived: its first bytes name the sizes
 * of its key and value.
 */
function validateMessageSize(
  call: UnaryCall,
  bytes: number,
  part: Uint8Array,
  limits: OperationLimits,
): KeychainError {
  const limit = operationBytesMax(call, limits);
  const excess = `the message has ${bytes} bytes and the limit is ${limit}`;
  const metadata = { limit: String(limit), actual: String(bytes) };
  if (call.listBytesMax !== undefined) {
    const message = `${excess}: send fewer operations at once, or smaller values`;
    return new KeychainError('REQUEST_TOO_LARGE', message, { ...metadata, flag: valueBytesFlag });
  }
  const { 1: key, 2: value } = sizesIn(part);
  return (
    validateKeySize(key ?? (call.hasValue ? 0 : bytes), limits) ??
    (call.hasValue ? validateValueSize(value ?? bytes, limits) : undefined) ??
    new KeychainError('BAD_REQUEST', `${excess}: it has fields that no ${call.verb} has`, metadata)
  );
}

/** Sizes of the fields of an incomplete message, by their numbers. */
function sizesIn(part: Uint8Array): Readonly<Record<number, number>> {
  const sizes: Record<number, number> = {};
  const reader = new BinaryReader(part);
  try {
    while (reader.pos < reader.len) {
      const [field, wireType] = reader.tag();
      if (wireType === WireType.LengthDelimited) {
        const bytes = reader.uint32();
        sizes[field] = bytes;
        reader.pos += bytes;
      } else reader.skip(wireType);
    }
  } catch {
    // The part ends in the middle of a field.
  }
  return sizes;
}
