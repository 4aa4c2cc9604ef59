import { assert } from '../base/assert.js';
import type { Succession } from '../gen/keychaindb/v1/recovery.js';
import type { QuarantinedCopy } from '../log/directory/set-aside.js';
import type { Decision } from '../log/loop/loop.js';
import type { Kinds, OfKind } from '../log/loop/subscribers.js';
import type { LifeEvent } from './life-events.js';

/*
 * The life of a process from one start of its roles to the next, as a pure core. `transitions` has every change of phase, and
 * docs/architecture.md is drawn from it.
 *
 * Each phase has one job. A job makes one attempt, and its result is the next input. If it is blocked, the core sets a timer, and the
 * timer's input runs the job again. Founding, joining and the store policy decide within these jobs. Nothing here is stored: after a
 * crash the life begins with the inspection of the data directory.
 */

/** Why the roles stop and start again within the process. It says what is to be done while their stores are closed. */
export type Restart = Kinds<{
  /** R36. A server has stored the succession, and a witness has no store for it. */
  recovered: { unstored?: Succession };
  /** S6: it draws a new member id. `isRemoved`: the cluster keeps it out. */
  retired: { isRemoved: boolean };
  /** The store has a note, and the next start replaces it. */
  rolledBack: object;
  copyRestored: { copy: QuarantinedCopy };
}>;

export type Phase = Kinds<{
  inspecting: object;
  restored: object;
  /** `successor` undefined: the node's store has it. */
  moving: { successor: Succession | undefined };
  /** In monotonic milliseconds. */
  noVote: { deadline: number };
  empty: object;
  opening: object;
  running: object;
  restarting: { restart: Restart };
  removed: object;
  stopping: object;
  stopped: object;
  halted: object;
}>;

export type PhaseName = Phase['type'];

/** What a data directory holds, as far as it decides the next phase. */
export interface Inspection {
  /** The stores must follow another cluster: the one that was found, or the one that the node's store names. */
  readonly successor?: Succession | 'stored' | undefined;
  /** A restore has made it, and no node has run on it. */
  readonly isRestored: boolean;
  readonly isVoteDamaged: boolean;
  /** Its cluster has told it to stay out (S5). */
  readonly isRemoved: boolean;
  /** It has no member id, and names no cluster. */
  readonly isEmpty: boolean;
}

export type LifeInput = Kinds<{
  Started: object;
  Inspected: Inspection;
  /** The job has to be tried again. `isLasting`: the obstacle will not pass in a moment. */
  Blocked: { why?: string; isLasting?: boolean };
  TimerFired: object;
  BackupRestored: object;
  SameBackupFound: { successor: Succession };
  Moved: object;
  VoteReplaced: Pick<Inspection, 'isEmpty'>;
  /** The process has a place in a cluster, and may open its roles. */
  Admitted: object;
  Listening: object;
  /** Clients are served. Workers that are still starting can't be stopped for a restart. */
  Served: object;
  /** Once in `tickMs` while a server is served. `others`: the nodes outside the chain. */
  Ticked: { hearsCluster: boolean; others: number };
  SurveyEnded: object;
  RestartNeeded: { restart: Restart };
  /** `leaves`: the node first tells the coordinators that it leaves the chain. */
  Signalled: { leaves: boolean };
  Closed: object;
  Halted: object;
}>;

/** The effects that take time. Most end with an input. */
export type Job = Kinds<{
  inspect: object;
  compareBackups: object;
  move: { successor: Succession | undefined };
  replaceVote: object;
  giveUpVote: { why: string };
  foundOrJoin: object;
  openRoles: object;
  checkMembership: object;
  startTicks: object;
  seekSuccessor: object;
  closeRoles: { leaves: boolean; restart?: Restart };
  awaitReturn: object;
}>;

export type LifeEffect =
  | Job
  | Kinds<{
      /** `isJittered`: between half and one and a half of `ms`. */
      setTimer: { ms: number; isJittered: boolean };
      /** Undefined: the error of a job ends the process. */
      end: { how: 'stopped' | 'restart' | undefined };
    }>;

export interface LifeState {
  phase: Phase;
  /** False: the process has a separate role. */
  readonly isServer: boolean;
  isServed: boolean;
  /** R36: the ticks for which it has not heard its cluster, or 'asking' during a survey. */
  survey: number | 'asking';
}

type Trigger = LifeInput['type'] | Restart['type'];
/** The facts that the guards of the transitions ask for. */
type Facts = Partial<Inspection> & Pick<LifeState, 'isServer'>;
export type Transition = readonly [
  from: readonly PhaseName[],
  trigger: Trigger,
  to: PhaseName,
  guard?: (facts: Facts) => boolean | undefined,
];

