import type { Member, NodeHeartbeat, View } from '../../gen/keychaindb/v1/coordinator.js';

/* How the detector reads the heartbeats of older releases. */

/** Release 0.2.0 calls itself 0.1.0, but reports a level of records, which 0.1.0 does not. */
export function releaseOf({ version, records }: NodeHeartbeat): string {
  return version === '0.1.0' && records > 0 ? '0.2.0' : version;
}

/** Are both heartbeats from one process, under two incarnations? 0.1.0 does not always name its process. */
export function isSameProcess(a: NodeHeartbeat, b: NodeHeartbeat): boolean {
  return a.process === 0 || b.process === 0 ? a.address === b.address : a.process === b.process;
}

/** A SYNCING node of 0.1.0, which sends no version, calls all peers silent: it counts promises that it never asks for. */
export function blamesAllPeers({ version }: NodeHeartbeat): boolean {
  return version === '';
}

/**
 * The verdicts that involve a member before 0.4.0. Its heartbeat has no `store`, and reports any difference as a verdict (R18).
 * @param upheldAgainst the rivals of sound members whose side is upheld
 */
export function outliersOfOlder(
  view: View,
  serving: readonly Member[],
  beatOf: (member: Member) => NodeHeartbeat | undefined,
  upheldAgainst: readonly string[],
): readonly string[] {
  const isDisputed = serving.some((m) => (beatOf(m)?.store?.disputes.length ?? 0) > 0);
  return serving.flatMap((member, place) => {
    const beat = beatOf(member);
    if (beat?.activeEpoch !== view.epoch || beat.store !== undefined) return [];
    // Such a member empties its store only if it has found the difference itself. A head does so when it returns as the tail.
    if (upheldAgainst.includes(member.id))
      return place === 0 || beat.outlier === member.id ? member.id : [];
    // Its verdict counts only if a third member has voted.
    return beat.outlier !== '' && serving.length > 2 && !isDisputed ? beat.outlier : [];
  });
}
