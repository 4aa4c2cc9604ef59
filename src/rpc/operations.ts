import { KeychainError } from '../base/errors.js';
import type { KVServer, Operation, OperationResult } from '../gen/keychaindb/v1/kv.js';
import { fromOperationError } from '../wire/operation-error.js';

/** Answers the unary calls of KV, at a proxy or at a node. */
export interface KvHandler {
  /**
   * Milliseconds that an operation may take. `leftMs`: time until the caller's deadline, negative if the deadline has
   * passed; undefined: the caller set none.
   */
  budgetMs(leftMs: number | undefined): number;
  /** May reject, and throw, with KeychainError. */
  execute(operation: Operation): Promise<OperationResult>;
}

/** The streams of KV. `DirectCalls` serves its unary calls. */
export type KvStreams = Pick<KVServer, 'session' | 'watch'>;

/** The error for a result that isn't the answer to the request. */
export function failureOf(result: OperationResult['result']): KeychainError {
  if (result?.$case === 'error') return fromOperationError(result.value);
  return new KeychainError('INTERNAL', 'the answer is to another operation than was asked');
}

/** Milliseconds until the deadline of a call; undefined: it has none. */
export function leftMsOf(deadline: Date | number): number | undefined {
  const at = typeof deadline === 'number' ? deadline : deadline.getTime();
  return Number.isFinite(at) ? at - Date.now() : undefined;
}
