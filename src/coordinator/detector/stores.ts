import type { Member, View } from '../../gen/keychaindb/v1/coordinator.js';
import { isReplica, isShort, mayEnter, servingOf } from '../../model/view.js';
import { copiesToKeep } from './limits.js';
import type { DetectorState } from './state.js';

/* What heartbeats say of the store of a node. */

/** As in facts.ts. */
interface Known {
  readonly state: DetectorState;
  readonly view: View;
  readonly hears: (member: Member) => boolean;
}

/** Can this node's program read all records that the chain's log may hold? */
export function readsRecords({ heard }: DetectorState, { id }: Member, { records }: View): boolean {
  return (heard.get(id)?.beat.records ?? 0) >= records;
}

/**
 * R31: is the member's disk nearly full, while enough other serving members have clearly more room? Equal disks fill together, and
 * then an eviction would gain nothing.
 */
export function lacksRoom(facts: Known, member: Member): boolean {
  const { state, view } = facts;
  const hasPlenty = (m: Member): boolean => roomShareOf(state, m) >= plenty;
  return (
    roomShareOf(state, member) < 1 / 8 &&
    holdersIn(facts).filter(hasPlenty).length >= copiesToKeep(view)
  );
}

/** Do the disks of the serving members fill together? */
export function fillTogether(facts: Known): boolean {
  const { state, view } = facts;
  const holders = holdersIn(facts);
  const filling = holders.filter((m) => isFilling(state, m));
  return filling.length > 0 && holders.length - filling.length < copiesToKeep(view);
}

/** The serving members, and the surplus ones that could take their places (V3). A short view needs every node that it can get. */
function holdersIn({ view, hears }: Known): readonly Member[] {
  const mayStandIn = (m: Member): boolean =>
    m.surplus === true && isReplica(m) && mayEnter(view, m) && hears(m);
  return [...servingOf(view), ...(isShort(view) ? [] : view.others.filter(mayStandIn))];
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
