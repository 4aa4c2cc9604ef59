import { isUnanswered, KeychainError } from '../../base/errors.js';
import type { GetRequest, GetResponse, GetRevisionResponse } from '../../gen/keychaindb/v1/kv.js';
import { failureOf } from '../../rpc/operations.js';
import type { EtcdCall } from './call.js';

export interface FoundKey {
  /** Undefined: there is no such key. */
  readonly object: GetResponse | undefined;
  /** The newest revision of the data, also if the object is older; of a local read, that of the state that was read. */
  readonly revision: number;
}

/** How a read is done. */
export interface ReadOptions {
  readonly withinMs?: number;
  /** Any node answers from the state that it has. */
  readonly local?: boolean;
  /** A transaction has found the revision in history: a later compaction does not count while a node has the state. */
  readonly isHeld?: boolean;
}

/** Milliseconds that a stalled chain gets to show that it answers after all. */
export const stalledWaitMs = 100;

/**
 * A serializable read may be old. Ours are still new if the chain answers: the states of two nodes may differ, and a client of etcd
 * never sees an older state after a newer one at the same address.
 * @param strongMs after this time the read takes any state that a node has
 */
export async function serializable<Result>(
  { isStalled }: EtcdCall,
  read: (how: ReadOptions) => Promise<Result>,
  strongMs = 1_000,
): Promise<Result> {
  try {
    return await read({ withinMs: isStalled ? stalledWaitMs : strongMs });
  } catch (thrown) {
    if (!isUnanswered(thrown)) throw thrown;
    return read({ local: true });
  }
}

/** @param revision of the state to read; 0: the newest one */
export async function findKey(
  call: EtcdCall,
  key: Uint8Array,
  revision = 0,
  { withinMs, local = false }: ReadOptions = {},
): Promise<FoundKey> {
  try {
    return present(await call.run('get', getOf(key, revision, local), withinMs));
  } catch (thrown) {
    return absent(thrown);
  }
}

/** The same for a strong read that can end in this turn. Undefined: it can't. */
export function findKeyNow(
  call: EtcdCall,
  key: Uint8Array,
  revision: number,
): FoundKey | undefined {
  const result = call.runNow('get', getOf(key, revision, false));
  if (result === undefined) return undefined;
  return result.$case === 'get' ? present(result.value) : absent(failureOf(result));
}

function getOf(key: Uint8Array, revision: number, local: boolean): GetRequest {
  return {
    key,
    node: '',
    revision: revision > 0 ? revision : undefined,
    local,
    withRevision: !local,
  };
}

function present(object: GetResponse): FoundKey {
  return { object, revision: object.served?.revision ?? 0 };
}

/** Throws every other error as it is: the budget looks for LacksMemory. */
function absent(thrown: unknown): FoundKey {
  const { reason, metadata } = KeychainError.from(thrown);
  if (reason !== 'KEY_NOT_FOUND') throw thrown;
  return { object: undefined, revision: Number(metadata['revision'] ?? 0) };
}

export function newestState(
  call: EtcdCall,
  { local = false, withinMs }: ReadOptions = {},
): Promise<GetRevisionResponse> {
  return call.run('getRevision', { local, readable: undefined }, withinMs);
}

/** The newest revision of the data: every write that was acknowledged before the call is in it. */
export async function newestRevision(call: EtcdCall, how?: ReadOptions): Promise<number> {
  return (await newestState(call, how)).revision;
}

/** Does the chain answer a strong read in time? A refusal of the caller is an answer. */
export function chainAnswers(call: EtcdCall, withinMs: number): Promise<boolean> {
  return newestState(call, { withinMs: call.isStalled ? stalledWaitMs : withinMs }).then(
    () => true,
    (thrown: unknown) => !isUnanswered(thrown),
  );
}

/** For calls that require a leader. It asks only a stalled chain. */
export async function lacksLeader(call: EtcdCall): Promise<boolean> {
  return call.isStalled && !(await chainAnswers(call, stalledWaitMs));
}
