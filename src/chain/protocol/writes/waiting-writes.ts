import type { EntryId } from '../../../gen/keychaindb/v1/log.js';
import { bytesOfResults } from '../../../model/operations/results.js';
import type { Evaluated, Token } from '../messages.js';
import type { NodeState, WaitingWrite } from '../state.js';

/* The writes that wait for the commit of their entry (R15). */

/** Answers the request when the entry is committed. */
export function waitFor(
  { waiting }: NodeState,
  id: EntryId,
  evaluated: Evaluated | undefined,
  token: Token,
): void {
  const known = waiting.writes.get(id.index);
  if (known !== undefined) {
    known.tokens.push(token);
    return;
  }
  waiting.writes.set(id.index, { id, evaluated, tokens: [token] });
  waiting.resultBytes += bytesOf(evaluated);
}

/** The write waits no longer. */
export function forget({ waiting }: NodeState, { id, evaluated }: WaitingWrite): void {
  waiting.writes.delete(id.index);
  waiting.resultBytes -= bytesOf(evaluated);
}

/** Bytes that a waiting write keeps in memory for its answer. */
export function bytesOf(evaluated: Evaluated | undefined): number {
  return evaluated?.results === undefined ? 0 : bytesOfResults(evaluated.results);
}