const withRoles = ['opening', 'running'] as const;
const ending = ['restarting', 'stopping'] as const;

const isEmptyServer = ({ isServer, isEmpty }: Facts): boolean | undefined => isServer && isEmpty;

/** By the words that the diagram shows. The first row that fits is taken. */
export const transitions = {
  'a recovery has replaced its cluster': [
    ['inspecting'],
    'Inspected',
    'moving',
    (f) => !!f.successor,
  ],
  'it holds a restored backup': [['inspecting'], 'Inspected', 'restored', (f) => f.isRestored],
  'its vote is damaged or rolled back': [
    ['inspecting'],
    'Inspected',
    'noVote',
    (f) => f.isVoteDamaged,
  ],
  'it was removed': [['inspecting'], 'Inspected', 'removed', (f) => f.isRemoved],
  'it is a server without data': [['inspecting'], 'Inspected', 'empty', isEmptyServer],
  'it has data, or a separate role': [['inspecting'], 'Inspected', 'opening'],
  'another server runs from the same backup': [['restored'], 'SameBackupFound', 'moving'],
  'it begins a cluster with its backup': [['restored'], 'Admitted', 'opening'],
  'its stores belong to the other cluster': [['moving'], 'Moved', 'inspecting'],
  'the vote was all that it had': [['noVote'], 'VoteReplaced', 'empty', isEmptyServer],
  'the damaged store is replaced': [['noVote'], 'VoteReplaced', 'opening'],
  'it has restored the archive': [['empty'], 'BackupRestored', 'inspecting'],
  'it has founded or joined a cluster': [['empty'], 'Admitted', 'opening'],
  'it listens': [['opening'], 'Listening', 'running'],
  'its member id is retired': [['running'], 'retired', 'restarting'],
  'it has founded or found a successor': [withRoles, 'recovered', 'restarting'],
  'its vote was rolled back': [withRoles, 'rolledBack', 'restarting'],
  'it abandons a state transfer': [withRoles, 'copyRestored', 'restarting'],
  'it is told to stop': [['running'], 'Signalled', 'stopping'],
  'its roles are closed': [['restarting'], 'Closed', 'inspecting'],
  'it was added again, or its cluster has a successor': [['removed'], 'Admitted', 'inspecting'],
  'it is told to stop during a restart': [['restarting'], 'Signalled', 'stopping'],
  'all is closed': [['stopping'], 'Closed', 'stopped'],
  'no repair of a store is safe': [
    ['moving', 'noVote', ...withRoles, 'restarting', 'stopping'],
    'Halted',
    'halted',
  ],
} as const satisfies Record<string, Transition>;

/** The inputs that change nothing in a phase. They come from jobs and timers that began before the roles were told to close. */
const lateInputs: Partial<Record<LifeInput['type'], readonly PhaseName[]>> = {
  Ticked: ending,
  SurveyEnded: ending,
  RestartNeeded: ending,
  Listening: ['restarting'],
  Served: ['stopping'],
  Signalled: ['stopping'],
};

/** The job of each phase that polls, and the milliseconds between two attempts. */
const polls = {
  restored: ['compareBackups', 250],
  noVote: ['replaceVote', 500],
  empty: ['foundOrJoin', 200],
  running: ['checkMembership', 500],
  removed: ['awaitReturn', 1_000],
} as const satisfies Partial<Record<PhaseName, readonly [Job['type'], number]>>;

/** Further milliseconds that an empty server waits after `beforeFounding` has said no. */
const objectionMs = 2_000;
/** Milliseconds for which a damaged coordinator waits for the others. Then the process exits, and tries again at its next start. */
const voteWaitMsMax = 60_000;
export const tickMs = 1_000;
/** Servers that a server without a quorum asks in one tick, on average: a large cluster is surveyed less often. */
const askedPerTick = 8;

export function startOfLife(isServer: boolean): LifeState {
  return { phase: { type: 'inspecting' }, isServer, isServed: false, survey: 0 };
}

type Step = Decision<LifeEvent, LifeEffect>;

