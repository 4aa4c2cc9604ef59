import type { WritePause } from '../../api/status/pauses.js';
import type { PastNode, RecentReport } from '../../api/status/recent.js';
import type { NodeRow } from '../../api/status/report.js';
import { isOutsideSpare } from './replicas.js';

/* The last hour of the chain, as GET /v1/recent states it. The present status adds the members that are silent now. */

/** The times of the views and pauses are by the clock of the browser. */
export interface History extends Pick<RecentReport, 'views' | 'pauses'> {
  readonly elections: readonly Happening[];
  readonly now: number;
  readonly present: readonly Pick<NodeRow, 'id' | 'state' | 'role' | 'silentMs'>[];
}

export type Phase = 'serves' | 'silent' | 'joins' | 'replica' | 'out' | 'unknown';

/** A time in which a node did not change. */
export interface Stretch {
  readonly from: number;
  readonly to: number;
  readonly phase: Phase;
  /** head, middle, tail, only, or ''. */
  readonly role: string;
  /** Undefined: the view has no such node. */
  readonly node?: PastNode | undefined;
}

export interface Lane {
  readonly id: string;
  readonly stretches: readonly Stretch[];
}

export interface Happening {
  readonly at: number;
  readonly id: string;
  readonly text: string;
  readonly tone: 'good' | 'bad' | 'plain';
}

/** Milliseconds without a heartbeat after which the console calls a node silent. */
const silentMs = 600;

/** @param node of a past view, or of the status. There a `silentMs` of `null` says that nobody has heard it. */
export function phaseOf(node: Pick<NodeRow, 'state' | 'role'> & Partial<NodeRow>): Phase {
  const { state, role, silentMs: silence = 0 } = node;
  if (role === 'replica') return 'replica';
  if (state !== 'SERVING') return state === 'JOINING' || state === 'SYNCING' ? 'joins' : 'out';
  if (silence === null) return 'unknown';
  return silence > silentMs ? 'silent' : 'serves';
}

/** A spare that stayed outside the chain has no lane: there may be dozens. */
export function lanesOf(history: History): readonly Lane[] {
  const nodes = history.views.flatMap((view) => view.nodes);
  const ids = new Set(nodes.filter((node) => !isOutsideSpare(node)).map(({ id }) => id));
  return [...ids].sort().map((id) => ({ id, stretches: withPresent(id, history) }));
}

function stretchesOf(id: string, { views, now }: History): Stretch[] {
  const stretches: Stretch[] = [];
  for (const [index, { at, nodes }] of views.entries()) {
    const node = nodes.find((each) => each.id === id);
    const phase = node === undefined ? 'out' : phaseOf(node);
    const role = phase === 'serves' ? (node?.role ?? '') : '';
    const to = views[index + 1]?.at ?? Math.max(at, now);
    const last = stretches.at(-1);
    if (last?.phase === phase && last.role === role) stretches.splice(-1, 1, { ...last, to });
    else stretches.push({ from: at, to, phase, role, node });
  }
  return stretches;
}

/** An eviction follows a loss sooner than this, unless the coordinators lack a quorum. */
const evictionMs = 3_000;

/** Without a quorum, no view records the loss of a member. The pauses have its time. */
function withLosses(id: string, history: History): readonly Stretch[] {
  const losses = history.pauses.flatMap(({ lost, lostAt, to: end }) => {
    const at = lostAt[lost.indexOf(id)];
    return at === undefined || end === null ? [] : { at, end };
  });
  return losses.reduce(
    (stretches, { at, end }) =>
      stretches.flatMap((each): Stretch[] => {
        const to = Math.min(each.to, end);
        if (each.phase !== 'serves' || at < each.from || to - at < evictionMs) return [each];
        const rest = to < each.to ? [{ ...each, from: to }] : [];
        return [{ ...each, to: at }, { from: at, to, phase: 'silent', role: '' }, ...rest];
      }),
    stretchesOf(id, history),
  );
}

/** The status has a loss that lasts. */
function withPresent(id: string, history: History): readonly Stretch[] {
  const stretches = withLosses(id, history);
  const [last, node] = [stretches.at(-1), history.present.find((each) => each.id === id)];
  const phase = node && phaseOf(node);
  if (last?.phase !== 'serves' || (phase !== 'silent' && phase !== 'unknown')) return stretches;
  const from = Math.max(last.from, history.now - (node?.silentMs ?? Number.POSITIVE_INFINITY));
  return stretches.toSpliced(-1, 1, { ...last, to: from }, { from, to: last.to, phase, role: '' });
}

/** What happened, newest first. */
export function happeningsOf(history: History): readonly Happening[] {
  const ofNodes = lanesOf(history).flatMap(({ id, stretches }) =>
    stretches.flatMap((now, index) => {
      const before = stretches[index - 1];
      return before === undefined || now.phase === 'unknown' ? [] : changeOf(id, before, now);
    }),
  );
  // A loss causes the other changes that have the same time, so the loss counts as the oldest.
  const isLoss = ({ tone }: Happening): number => Number(tone === 'bad');
  return [...history.pauses.map(happeningOf), ...ofNodes, ...history.elections].sort(
    (a, b) => b.at - a.at || isLoss(a) - isLoss(b),
  );
}

function happeningOf(pause: WritePause): Happening {
  const { from, to } = pause;
  return { at: to ?? from, id: '', text: pauseText(pause), tone: to === null ? 'bad' : 'plain' };
}

export function pauseText({ from, to, lost, wasShort, beganEarlier }: WritePause): string {
  const what =
    to === null
      ? 'Writes stopped'
      : `Writes went on after a pause of ${beganEarlier ? 'at least ' : ''}${secondsOf(to - from)}`;
  const causes = [
    ...(lost.length > 0 ? [`lost ${lost.join(' and ')}`] : []),
    ...(wasShort ? ['had too few copies'] : []),
  ];
  return causes.length === 0 ? what : `${what}: the chain ${causes.join(', and ')}`;
}

function changeOf(
  id: string,
  before: Stretch,
  { from: at, phase, role, node }: Stretch,
): Happening {
  if (phase === 'serves') {
    const place = placeOf(role);
    if (before.phase === 'serves') return { at, id, text: `${id} is now ${place}`, tone: 'plain' };
    return { at, id, text: `${id} serves as ${place}`, tone: 'good' };
  }
  const was = before.phase === 'serves' ? `, ${placeOf(before.role)},` : '';
  if (phase === 'silent') return { at, id, text: `${id}${was} is silent`, tone: 'bad' };
  if (phase === 'joins') return { at, id, text: `${id} catches up`, tone: 'plain' };
  if (phase === 'replica')
    return { at, id, text: `${id}${was} is now a read replica`, tone: 'plain' };
  if (node === undefined || node.drained) {
    const text = `${id}${was} ${node ? 'has left the chain' : 'was removed'}`;
    return { at, id, text, tone: 'plain' };
  }
  const what =
    before.phase === 'replica' ? 'is no read replica any more' : 'was evicted from the chain';
  return { at, id, text: `${id}${was} ${what}`, tone: 'bad' };
}

function placeOf(role: string): string {
  if (role === 'middle') return 'a middle node';
  return role === 'only' ? 'the only node' : `the ${role}`;
}

export function secondsOf(milliseconds: number): string {
  return milliseconds < 950
    ? `${Math.round(milliseconds / 50) * 50} ms`
    : `${(milliseconds / 1_000).toFixed(1)} s`;
}
