import { equalBytes } from '../../base/bytes.js';
import type { Timing } from '../../base/timing.js';
import { type Member, MemberState } from '../../gen/keychaindb/v1/coordinator.js';
import type { RegistryState } from '../registry/registry-state.js';
import { type DetectorState, isHeard } from './state.js';
import { isIntact, isOfLineage, lacksRoom, olderCopy, readsRecords } from './stores.js';

/** Why a waiting member that is heard isn't fed yet; '' if nothing is in its way. */
export function whyNotFed(
  registry: RegistryState,
  state: DetectorState,
  timing: Timing,
  now: number,
  member: Member,
): string {
  const { view } = registry;
  if (!readsRecords(state, member, view)) {
    return `its program is older than records of the chain: start ${member.id} with the program of the other nodes`;
  }
  const serving = view.members.filter((m) => m.state === MemberState.SERVING);
  const fed = view.members.find((m) => m.state !== MemberState.SERVING);
  if (serving.length > 0 && !serving.some((m) => isHeard(state, m, timing, now))) {
    const hasServed = serving.some((m) => equalBytes(m.storeId, member.storeId));
    const why = hasServed ? olderCopy(registry, state, member) : '';
    return why === ''
      ? 'no serving node is heard that could feed it'
      : `its store is an older copy: ${why}`;
  }
  if (!isOfLineage(state, member, view.lineage)) {
    return 'its store is from before the chain was recovered: it is emptied first';
  }
  if (lacksRoom(state, member, view)) return 'its disk is short of space';
  if (fed !== undefined) return `${fed.id} catches up first`;
  const isPart = state.heard.get(member.id)?.beat.incomplete === true;
  return isPart ? 'its store holds a part of a snapshot: it gets a whole one' : '';
}

/** Why an operator may not give up the serving members and go on with this one alone; '' if that is allowed. */
export function whyNotRecovered(
  registry: RegistryState,
  state: DetectorState,
  timing: Timing,
  now: number,
  id: string,
): string {
  const { view } = registry;
  const serving = view.members.filter((m) => m.state === MemberState.SERVING);
  const isDone = view.lineage > 1 && serving.length === 1 && serving[0]?.id === id;
  const living = serving.filter((m) => isHeard(state, m, timing, now));
  if (living.length > 0 && !isDone) {
    return `${living.map((m) => m.id).join(' and ')} serves and is heard: nothing has to be given up`;
  }
  // A newer process on the store of a serving member goes on by itself (R10), unless the store isn't whole.
  const back = view.others.find(
    (m) =>
      isHeard(state, m, timing, now) &&
      isIntact(state, m, view.lineage) &&
      serving.some((s) => equalBytes(s.storeId, m.storeId)) &&
      olderCopy(registry, state, m) === '',
  );
  if (back !== undefined)
    return `${back.id} has come back with its store: the chain goes on with it`;
  const member = view.others.find((m) => m.id === id);
  if (member === undefined || member.state !== MemberState.WAITING) return '';
  if (!isHeard(state, member, timing, now)) return `${id} is not heard: start it first`;
  return isIntact(state, member, view.lineage) ? '' : `the store of ${id} is not whole`;
}
