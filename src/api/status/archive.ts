import { archiveLagMsMax } from '../../base/timing.js';
import type { ArchivePoint, TimelineSummary } from '../../gen/keychaindb/v1/archive.js';
import { type ArchiveVitals, MemberState } from '../../gen/keychaindb/v1/coordinator.js';
import { holdsPlace } from '../../model/view.js';
import { type Problem, persistent, type Situation, step } from './problems.js';

/** How much a loss of all servers would cost now (R37). `null`: not known. */
export interface ArchiveReport {
  readonly url: string;
  /** The node that writes the archive; '' if none does. */
  readonly shipper: string;
  readonly timeline: string;
  /** Of the newest state that can be restored. Times are ISO 8601, UTC. */
  readonly revision: string | null;
  readonly newestAt: string | null;
  readonly snapshotAt: string | null;
  /** The age of the oldest commit that can't be restored; 0 if there is none. */
  readonly lagMs: number | null;
  readonly gaps: number;
  /** Why the last attempt has failed; '' if it has succeeded. */
  readonly error: string;
}

function placed({ participants }: Situation): Situation['participants'] {
  return participants.filter(({ member }) => holdsPlace(member));
}

function lacksArchive({ heard }: Situation['participants'][number]): boolean {
  return heard !== undefined && heard.vitals?.archive === undefined;
}

/** Null if no node has an archive. */
export function archiveReport(situation: Situation): ArchiveReport | null {
  const { participants } = situation;
  const shipper = placed(situation).findLast((each) => !lacksArchive(each));
  const [archive] = [shipper, ...participants].flatMap(
    (each) => each?.heard?.vitals?.archive ?? [],
  );
  if (archive === undefined) return null;
  // The last report of a dead shipper says nothing of the commits after it.
  const shipping = shipper?.isDown ? undefined : shipper?.heard?.vitals?.archive?.shipping;
  const timeText = (ms = Number.NaN): string | null => new Date(ms).toJSON();
  return {
    url: archive.url,
    shipper: (shipping && shipper?.member.id) ?? '',
    timeline: shipping?.timeline ?? '',
    revision: shipping?.revision?.toString() ?? null,
    newestAt: timeText(shipping?.newestAt),
    snapshotAt: timeText(shipping?.snapshotAt),
    lagMs: shipping?.lagMs ?? null,
    gaps: shipping?.gaps ?? 0,
    error: shipping?.error ?? '',
  };
}

export function archiveProblems(situation: Situation): readonly Problem[] {
  const ofNodes = situation.participants.flatMap(({ member, heard }) =>
    member.state === MemberState.OFFLINE ? [] : problemsAt(member.id, heard?.vitals?.archive),
  );
  return [...shippingProblems(situation), ...ofNodes];
}

function problemsAt(id: string, vitals: ArchiveVitals | undefined): readonly Problem[] {
  const { gaps = 0, missingKey } = vitals?.shipping ?? {};
  const problems: Problem[] = [];
  if (vitals?.unreadable !== undefined)
    problems.push(
      persistent('archive-unreadable', id, `${id} can't read the archive`, [
        step(vitals.unreadable),
      ]),
    );
  if (missingKey !== undefined) {
    const message = `older states in the archive need the key ${missingKey}, which ${id} lacks`;
    const remedy =
      'add that key to the end of --archive-key-file and restart the servers, or let these states expire';
    problems.push(persistent('archive-unreadable', id, message, [step(remedy)]));
  }
  if (gaps > 0) {
    const message = `the archive has ${gaps === 1 ? 'a gap' : `${gaps} gaps`}, whose states can't be restored`;
    const remedy =
      '`archive status` shows the period, and `archive verify` any damage. A gap expires with the states before it';
    problems.push(persistent('archive-gap', id, message, [step(remedy)]));
  }
  return problems;
}

function shippingProblems(situation: Situation): readonly Problem[] {
  const report = archiveReport(situation);
  if (report === null) return [];
  const without = placed(situation)
    .filter(lacksArchive)
    .map(({ member }) => member.id);
  const remedy = [step('start all servers with --archive')];
  const tail = without.at(-1);
  if (tail !== undefined && without.length === placed(situation).length)
    return [
      persistent(
        'archive-behind',
        tail,
        'nothing is archived: no serving member has --archive',
        remedy,
      ),
    ];
  const unset = without.map((id) =>
    persistent('archive-unreadable', id, `${id} runs without --archive`, remedy),
  );
  return [...lagProblems(report), ...unset];
}

function lagProblems(report: ArchiveReport): readonly Problem[] {
  const id = report.shipper;
  if (report.lagMs === null || report.lagMs <= archiveLagMsMax) return [];
  const what = report.revision === null ? 'was not read back in' : 'lacks the writes of';
  const message = `the archive ${what} the last ${Math.round(report.lagMs / 1_000)} s`;
  const remedy = report.error || `check how fast ${id} can write to ${report.url}`;
  return [persistent('archive-behind', id, message, [step(remedy)])];
}

/** One line for `keychaindb status`. */
export function archiveText({ url, revision, lagMs, gaps, error }: ArchiveReport): string {
  if (lagMs === null) return `${url}: no server writes to it now`;
  const lost = lagMs === 0 ? 'nothing' : `the last ${(lagMs / 1_000).toFixed(1)} s`;
  const facts = [
    revision === null
      ? 'nothing is known to be restorable'
      : `restorable through revision ${revision}, ${lost} would be lost`,
    gaps === 0 ? '' : `${gaps} ${gaps === 1 ? 'gap' : 'gaps'} (see \`keychaindb archive status\`)`,
    error,
  ];
  return `${url}: ${facts.filter(Boolean).join('; ')}`;
}

export interface PointReport {
  readonly index: number;
  readonly revision: number;
  /** ISO 8601, UTC. */
  readonly time: string;
}

/** For GET /v1/archive and `archive status`. */
export interface TimelineReport {
  readonly name: string;
  readonly parent: string | null;
  /** The last state that it shares with its parent. */
  readonly fork: PointReport | null;
  readonly spans: readonly Readonly<Record<'from' | 'to', PointReport>>[];
  readonly gaps: readonly Readonly<Record<'after' | 'before', PointReport>>[];
  readonly snapshots: readonly PointReport[];
}

export function timelineReport({
  name,
  origin,
  spans,
  gaps,
  snapshots,
}: TimelineSummary): TimelineReport {
  return {
    name,
    parent: origin?.parent ?? null,
    fork: origin === undefined ? null : pointReport(origin.fork),
    spans: spans.map(({ from, to }) => ({ from: pointReport(from), to: pointReport(to) })),
    gaps: gaps.map(({ from, to }) => ({ after: pointReport(from), before: pointReport(to) })),
    snapshots: snapshots.map(pointReport),
  };
}

export function pointReport(point: ArchivePoint | undefined): PointReport {
  const { index = 0, revision = 0, time = 0 } = point ?? {};
  return { index, revision, time: new Date(time).toJSON() };
}
