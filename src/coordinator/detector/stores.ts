import type { Member, View } from '../../gen/keychaindb/v1/coordinator.js';
import { isServing, servingOf } from '../../model/view.js';
import type { RegistryState } from '../registry/registry-state.js';
import { copiesToKeep } from './limits.js';
import { whyOlderCopy } from './older-copy.js';
import type { DetectorState } from './state.js';

/* What heartbeats say of the store of a node. */

/** Can this node's program read all records that the chain's log may hold? */
export function readsRecords({ heard }: DetectorState, { id }: Member, { records }: View): boolean {
  return (heard.get(id)?.beat.records ?? 0) >= records;
}

/** R10: why the member's store is an older copy of one that served; '' if the store is complete. */
export function olderCopy(registry: RegistryState, state: DetectorState, { id }: Member): string {
  const beat = state.heard.get(id)?.beat;
  return beat === undefined ? '' : whyOlderCopy(registry, state.progress, beat);
}

/**
 * R31: is the member's disk nearly full, while enough other serving members have clearly more room? Equal disks fill together, and
 * then an eviction would gain nothing.
 */
export function lacksRoom(state: DetectorState, member: Member, view: View): boolean {
  const hasPlenty = (m: Member): boolean => isServing(m) && roomShareOf(state, m) >= plenty;
  return (
    roomShareOf(state, member) < 1 / 8 &&
    view.members.filter(hasPlenty).length >= copiesToKeep(view)
  );
}

/** R31: would the chain's data fill the member's disk? Then each attempt to join costs a serving member a transfer, and fails. */
export function isTooSmall(
  { heard }: DetectorState,
  { id }: Member,
  serving: readonly Member[],
): boolean {
  const { diskFreeBytes = Infinity, dataBytes: own = 0 } = heard.get(id)?.beat.vitals ?? {};
  return serving.some((m) => (heard.get(m.id)?.beat.vitals?.dataBytes ?? 0) > diskFreeBytes + own);
}

/** Do the disks of the serving members fill together? */
export function fillTogether(state: DetectorState, view: View): boolean {
  const serving = servingOf(view);
  const filling = serving.filter((m) => isFilling(state, m));
  return filling.length > 0 && serving.length - filling.length < copiesToKeep(view);
}

export function isFilling(state: DetectorState, member: Member): boolean {
  return roomShareOf(state, member) < plenty;
}

const plenty = 1 / 3;

/** The part of a member's free space that is room; NaN: not known. */
function roomShareOf({ heard }: DetectorState, { id }: Member): number {
  const { diskRoomBytes = Number.NaN, diskFreeBytes = 0 } = heard.get(id)?.beat.vitals ?? {};
  return diskRoomBytes / Math.max(1, diskFreeBytes);
}

/** Is the member's store whole, and of this lineage? */
export function isIntact(state: DetectorState, member: Member, lineage: number): boolean {
  const isWhole = state.heard.get(member.id)?.beat.incomplete === false;
  return isWhole && isOfLineage(state, member, lineage);
}

/** Is the member's store of this lineage, or of none yet? */
export function isOfLineage({ heard }: DetectorState, { id }: Member, lineage: number): boolean {
  const own = heard.get(id)?.beat.lineage;
  return own === lineage || own === 0;
}
