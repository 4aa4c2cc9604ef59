import type { NodeRow, StatusReport } from '../../api/status/report.js';
import { isOutsideSpare } from './replicas.js';

/* The last minutes of the chain, from a row of answers to GET /v1/status. */

export interface Sample {
  /** Milliseconds, by the clock of the browser. */
  readonly at: number;
  /** Undefined: no answer came. */
  readonly report: StatusReport | undefined;
}

export type Phase = 'serves' | 'silent' | 'joins' | 'replica' | 'out' | 'unknown';

/** A time in which a node did not change. */
export interface Stretch {
  readonly from: number;
  readonly to: number;
  readonly phase: Phase;
  /** head, middle, tail, only, or ''. */
  readonly role: string;
}

export interface Lane {
  readonly id: string;
  readonly stretches: readonly Stretch[];
}

/** A time in which no write could be committed, as far as the samples tell. */
export interface WriteGap {
  readonly from: number;
  /** Undefined: it lasts. */
  readonly to: number | undefined;
  /** The node that was lost. */
  readonly lost: string;
}

export interface Happening {
  readonly at: number;
  readonly id: string;
  readonly text: string;
  readonly tone: 'good' | 'bad' | 'plain';
}

/** Milliseconds without a heartbeat after which the console calls a node silent. */
const silentMs = 600;

export function phaseOf({ state, role, silentMs: silence }: NodeRow): Phase {
  if (role === 'replica') return 'replica';
  if (state === 'SERVING') return silence !== null && silence > silentMs ? 'silent' : 'serves';
  return state === 'JOINING' || state === 'SYNCING' ? 'joins' : 'out';
}

/** Only the samples just before and after a change: they give the same lanes and events. */
export function turningPoints(samples: readonly Sample[]): readonly Sample[] {
  const shapes = samples.map(({ report }) =>
    report?.nodes.map((node) => [node.id, phaseOf(node), node.role, node.activeEpoch]).join(),
  );
  return samples.filter((_, at) => shapes[at] !== shapes[at - 1] || shapes[at] !== shapes[at + 1]);
}

/** A spare that stayed outside the chain has no lane: there may be dozens. */
export function lanesOf(samples: readonly Sample[]): readonly Lane[] {
  const nodes = samples.flatMap(({ report }) => report?.nodes ?? []);
  const ids = new Set(nodes.filter((node) => !isOutsideSpare(node)).map(({ id }) => id));
  return [...ids].sort().map((id) => ({ id, stretches: stretchesOf(id, samples) }));
}

function stretchesOf(id: string, samples: readonly Sample[]): readonly Stretch[] {
  const stretches: Stretch[] = [];
  for (const [index, { at, report }] of samples.entries()) {
    const node = report?.nodes.find((each) => each.id === id);
    const phase = report === undefined ? 'unknown' : node === undefined ? 'out' : phaseOf(node);
    const role = phase === 'serves' ? (node?.role ?? '') : '';
    const to = samples[index + 1]?.at ?? at;
    const last = stretches.at(-1);
    if (last?.phase === phase && last.role === role)
      stretches[stretches.length - 1] = { ...last, to };
    else stretches.push({ from: at, to, phase, role });
  }
  return stretches;
}

/** Writes need every serving node: they stop when one is lost, until the others take part in a chain without it. */
export function writeGapsOf(samples: readonly Sample[]): readonly WriteGap[] {
  const gaps: WriteGap[] = [];
  let open: WriteGap | undefined;
  let before: { readonly at: number; readonly report: StatusReport } | undefined;
  for (const { at, report } of samples) {
    if (report === undefined) continue;
    open ??= lossIn(report, at) ?? (before && evictionIn(before, report));
    if (open !== undefined && isWritable(report)) {
      gaps.push({ ...open, to: at });
      open = undefined;
    }
    before = { at, report };
  }
  return open === undefined ? gaps : [...gaps, open];
}

function lossIn({ nodes }: StatusReport, at: number): WriteGap | undefined {
  const lost = nodes.find((node) => phaseOf(node) === 'silent');
  return lost && { from: at - (lost.silentMs ?? 0), to: undefined, lost: lost.id };
}

/** A node that served a moment ago, and was taken out without an order. */
function evictionIn(
  before: { readonly at: number; readonly report: StatusReport },
  { nodes }: StatusReport,
): WriteGap | undefined {
  const lost = before.report.nodes.find(({ id, state }) => {
    const now = nodes.find((node) => node.id === id);
    return (
      state === 'SERVING' &&
      now?.state !== 'SERVING' &&
      now?.drained === false &&
      now.role !== 'replica'
    );
  });
  return lost && { from: before.at - (lost.silentMs ?? 0), to: undefined, lost: lost.id };
}

function isWritable({ nodes, epoch }: StatusReport): boolean {
  const serving = nodes.filter(({ state }) => state === 'SERVING');
  return (
    serving.length > 0 &&
    serving.every((node) => phaseOf(node) === 'serves' && node.activeEpoch === epoch)
  );
}

/** What happened, newest first. */
export function happeningsOf(samples: readonly Sample[]): readonly Happening[] {
  const all = lanesOf(samples).flatMap(({ id, stretches }) =>
    stretches
      .filter(({ phase }) => phase !== 'unknown')
      .flatMap((now, index, known) => {
        const before = known[index - 1];
        return before === undefined ? [] : (changeOf(id, before, now) ?? []);
      }),
  );
  const gaps = writeGapsOf(samples).flatMap(({ from, to, lost: id }): Happening[] =>
    to === undefined
      ? []
      : [{ at: to, id, text: `Writes go on, after about ${secondsOf(to - from)}`, tone: 'good' }],
  );
  // A loss causes the other changes that have the same time, so the loss counts as the oldest.
  const isLoss = ({ tone }: Happening): number => Number(tone === 'bad');
  return [...gaps, ...all].sort((a, b) => b.at - a.at || isLoss(a) - isLoss(b));
}

function changeOf(id: string, before: Stretch, now: Stretch): Happening | undefined {
  const at = now.from;
  if (now.phase === 'serves') {
    const place = placeOf(now.role);
    if (before.phase === 'serves') return { at, id, text: `${id} is now ${place}`, tone: 'plain' };
    return { at, id, text: `${id} serves as ${place}`, tone: 'good' };
  }
  const was = before.phase === 'serves' ? `, ${placeOf(before.role)},` : '';
  switch (now.phase) {
    case 'silent':
      return { at, id, text: `${id}${was} is silent`, tone: 'bad' };
    case 'joins':
      return { at, id, text: `${id} catches up`, tone: 'plain' };
    case 'replica':
      return { at, id, text: `${id}${was} is now a read replica`, tone: 'plain' };
    default: {
      const what =
        before.phase === 'replica' ? 'is no read replica any more' : 'was evicted from the chain';
      return { at, id, text: `${id}${was} ${what}`, tone: 'bad' };
    }
  }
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
