import { recordLevelFloor } from '../../base/record-level.js';
import type { Timing } from '../../base/timing.js';
import type { RegistryCommand, View } from '../../gen/keychaindb/v1/coordinator.js';
import { goBackMsDefault, olderPeerMs, prepareAgainMs } from './limits.js';
import type { DetectorState } from './state.js';

/** The highest level of records that all members of the chain and all other heard nodes can read; 0 if no node is heard. */
function levelHeard(
  { members }: View,
  { heard }: Pick<DetectorState, 'heard'>,
  { detectionMs }: Timing,
  now: number,
): number {
  const ofMembers = members.map(({ id, incarnation }) => {
    const beat = heard.get(id)?.beat;
    if (beat === undefined) return 0;
    return beat.incarnation === incarnation ? beat.records : 0;
  });
  // Silent nodes outside the chain don't count: if they can't read the level, they are refused when they return.
  const ofHeard = [...heard.values()].flatMap(({ beat, at }) =>
    now - at < detectionMs ? [beat.records] : [],
  );
  const all = [...ofMembers, ...ofHeard];
  return all.length === 0 ? 0 : Math.min(...all);
}

/** How far this coordinator has prepared a higher level of records. */
export interface LevelState {
  /** The newest level that this coordinator reads. */
  readonly known: number;
  readonly goBackMs: number;
  /** At the leader: when it raises the level, unless an older process runs before. Undefined: not all are known to read it. */
  raisesAt: number | undefined;
  /** A process that is too old for the handshake has called or answered lately. */
  hearsOlderPeer: boolean;
  /** Its own folder has the format of this release, so it can't go back. */
  isMarked: boolean;
  /** The level, and the coordinators that have prepared for it. */
  prepared: string;
  asksAgainAt: number;
  isAsking: boolean;
}

export function emptyLevel(known: number, goBackMs = goBackMsDefault): LevelState {
  return {
    known,
    goBackMs,
    raisesAt: undefined,
    hearsOlderPeer: false,
    isMarked: false,
    prepared: '',
    asksAgainAt: 0,
    isAsking: false,
  };
}

/**
 * Raises a view to the floor. Every peer that passes the handshake reads that level, so the leader waits for no absent one. But while an
 * older peer runs, the operator may still go back to its release, which could not open the data directories after the raise.
 */
export function dueFloor(
  { hearsOlderPeer }: LevelState,
  view: View,
  { startedAt }: Pick<DetectorState, 'startedAt'>,
  now: number,
): RegistryCommand | undefined {
  const hasData = view.members.length > 0;
  if (hasData && (hearsOlderPeer || now - startedAt < olderPeerMs)) return undefined;
  return raiseTo(recordLevelFloor, view);
}

function raiseTo(records: number, { epoch }: View, because?: string): RegistryCommand {
  const value = { records, expectedEpoch: epoch, ...(because && { because }) };
  return { command: { $case: 'raiseRecords', value } };
}

/** Asks these coordinators to mark their folders for records of this level. `group` names both in the answer. */
export interface PrepareLevel {
  readonly type: 'prepareRecords';
  readonly group: string;
  readonly records: number;
  readonly addresses: readonly string[];
  /** Only asks whether they read that level. */
  readonly isDryRun: boolean;
}

/** `older`: a coordinator does not know the level. `silent`: one is down. */
export type LevelAnswer = 'ready' | 'older' | 'silent';

/**
 * Raises the level of records when every process can read the new level, and no operator may want to go back any more (R41). Nodes name their level in heartbeats. Coordinators are
 * asked to mark their folders: from then on only a program that knows the level opens these, so none finds a command that only it refuses.
 */
export function dueLevel(
  level: LevelState,
  view: View,
  detector: DetectorState,
  coordinators: readonly { readonly id: string; readonly address: string }[],
  timing: Timing,
  now: number,
): RegistryCommand | PrepareLevel | undefined {
  const records = Math.min(level.known, levelHeard(view, detector, timing, now));
  const levels = [...detector.heard.values()].flatMap(({ beat, at }) =>
    now - at < timing.detectionMs ? beat.records : [],
  );
  if (view.records >= level.known || levels.some((each) => each <= view.records))
    level.raisesAt = undefined;
  if (records <= view.records) return undefined;
  const because = whyNow(level, view, levels, now);
  const isDryRun = because === undefined;
  const group = `${records} ${coordinators.map(({ id, address }) => `${id}=${address}`).join()}`;
  if (level.prepared === group) return raiseTo(records, view, because);
  if (level.isAsking || now < level.asksAgainAt) return undefined;
  level.isAsking = true;
  level.asksAgainAt = now + prepareAgainMs;
  const addresses = coordinators.map(({ address }) => address);
  return { type: 'prepareRecords', group, records, addresses, isDryRun };
}

/** Why the level need not wait any longer; undefined: it waits. @param levels of the nodes that run */
function whyNow(
  { raisesAt = Infinity, isMarked }: LevelState,
  view: View,
  levels: readonly number[],
  now: number,
): string | undefined {
  if (view.members.length === 0) return '';
  // Such a program does not serve at the present level.
  if (levels.some((each) => each > view.records + 1)) return 'a process of a later release ran';
  if (now >= raisesAt) return 'a day had passed since the upgrade';
  return isMarked ? 'a coordinator had the new format already' : undefined;
}

/** A question that was not answered with `ready` is asked again later, and so is each dry run. */
export function levelAnswered(
  level: LevelState,
  { group, isDryRun }: PrepareLevel,
  answer: LevelAnswer,
  now: number,
): void {
  level.isAsking = false;
  if (answer === 'older') level.raisesAt = undefined;
  if (answer === 'ready' && isDryRun) level.raisesAt ??= now + level.goBackMs;
  else if (answer === 'ready') level.prepared = group;
  // A new chain does not begin while a question is open, so a pause follows each time-out.
  else level.asksAgainAt = Math.max(level.asksAgainAt, now + prepareAgainMs / 2);
}
