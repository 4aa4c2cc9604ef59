import { heapFullShare } from '../../base/process-usage.js';
import type { NodeStatus } from '../../gen/keychaindb/v1/coordinator.js';
import { silentMsMax } from './participants.js';
import { mebibytes, type Problem, persistent, type Situation, step } from './problems.js';

/* Faults of single processes that leave the chain serving today, and would make the next failure or restart an outage. */

/** A limit is near when this share of it is used. */
const nearShare = 0.8;
/** A certificate expires soon in the last tenth of its life, so that one for a day is not always a problem; at most for a week. */
const soonShare = 0.1;
const soonMsMax = 7 * 86_400_000;

export function processProblems(situation: Situation): readonly Problem[] {
  const checks = [certificateProblem, renewalProblem, clockProblem, connectionProblem, heapProblem];
  return [
    ...runningNodes(situation).flatMap((node) =>
      checks.flatMap((check) => check(node, situation) ?? []),
    ),
    ...missingServers(situation),
  ];
}

/** Without a quorum the view does not learn of a restart, so it may name a former process of a node that runs. */
function runningNodes({ chain, participants }: Situation): readonly NodeStatus[] {
  return chain.nodes.filter((node) => {
    const known = participants.find(({ heard }) => heard === node);
    if (known !== undefined) return !known.isDown;
    return node.silentMs <= silentMsMax && participants.some(({ member }) => member.id === node.id);
  });
}

/** A process with an expired certificate takes all others for down. They must not be removed or replaced on its word. */
export function withoutRemovals(problems: readonly Problem[]): readonly Problem[] {
  if (!problems.some(({ kind }) => kind === 'certificate-expired')) return problems;
  return problems.map((problem) => {
    const { kind, id, message, steps } = problem;
    const isDown = ['node-silent', 'coordinator-silent', 'no-leader', 'last-serving'].includes(
      kind,
    );
    const renew = step('renew the expired certificate, and run status again');
    return isDown ? persistent(kind, id, message, [renew, ...steps.slice(0, 1)]) : problem;
  });
}

function certificateProblem({ id, health, wallMs }: NodeStatus): Problem | undefined {
  if (!health?.certificateTo || wallMs === undefined) return undefined;
  const { certificateFrom: from, certificateTo: to } = health;
  if (to - wallMs > Math.min(soonMsMax, soonShare * (to - from))) return undefined;
  const steps = [
    step(`replace the files of its certificate or CA; ${id} reads them without a restart`),
  ];
  const at = new Date(to).toISOString();
  return to > wallMs
    ? persistent('certificate-expiring', id, `a certificate of ${id} expires at ${at}`, steps)
    : persistent(
        'certificate-expired',
        id,
        `a certificate of ${id} expired at ${at}: new connections fail`,
        steps,
      );
}

function renewalProblem({ id, health }: NodeStatus): Problem | undefined {
  if (health?.hasRevokedCertificate)
    return persistent('certificate-refused', id, `a certificate of ${id} is revoked`, [
      step(`give ${id} a new certificate`),
    ]);
  if (!health?.hasRefusedCertificate) return undefined;
  const message = `the other processes would refuse the new certificate of ${id}: it goes on with the former one, and can't restart`;
  return persistent('certificate-refused', id, message, [
    step(`replace that file with a certificate that has its URI; the log of ${id} says more`),
  ]);
}

function clockProblem(
  { id, clockAheadMs = 0 }: NodeStatus,
  { chain }: Situation,
): Problem | undefined {
  if (clockAheadMs === 0) return undefined;
  const others = chain.nodes.filter((node) => node.wallMs !== undefined && !node.clockAheadMs);
  // One other clock is no majority: either of the two may be wrong.
  const other = others.length === 1 ? others[0]?.id : undefined;
  const by = `${Math.round(Math.abs(clockAheadMs) / 1_000)} s ${clockAheadMs > 0 ? 'ahead of' : 'behind'}`;
  const message = `the clock of ${id} is ${by} ${other === undefined ? 'the others' : `that of ${other}`}`;
  const where = other === undefined ? id : `${id} and ${other}`;
  return persistent('clock-differs', id, message, [
    step(`check the time synchronisation of ${where}`),
  ]);
}

function connectionProblem({ id, health }: NodeStatus): Problem | undefined {
  if (!health?.connectionsMax || health.connections < nearShare * health.connectionsMax)
    return undefined;
  const message = `${id} has ${health.connections} connections; from ${health.connectionsMax} on it refuses clients, to keep file descriptors for its store`;
  return persistent('descriptors-low', id, message, [
    step('look for clients that leave connections open'),
    step(`or raise the limit of open files (ulimit -n, LimitNOFILE), and restart ${id}`),
  ]);
}

function heapProblem({ id, health }: NodeStatus): Problem | undefined {
  const fullBytes = heapFullShare * (health?.heapBytesMax ?? 0);
  if (!health?.heapBytesMax || health.heapBytes < nearShare * fullBytes) return undefined;
  const message = `the heap of ${id} holds ${mebibytes(health.heapBytes)}; from ${mebibytes(fullBytes)} on a head refuses writes that add data`;
  return persistent('heap-low', id, message, [
    step(
      `restart ${id} with a larger heap: give it more memory, or raise --max-old-space-size in NODE_OPTIONS`,
    ),
    step('or delete keys, and then compact the history'),
  ]);
}

export function versionProblems({ chain }: Situation): readonly Problem[] {
  return chain.refused.map(({ process, message, remedy }) =>
    persistent('version-unknown', process, message, [step(remedy)]),
  );
}

/** After a restore the cluster knows only the restored server, and the list says how many are wanted. */
function missingServers({
  cluster: { coordinators },
  participants,
}: Situation): readonly Problem[] {
  // A learner may not have applied the joins yet.
  const missing = new Set(coordinators.flatMap((each) => (each.learner ? [] : each.neverJoined)));
  for (const { member } of participants) missing.delete(member.id);
  for (const { node = '' } of coordinators) missing.delete(node);
  return [...missing].map((id) =>
    persistent('node-missing', id, `--cluster names ${id}, which has not joined`, [
      step(`start ${id} with an empty --data-dir; if it runs, its log says why it waits`),
      step(`or take ${id} out of --cluster, and restart the servers one at a time`),
    ]),
  );
}
