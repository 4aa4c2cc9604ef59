import { type Timing, timingDefault } from '../../src/base/timing.js';
import { detect, factsOf } from '../../src/coordinator/detector/detector.js';
import {
  type DetectorState,
  emptyDetector,
  onHeartbeat,
} from '../../src/coordinator/detector/state.js';
import type { RegistryState } from '../../src/coordinator/registry/registry-state.js';
import {
  type Member,
  MemberState,
  type NodeHeartbeat,
} from '../../src/gen/keychaindb/v1/coordinator.js';
import { memberOf, registryOf, viewOf } from './views.js';

/* Chains and a leader that listens, for tests of the detector. */

export const timing: Timing = timingDefault;

export const member = (id: string, state: MemberState, incarnation = 1): Member =>
  memberOf(id, state, { incarnation });
export const serving = (id: string): Member => memberOf(id);
export const waiting = (id: string, incarnation = 1): Member =>
  member(id, MemberState.WAITING, incarnation);

export function registry(
  members: readonly Member[],
  others: readonly Member[] = [],
): RegistryState {
  return registryOf(viewOf(5, members, others));
}

/** A leader that has listened for long, at time `now`; each beat comes with the milliseconds since it was heard. */
export function leader(
  state: RegistryState,
  beats: readonly (readonly [NodeHeartbeat, number])[],
  now = 100_000,
) {
  const detector = emptyDetector(0);
  for (const [heard, ago] of beats) onHeartbeat(detector, heard, now - ago);
  return { detector, look: (at = now) => say(detect(factsOf(state, detector, timing, at))) };
}

/** The command in short. */
export function say(command: ReturnType<typeof detect>): string {
  const what = command?.command;
  if (what === undefined) return '';
  if (what.$case !== 'changeView') {
    return `${what.$case} ${'id' in what.value ? what.value.id : ''}`;
  }
  const { change, expectedEpoch } = what.value;
  return `${change?.$case} ${change?.value.id} at ${expectedEpoch}`;
}

/** The leader has applied the eviction of a member that was in this state. */
export function evicted(
  { losses }: DetectorState,
  id: string,
  cause: string,
  now: number,
  state: MemberState = MemberState.SERVING,
): void {
  const [before, after] = [viewOf(4, [member(id, state)]), viewOf(5, [], [id])];
  const eviction = { id, cause, evidence: '', epoch: 5, at: now };
  losses.noteView({ before, after }, [eviction], () => true, now);
}

/** The cause that the command names. */
export function causeOf(command: ReturnType<typeof detect>): string | undefined {
  return command?.command?.$case === 'changeView' ? command.command.value.cause : undefined;
}