/** Fails an assertion if the input can't come in the present phase. @param now monotonic milliseconds */
export function lifeStep(state: LifeState, input: LifeInput, now: number): Step {
  const from = state.phase.type;
  if (lateInputs[input.type]?.includes(from)) return only();
  const within = stepWithin(state, input, now);
  if (within !== undefined) return within;
  const trigger = input.type === 'RestartNeeded' ? input.restart.type : input.type;
  const facts = { ...input, isServer: state.isServer };
  const found = Object.entries<Transition>(transitions).find(
    ([, [phases, on, , guard]]) =>
      phases.includes(from) && on === trigger && (!guard || guard(facts)),
  );
  assert(found !== undefined, 'an input has a transition', { from, trigger });
  const [why, [, , to]] = found;
  const next = phaseOf(to, input, now);
  const effects = effectsOf(state, input, next);
  state.phase = next;
  return { events: [{ type: 'PhaseChanged', from, to, why }], effects };
}

function only(...effects: readonly LifeEffect[]): Step {
  return { events: [], effects };
}

/** The step for an input that keeps the phase; undefined if this is none. */
function stepWithin(state: LifeState, input: LifeInput, now: number): Step | undefined {
  const { phase } = state;
  const poll = pollOf(phase);
  const hasRoles = withRoles.some((name) => name === phase.type);
  switch (input.type) {
    case 'Started':
      return phase.type === 'inspecting' ? only({ type: 'inspect' }) : undefined;
    case 'Blocked':
      return poll && only(afterObstacle(phase, input, poll[1], now));
    case 'TimerFired':
      return poll && only({ type: poll[0] });
    case 'Served':
      state.isServed = true;
      if (phase.type === 'restarting') return only(closeFor(phase.restart));
      return hasRoles ? only({ type: 'startTicks' }) : undefined;
    case 'Ticked':
      return hasRoles ? ticked(state, input) : undefined;
    case 'SurveyEnded':
      state.survey = 0;
      return hasRoles ? only() : undefined;
    default:
      return undefined;
  }
}

function pollOf({ type }: Phase): (typeof polls)[keyof typeof polls] | undefined {
  return type in polls ? polls[type as keyof typeof polls] : undefined;
}

function afterObstacle(
  phase: Phase,
  { why = '', isLasting = false }: OfKind<LifeInput, 'Blocked'>,
  ms: number,
  now: number,
): LifeEffect {
  if (phase.type === 'noVote' && (isLasting || now > phase.deadline))
    return { type: 'giveUpVote', why };
  // Empty servers that start together must not survey each other in step.
  const isJittered = phase.type === 'empty' && !isLasting;
  return { type: 'setTimer', ms: isLasting ? ms + objectionMs : ms, isJittered };
}

/** R36: a server that does not hear its cluster asks whether that has a successor. */
function ticked(state: LifeState, { hearsCluster, others }: OfKind<LifeInput, 'Ticked'>): Step {
  if (state.survey === 'asking') return only();
  state.survey = hearsCluster ? 0 : state.survey + 1;
  if (state.survey * askedPerTick <= others) return only();
  state.survey = 'asking';
  return only({ type: 'seekSuccessor' });
}

/** Gives a phase what it keeps of the input that begins it. */
function phaseOf(type: PhaseName, input: LifeInput, now: number): Phase {
  if (type === 'noVote') return { type, deadline: now + voteWaitMsMax };
  if (type === 'moving') {
    const successor = 'successor' in input ? input.successor : undefined;
    return { type, successor: successor === 'stored' ? undefined : successor };
  }
  if (type !== 'restarting') return { type };
  assert(input.type === 'RestartNeeded', 'a restart has a cause');
  return { type, restart: input.restart };
}

/** What the process does on its way from its present phase to the next. */
function effectsOf(state: LifeState, input: LifeInput, next: Phase): readonly LifeEffect[] {
  const { phase, isServed, isServer } = state;
  switch (next.type) {
    case 'inspecting':
      // The roles start again with a new host, and so with a new life.
      return [isServed ? { type: 'end', how: 'restart' } : { type: 'inspect' }];
    case 'moving':
      return [{ type: 'move', successor: next.successor }];
    case 'opening':
      return [{ type: 'openRoles' }];
    case 'running':
      return isServer ? [{ type: 'checkMembership' }] : [];
    case 'restarting':
      return isServed ? [closeFor(next.restart)] : [];
    case 'stopping':
      // A restart that has begun to close the roles finishes its work on the stores.
      if (phase.type === 'restarting' && isServed) return [];
      return [{ type: 'closeRoles', leaves: input.type === 'Signalled' && input.leaves }];
    case 'stopped':
      return [{ type: 'end', how: 'stopped' }];
    case 'halted':
      return [{ type: 'end', how: undefined }];
    default:
      return [{ type: polls[next.type][0] }];
  }
}

/** The chain has gone on without a node that restarts, or has no use for its leave. */
function closeFor(restart: Restart): Job {
  return { type: 'closeRoles', leaves: false, restart };
}
