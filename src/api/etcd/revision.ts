import { isUnanswered, KeychainError } from '../../base/errors.js';
import type { ResponseHeader } from '../../gen/etcdserverpb/header.js';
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
  /** Of a local read: an older state is no answer. */
  readonly revisionMin?: number;
  /** A transaction has found the revision in history: a later compaction does not count while a node has the state. */
  readonly isHeld?: boolean;
}

/** Milliseconds that a stalled chain gets to show that it answers after all. */
export const stalledWaitMs = 100;

/** Milliseconds after which a read that may be old does without the chain. */
const chainWaitMs = 1_000;

/**
 * A serializable read takes the committed state of the nearest node. But the states of two nodes may differ, and a client of etcd never
 * sees an older state after a newer one at the same address. So the state must have every revision that this process has named.
 * @param read makes its header with `headerOf`
 * @param revision that the request names
 */
export async function serializable<Result>(
  call: EtcdCall,
  read: (how: ReadOptions) => Promise<Result>,
  revision = 0,
): Promise<Result> {
  const revisionMin = call.highestNamed;
  try {
    if (mayBeLocal(call) && revision <= revisionMin)
      return await read({ local: true, revisionMin, withinMs: chainWaitMs });
  } catch (thrown) {
    // The node may lack a revision, or the newest change of rights.
    if (!(thrown instanceof KeychainError)) throw thrown;
  }
  return strongOrOld(call, read);
}

/** A process does not know what it has named before a restart. And the node beside a stalled chain may be far behind. */
export function mayBeLocal({ highestNamed, isStalled }: EtcdCall): boolean {
  return highestNamed > 0 && !isStalled;
}

/** The header of an answer from the state at this revision. Throws if the state is too old for the read. */
export function headerOf(call: EtcdCall, revision: number, how: ReadOptions): ResponseHeader {
  if (revision >= (how.revisionMin ?? 0)) return call.header(revision);
  throw new KeychainError('NOT_SERVING', `the node has only the revisions up to ${revision}`);
}

/** A strong read if the chain answers within `strongMs`. Otherwise the read takes any state that a node has. */
export async function strongOrOld<Result>(
  { isStalled }: EtcdCall,
  read: (how: ReadOptions) => Promise<Result>,
  strongMs = chainWaitMs,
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

/** The same for a read that can end in this turn. Undefined: it can't. */
export function findKeyNow(
  call: EtcdCall,
  key: Uint8Array,
  revision: number,
  local = false,
): FoundKey | undefined {
  const result = call.runNow('get', getOf(key, revision, local));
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
