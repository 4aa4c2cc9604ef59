import { toHex } from '../../base/bytes.js';
import { commandLine } from '../../base/shell-command.js';
import type {
  NodeStatus,
  QuarantineStatus,
  Stranger,
} from '../../gen/keychaindb/v1/coordinator.js';
import {
  irreversible,
  mebibytes,
  type Problem,
  persistent,
  type Situation,
  step,
  transient,
} from './problems.js';

/* What servers report of their own life: other clusters on their list (R39), quarantined stores (R38), and replaced disks. */

/** Milliseconds for which a replaced disk is reported. */
export const replacementReportedMs = 86_400_000;

export function lifeProblems(situation: Situation): readonly Problem[] {
  const nodes = runningNodes(situation);
  return [
    ...splitProblem(situation),
    ...nodes.flatMap(
      ({ id, vitals }) => vitals?.life?.copies.map((copy) => copyAdvice(id, copy)) ?? [],
    ),
    ...nodes.flatMap(replacementAdvice),
  ];
}

function runningNodes({ participants }: Situation): readonly NodeStatus[] {
  return participants.flatMap(
    ({ heard, substitute, isDown }) => substitute ?? (isDown ? [] : (heard ?? [])),
  );
}

/** A report may be older than the rival's join. */
function rivalsIn(situation: Situation): readonly Stranger[] {
  const joined = situation.participants.filter(({ heard, isDown }) => heard && !isDown);
  const reported = runningNodes(situation).flatMap(({ vitals }) => vitals?.life?.rivals ?? []);
  return [...new Map(reported.map((rival) => [rival.address, rival])).values()].filter(
    ({ address }) => !joined.some(({ member }) => member.address === address),
  );
}

function splitProblem(situation: Situation): readonly Problem[] {
  const { view } = situation.chain;
  const rivals = rivalsIn(situation);
  if (view === undefined || rivals.length === 0) return [];
  const others = rivals.map(
    ({ process, address, cluster }) => `${process} at ${address} is in ${cluster}`,
  );
  const message = `the servers of one list run in different clusters, which do not see each other's writes: this one is ${toHex(view.clusterId)}, and ${others.join(', ')}`;
  return [
    persistent('cluster-split', '', message, [
      step(
        'choose the cluster to keep. Stop all servers of the other one, move their data directories away, and start them with the full list in --cluster',
      ),
      step(
        'or, if the clusters are meant to be separate, give each a list of only its own servers',
      ),
    ]),
  ];
}

function copyAdvice(
  id: string,
  { dir, reason, bytes, mayHoldLostWrites }: QuarantineStatus,
): Problem {
  const copy = `${id} keeps a former store in ${dir} (${reason}, ${mebibytes(bytes)})`;
  if (!mayHoldLostWrites) {
    const text = 'wait: it is deleted when its replacement is whole';
    return transient('store-quarantined', id, `${copy}. The cluster has all of its writes`, text);
  }
  const machine =
    reason === 'unreadable' ? 'a machine that has its engine' : `the machine of ${id}`;
  // An operator has chosen to give up the writes of a recovery, and nobody those of a store that has diverged.
  const kind = reason === 'diverged' ? 'store-diverged' : 'store-quarantined';
  return persistent(kind, id, `${copy}. It may hold writes that the cluster lacks`, [
    step(`read it on ${machine}`, commandLine(['log', 'dump', '--skip-damaged'], [dir])),
    irreversible('if nobody misses any write, delete that directory', ''),
  ]);
}

function replacementAdvice({ id, vitals, wallMs = 0 }: NodeStatus): readonly Problem[] {
  const at = vitals?.life?.replacedAt;
  if (!at || wallMs - at > replacementReportedMs) return [];
  const message = `${id} started with an empty data directory at ${new Date(at).toJSON()}, in place of the one that the cluster knew`;
  const text = `if you have not replaced its disk, check that its volume is mounted. Mount volumes on one server at a time, and wait for a healthy cluster in between`;
  return [persistent('disk-replaced', id, message, [step(text)])];
}
