import type { TokenUse } from '../../../gen/keychaindb/v1/chain.js';
import { isHead, servingOf } from '../../../model/view.js';
import type { Ledger } from '../../ledger/ledger.js';
import { tokensInEntryMax, tokensMax } from '../limits.js';
import { type Turn, viewAsHead } from '../turn.js';
import { appendOwn } from '../writes/own-entry.js';

/*
 * A token that is in use stays valid (R29). A node reports such tokens to the head, and the head prolongs them by an entry. Nothing
 * here waits or remembers: the node repeats a report until its own log has the result (`model/auth/tickets.ts`).
 */

export function reportTokens(turn: Turn, all: readonly TokenUse[]): void {
  const { active, self } = turn.state;
  if (active === undefined) return;
  const uses = all.slice(0, tokensInEntryMax);
  const [to] = servingOf(active);
  if (isHead(active, self)) prolongTokens(turn, uses);
  else if (to !== undefined) turn.say(to, { $case: 'tokensUsed', value: { uses } });
}

export function prolongTokens(turn: Turn, uses: readonly TokenUse[]): void {
  const { ledger, lastTick, clockCorrectionMs = 0 } = turn.state;
  const active = viewAsHead(turn.state);
  if (active === undefined) return;
  // One entry at a time: the next one would name the same tokens.
  if (isProlonging(ledger)) return;
  const isFull = ledger.tokens.size >= tokensMax;
  const tokens = uses.flatMap(({ id, neededUntil, expiresAt }) => {
    const recorded = ledger.tokens.get(id);
    const isDue = recorded === undefined ? !isFull : recorded < neededUntil;
    return isDue ? { id, expiresAt } : [];
  });
  const wall = lastTick?.wall ?? 0;
  const expired = findExpired(ledger, wall + clockCorrectionMs);
  if (tokens.length === 0 && expired.length === 0) return;
  appendOwn(turn, active, [{ $case: 'tokensProlonged', value: { tokens, expired } }], wall);
}

function isProlonging({ staged }: Ledger): boolean {
  return staged.some(({ entries }) => entries[0]?.record.$case === 'tokensProlonged');
}

/** An entry can remove more tokens than it adds, so expired ones do not pile up. */
function findExpired({ tokens }: Ledger, wall: number): readonly string[] {
  const expired: string[] = [];
  for (const [id, expiresAt] of tokens) {
    if (expiresAt > wall || expired.length >= 2 * tokensInEntryMax) break;
    expired.push(id);
  }
  return expired;
}
