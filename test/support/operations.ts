import { noBytes } from '../../src/base/bytes.js';
import type { Operation, OperationResult } from '../../src/gen/keychaindb/v1/kv.js';
import { keysOf, revisionIn } from '../../src/model/operations/lookup.js';

const bytes = (text: string): Uint8Array => new Uint8Array(Buffer.from(text));

export function getOf(key: string, node = '', timeoutMs = 0): Operation {
  return {
    id: 11,
    timeoutMs,
    trace: noBytes,
    operation: { $case: 'get', value: { key: bytes(key), node } },
  };
}

export function putOf(key: string, value: string, timeoutMs = 0): Operation {
  return {
    id: 12,
    timeoutMs,
    trace: noBytes,
    operation: {
      $case: 'put',
      value: { key: bytes(key), value: bytes(value), request: undefined },
    },
  };
}

export function gotResult(id: number, value: string): OperationResult {
  return {
    id,
    result: {
      $case: 'get',
      value: { value: bytes(value), revision: 5, createRevision: 3, version: 2, served: undefined },
    },
  };
}

export function putResult(id: number, revision = 7): OperationResult {
  return { id, result: { $case: 'put', value: { revision, served: undefined } } };
}

export function refusedResult(id: number, reason: string): OperationResult {
  return {
    id,
    result: { $case: 'error', value: { reason, message: 'said the node', metadata: {} } },
  };
}

/** A result in short: its revision, or its reason. */
export function wordOf({ result }: OperationResult): string {
  if (result?.$case === 'error') return result.value.reason;
  return result === undefined ? 'nothing' : `${result.$case} ${revisionIn(result.value)}`;
}

/** The first key of an operation; no bytes if there is none. */
export function keyOf(operation: Operation | undefined): Buffer {
  const asked = operation?.operation;
  const [first] = asked === undefined ? [] : keysOf(asked);
  return Buffer.from(first?.key ?? []);
}
