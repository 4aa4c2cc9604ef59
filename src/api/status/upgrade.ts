import { formatOfRecords } from '../../base/record-level.js';
import {
  clientCommand,
  irreversible,
  type Problem,
  persistent,
  type Situation,
} from './problems.js';

/* The data format, and whether an upgrade can still be taken back (R41). */

export interface FormatReport {
  /** Of the data directories. */
  readonly version: number;
  /** ISO 8601, UTC. `null`: no rise is due, or a process still runs the previous release. */
  readonly risesAt: string | null;
  /** '': the cluster began with this format, or an earlier release has raised it. */
  readonly roseBecause: string;
}

export function formatReport({ chain: { view }, cluster }: Situation): FormatReport {
  const at = cluster.coordinators.find(({ id }) => id === cluster.leader)?.upgradeFinishesAt;
  return {
    version: formatOfRecords(view?.records ?? 0),
    risesAt: at === undefined ? null : new Date(at).toJSON(),
    roseBecause: view?.raisedBecause ?? '',
  };
}

export function upgradeAdvice(situation: Situation): readonly Problem[] {
  const { version, risesAt } = formatReport(situation);
  if (risesAt === null) return [];
  const message = `all servers are upgraded. Until ${risesAt.slice(0, 16)}Z the data keeps format ${version}, so you can go back to the previous release`;
  const finish = clientCommand(situation, ['upgrade', 'finish'], []);
  const steps = [irreversible('to use all that is new now, finish the upgrade', finish)];
  return [persistent('upgrade-unfinished', '', message, steps)];
}
