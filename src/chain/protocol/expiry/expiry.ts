import { fromMapKey } from '../../../base/bytes.js';
import type { Ledger, Session } from '../../ledger/ledger.js';
import {
  crowdedSilenceMs,
  expiredInEntryMax,
  looksInSilence,
  marksInSilence,
  outcomesTotalMax,
  sessionsMax,
} from '../limits.js';
import type { Silence } from '../state.js';
import { type Turn, viewAsHead } from '../turn.js';
import { appendStamped, stampOf } from '../writes/own-entry.js';
import { shareOfOutcomes } from '../writes/write.js';

/*
 * The head ends sessions by entries in the log, so that every node forgets the same outcomes at the same place. A request of an
 * expired client is refused, so that it can't run a second time (R12).
 *
 * Only the head's monotonic clock measures silence: wall clocks can be set, and the log keeps their times. From time to time the
 * head marks how far the chain has committed. A client is silent if its newest outcome is not above a mark that is old enough.
 */

/** Expires clients that have been silent for long, also while writes are under way: a busy chain must forget, too. */
export function expireSessions(turn: Turn, now: number, wall: number): void {
  const { ledger, silence } = turn.state;
  const active = viewAsHead(turn.state);
  if (active === undefined) return;
  markCommitted(silence, ledger, now);
  // One entry at a time: the next one would name the same clients.
  if (ledger.expiring.size > 0) return;
  if (silence.found.length === 0 && now >= silence.lookAt) {
    silence.lookAt = now + silence.afterMs / looksInSilence;
    look(silence, ledger, now);
  }
  // Silent clients that don't fit in this entry go into the next one, without another look at all sessions.
  const clientIds = silence.found
    .splice(-expiredInEntryMax)
    .filter((client) => isSilent(ledger.sessions.get(client), silence.through))
    .sort()
    .map(fromMapKey);
  if (clientIds.length === 0) return;
  // Later than all other entries: expiries are ordered by time, and by client id within one entry.
  const stamp = stampOf(turn.state, wall);
  const at = Math.max(ledger.lastAt + 1, stamp.at);
  appendStamped(turn, active, [{ $case: 'sessionsExpired', value: { clientIds } }], {
    ...stamp,
    at,
  });
}

/** Marks how far the chain has committed by now, to tell later for how long a client has been silent. */
function markCommitted({ marks, afterMs }: Silence, { watermark }: Ledger, now: number): void {
  const newest = marks.at(-1);
  if (newest !== undefined && now < newest.now + afterMs / marksInSilence) return;
  marks.push({ now, index: watermark.index });
  const old = marks.findLastIndex((mark) => mark.now <= now - afterMs);
  if (old > 0) marks.splice(0, old);
}

/** Finds silent clients, in one walk over all sessions. */
function look(silence: Silence, ledger: Ledger, now: number): void {
  const through = silentThrough(silence, ledger, now) ?? -1;
  // While there is no room for more outcomes, silent clients that hold many of them are expired sooner.
  const isFull = ledger.outcomeCount >= outcomesTotalMax;
  const short = isFull ? (committedBy(silence, now - crowdedSilenceMs) ?? -1) : -1;
  const share = shareOfOutcomes(ledger);
  silence.through = Math.max(through, short);
  if (silence.through < 0) return;
  for (const [client, session] of ledger.sessions) {
    const isHoarder = session.outcomes.size >= share && isSilent(session, short);
    if (isSilent(session, through) || isHoarder) silence.found.push(client);
  }
}

/** Has this client no committed request above `through`, and none staged? */
function isSilent(session: Session | undefined, through: number): boolean {
  return session !== undefined && session.staged.size === 0 && session.lastIndex <= through;
}

/** A client is expired if its newest outcome is at or below this log index; undefined: no client is. */
function silentThrough(silence: Silence, { sessions }: Ledger, now: number): number | undefined {
  const long = committedBy(silence, now - silence.afterMs);
  const excess = sessions.size - sessionsMax;
  if (excess <= 0) return long;
  const short = committedBy(silence, now - crowdedSilenceMs);
  if (short === undefined) return long;
  const newest = Float64Array.from(sessions.values(), (session) => session.lastIndex).sort();
  return Math.max(long ?? 0, Math.min(newest[excess - 1] ?? 0, short));
}

/** The log index that is known to have been committed at that time; undefined: this head can't tell. */
function committedBy({ marks }: Silence, then: number): number | undefined {
  return marks.findLast((mark) => mark.now <= then)?.index;
}
