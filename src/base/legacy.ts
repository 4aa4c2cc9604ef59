/*
 * What older releases lack. Other files handle an absent field or method where they meet it. This list says
 * whom each case serves. Code that exists only for older releases is in the `legacy.ts` of its folder.
 *
 * 0.1.0 (records of level 0, protocol 1.0):
 * - Calls name no protocol version, and a heartbeat may name no process. Streams between processes use gRPC, not frames.
 * - A coordinator founds no group, names no voters, reports nothing about its log, repeats no view, and prepares no record level.
 * - A store notes neither the epoch in which it served, nor when a session expired.
 * - Entries and bases name no revision, and the epoch ranges have another key.
 * - Its demo has HTTP at port 7480.
 * Before 0.3.0:
 * - Heartbeats say nothing about the disk. A node feeds no spare, and answers one only with pings.
 * - Stores keep every block whole.
 * - A head takes the fingerprint of a transaction from its three lists alone.
 * Before 0.4.0:
 * - The handshake names no cluster. Servers lack the methods for founding, for recovery, and for probing an address.
 * - Heartbeats have no wall time and no `store`; votes on a difference have no `selfCheck`.
 * - Coordinators remember no recent changes, ranges report no sizes, and spans name no server. Views have no `strictFlags`.
 * - A member announces no dispute, and its verdict against a serving spare names none.
 * - Stores have no receipts, and do not note the addresses of coordinators.
 * Before 0.6.0:
 * - Evictions name no cause, heartbeats no nonce, and pre-votes nothing about restarts. Only spares follow the log while they wait.
 */

/** The first release with a feature, for errors that ask for an upgrade. */
export const firstReleaseWith = {
  witnesses: '0.2.0',
  chosenCopies: '0.4.0',
  localBackups: '0.4.0',
  recovery: '0.4.0',
  timeLookups: '0.4.0',
} as const;
