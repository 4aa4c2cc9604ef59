import type { PastNode } from '../../api/status/recent.js';
import type { NodeRow } from '../../api/status/report.js';
import { isOutsideSpare } from './replicas.js';

/* The last hour of the chain, from past views and from responses to GET /v1/status. */

type ChainNode = PastNode & Pick<NodeRow, 'silentMs' | 'activeEpoch'>;

interface Chain {
  readonly epoch: string;
  readonly nodes: readonly ChainNode[];
}

export interface Sample {
  /** Milliseconds, by the clock of the browser. */
  readonly at: number;
  /** Undefined: no answer came. */
  readonly report: Chain | undefined;
  /** A view that the coordinators remember. It does not say when a lost node was heard last. */
  readonly isPast?: boolean;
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
  /** Undefined: it lasts. Equal to `from`: only its end is known. */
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

export function phaseOf({ state, role, silentMs: silence }: ChainNode): Phase {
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
    else if (phase === 'silent' && last !== undefined && samples[index - 1]?.isPast) {
      // Without a quorum no view records the loss, which may be much older than the page.
      const from = Math.max(last.from, at - (node?.silentMs ?? 0));
      stretches.splice(-1, 1, { ...last, to: from }, { from, to, phase, role });
    } else stretches.push({ from: at, to, phase, role });
  }
  return stretches;
}

/**
 * Writes need every serving node: they stop when one is lost, until the others take part in a chain without it. A gap is an upper
 * bound: it lasts from the node's last sign of life to the first sample that shows the new chain.
 */
export function writeGapsOf(samples: readonly Sample[]): readonly WriteGap[] {
  const gaps: WriteGap[] = [];
  let open: WriteGap | undefined;
  let before: { readonly at: number | undefined; readonly report: Chain } | undefined;
  for (const { at, report, isPast } of samples) {
    if (report === undefined) continue;
    open ??=
      lossIn(report, at) ?? (before && evictionIn({ ...before, at: before.at ?? at }, report));
    if (open !== undefined && isWritable(report)) {
      gaps.push({ ...open, to: at });
      open = undefined;
    }
    before = { at: isPast ? undefined : at, report };
  }
  return open === undefined ? gaps : [...gaps, open];
}

function lossIn({ nodes }: Chain, at: number): WriteGap | undefined {
  const lost = nodes.find((node) => phaseOf(node) === 'silent');
  return lost && { from: at - (lost.silentMs ?? 0), to: undefined, lost: lost.id };
}

/** A node that served a moment ago, and was taken out without an order. */
function evictionIn(
  before: { readonly at: number; readonly report: Chain },
  { nodes }: Chain,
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

function isWritable({ nodes, epoch }: Chain): boolean {
  const serving = nodes.filter(({ state }) => state === 'SERVING');
  return (
    serving.length > 0 &&
    serving.every((node) => phaseOf(node) === 'serves' && node.activeEpoch === epoch)
  );
}

/** What happened, newest first. */
export function happeningsOf(
  samples: readonly Sample[],
  others: readonly Happening[] = [],
): readonly Happening[] {
  const all = lanesOf(samples).flatMap(({ id, stretches }) =>
    stretches
      .filter(({ phase }) => phase !== 'unknown')
      .flatMap((now, index, known) => {
        const before = known[index - 1];
        return before === undefined ? [] : (changeOf(id, before, now, samples) ?? []);
      }),
  );
  const gaps = writeGapsOf(samples).flatMap(({ from, to, lost: id }): Happening[] =>
    to === undefined || to === from
      ? []
      : [{ at: to, id, text: `Writes go on, after at most ${secondsOf(to - from)}`, tone: 'good' }],
  );
  // A loss causes the other changes that have the same time, so the loss counts as the oldest.
  const isLoss = ({ tone }: Happening): number => Number(tone === 'bad');
  return [...gaps, ...all, ...others].sort((a, b) => b.at - a.at || isLoss(a) - isLoss(b));
}

function changeOf(
  id: string,
  before: Stretch,
  now: Stretch,
  samples: readonly Sample[],
): Happening | undefined {
  // Only a sample without a response lay between them.
  if (before.phase === now.phase && before.role === now.role) return undefined;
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
      const node = samples
        .findLast((each) => each.at === at)
        ?.report?.nodes.find((each) => each.id === id);
      if (node === undefined || node.drained) {
        return {
          at,
          id,
          text: `${id}${was} ${node ? 'has left the chain' : 'was removed'}`,
          tone: 'plain',
        };
      }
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
