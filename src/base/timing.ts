/** The times that read leases and failure detection depend on (docs/protocol.md); all in milliseconds. */
export interface Timing {
  /** h: heartbeat and promise renewal interval. */
  readonly heartbeatMs: number;
  /** T: silence after which a member is taken out if its process may still be alive. */
  readonly detectionMs: number;
  /** L: how long a receiver relies on a promise, counted from its request. */
  readonly readLeaseMs: number;
  /** ρ: bound on clock drift, e.g. 0.01. */
  readonly drift: number;
  /** Raft: an election timeout is drawn from [this, 2 × this). */
  readonly electionMs: number;
  /** The least delay for which a member that is slower than its peers is evicted; 0: it is only named. */
  readonly slowMemberMs?: number;
}

export const slowMemberMsDefault = 40;

/**
 * L bounds the write gap after a kill (about W). T is wide, so that a saturated machine of two cores does not lose live
 * members. A killed process is noticed without T (src/rpc/streams/probe.ts). docs/design.md explains the numbers.
 */
export const timingDefault: Timing = {
  heartbeatMs: 100,
  detectionMs: 700,
  readLeaseMs: 400,
  drift: 0.01,
  electionMs: 300,
};

/**
 * A catch-up may fill a thin link, whose queue then delays and drops packets. So the silence of that node may last this
 * many detection times (N2).
 */
export const catchUpDetections = 8;

/** W = L(1+ρ)/(1−ρ): how long the giver keeps a promise of read lease L, by its own clock. */
export function promiseMs(readLeaseMs: number, drift: number): number {
  return (readLeaseMs * (1 + drift)) / (1 - drift);
}

/**
 * Milliseconds without a message after which a client of watches is gone. Clients send signs of life at a pace of their own,
 * which depends on no flag of a server.
 */
export const clientSilenceMs = 15_000;

/** After this many milliseconds silence always counts as evidence: two of three machines may really be gone. */
export const patienceMsMax = 10_000;
/** Smaller delays of timers say nothing: they come from garbage collection, or from another process for a moment. */
export const lateMsMin = 50;
/**
 * Milliseconds of extra silence for each millisecond that timers are late: messages wait for the processor at both ends,
 * and some wait longest.
 */
const latePatience = 5;

/**
 * The limit for silence while timers are late by `lateMs` (src/base/lateness.ts). On a machine that keeps time the limit
 * stays `limitMs`. It never grows above `mostMs`, unless `limitMs` itself is larger.
 */
export function patienceMs(limitMs: number, lateMs: number, mostMs = patienceMsMax): number {
  if (lateMs < lateMsMin) return limitMs;
  return Math.max(limitMs, Math.min(limitMs + latePatience * lateMs, mostMs));
}

/**
 * Milliseconds within which servers that start together find each other, and a name follows its server to a new IP address. A shorter
 * wait is not reported as a mistake of the operator.
 */
export const settlingMs = 60_000;

/** Milliseconds by which an archive may lack writes before it counts as behind. */
export const archiveLagMsMax = 60_000;
