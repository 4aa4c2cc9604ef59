import {
  type ChainStatusResponse,
  type ClusterStatusResponse,
  type CoordinatorStatus,
  MemberState,
} from '../../gen/keychaindb/v1/coordinator.js';
import { isServing, roleOf } from '../../model/view.js';
import { type ArchiveReport, archiveProblems, archiveReport } from './archive.js';
import { type AvailabilityReport, availabilityReport } from './availability.js';
import { chainProblems, lengthAdvice } from './chain-problems.js';
import { coordinatorProblems } from './coordinator-problems.js';
import { type CopiesReport, copiesProblems, copiesReport, minimumAdvice } from './copies.js';
import { lifeProblems } from './life-problems.js';
import { limitProblems } from './limit-problems.js';
import { stallProblems } from './link-problems.js';
import { memberProblems } from './member-problems.js';
import { type NodeRow, nodeRow, timeText } from './node-row.js';
import { noSpaceOf, type Participant, participantsOf, witnessVote } from './participants.js';
import { type Severity, severityOf } from './problem-kinds.js';
import type { Problem, Situation } from './problems.js';
import { processProblems, versionProblems, withoutRemovals } from './processes.js';
import { spaceProblems } from './space-problems.js';
import { standbyProblems } from './standby.js';
import { disputeProblems } from './store-problems.js';
import { storedProblem } from './stored.js';
import { strangerAdvice, strangerProblems } from './strangers.js';
import { type FormatReport, formatReport, upgradeAdvice } from './upgrade.js';
import { witnessProblems } from './witness.js';
import { zoneLossAdvice } from './zone-loss.js';

/** The overview for an operator: `keychaindb status -o json` and GET /v1/status (docs/cli.md). */
export interface StatusReport {
  readonly healthy: boolean;
  readonly epoch: string;
  readonly lineage: string;
  /** The number of members that spares fill the chain up to; 0: not set. */
  readonly length: number;
  /** The zones that the chain stays in, head first; empty: any. */
  readonly zones: readonly string[];
  readonly format: FormatReport;
  readonly copies: CopiesReport;
  readonly availability: AvailabilityReport;
  /** The coordinators' leader; empty: none. */
  readonly leader: string;
  readonly term: string;
  /** Why writes that grow the data are refused; '' if they are taken. */
  readonly noSpace: string;
  /** `null`: no node has an archive. */
  readonly archive: ArchiveReport | null;
  /** Empty if the roles run as separate processes. */
  readonly servers: readonly ServerRow[];
  readonly nodes: readonly NodeRow[];
  readonly coordinators: readonly CoordinatorRow[];
  readonly problems: readonly Problem[];
  /** Improvements, which do not count against `healthy`. */
  readonly advice: readonly Problem[];
  /** Of the last hour, oldest first. They do not count against `healthy`. */
  readonly evictions: readonly EvictionRow[];
}

export interface EvictionRow {
  readonly id: string;
  /** ISO 8601, UTC. */
  readonly at: string;
  /** Of the first view without the member. */
  readonly epoch: string;
  /** One of the causes in docs/membership.md. */
  readonly cause: string;
  readonly evidence: string;
}

export type { NodeRow };

export interface CoordinatorRow {
  /** The name of its server, or the id of a separate coordinator. */
  readonly id: string;
  /** Its id in Raft. A server gets a new one with a new data directory. */
  readonly memberId: string;
  readonly address: string;
  readonly learner: boolean;
  readonly answered: boolean;
  readonly role: string;
  readonly leader: string;
  readonly version: string;
  readonly term: string;
  readonly commit: string;
  readonly applied: string;
  readonly last: string;
  readonly first: string;
  readonly snapshot: string;
  readonly lag: string;
}

/** A server: the node with the same id, and the coordinator in its process. A witness has no node. */
export interface ServerRow {
  readonly id: string;
  /** For the other servers. */
  readonly address: string;
  /** serving, joining, waiting, drained, spare or down; voting for a witness; unknown if no coordinator answers. */
  readonly state: string;
  /** Its role in the chain, as in `NodeRow`; or witness. */
  readonly role: string;
  readonly zone: string;
  /** The id of its row in `coordinators`; '' if it has no vote. */
  readonly coordinator: string;
  readonly version: string;
}

/** @param connection the flags with which the operator reaches the cluster: commands in the advice repeat them */
export function statusReport(
  chain: ChainStatusResponse,
  cluster: ClusterStatusResponse,
  connection: readonly string[] = [],
): StatusReport {
  const { view } = chain;
  const participants = participantsOf(chain, cluster);
  const situation = { chain, cluster, participants, connection };
  const found = chain.stored === undefined ? problemsIn(situation) : [storedProblem(situation)];
  const having = (severity: Severity): Problem[] =>
    found.filter((problem) => severityOf(problem) === severity);
  // A restarted server is listed twice until its former process is evicted.
  const servers = participants.filter(
    ({ member, isServer }, at) =>
      isServer && participants.findIndex((each) => each.member.id === member.id) === at,
  );
  return {
    healthy: having('unhealthy').length === 0,
    epoch: String(view?.epoch ?? 0),
    lineage: String(view?.lineage ?? 0),
    length: view?.length ?? 0,
    zones: view?.zones?.names ?? [],
    format: formatReport(situation),
    copies: copiesReport(situation),
    availability: availabilityReport(situation, found),
    leader: cluster.leader,
    term: String(cluster.term),
    noSpace: noSpaceOf(chain),
    archive: archiveReport(situation),
    servers: [...servers.map((server) => serverRow(server, chain)), ...witnessRows(situation)],
    nodes: participants.map((participant) => nodeRow(participant, chain)),
    coordinators: cluster.coordinators.map(coordinatorRow),
    problems: [...having('unhealthy'), ...having('warning')],
    advice: having('advice'),
    evictions: chain.evictions.map(({ id, at, epoch, cause, evidence }) => ({
      ...{ id, at: timeText(at) ?? '', epoch: String(epoch) },
      ...{ cause, evidence },
    })),
  };
}

/** Causes come before their effects. */
function problemsIn(situation: Situation): readonly Problem[] {
  const ofMembers = situation.participants.flatMap((each) => memberProblems(each, situation));
  return withoutRemovals([
    ...standbyProblems(situation),
    ...lifeProblems(situation),
    ...disputeProblems(situation),
    ...processProblems(situation),
    ...ofMembers,
    ...witnessProblems(situation),
    ...coordinatorProblems(situation),
    ...chainProblems(situation, ofMembers),
    ...stallProblems(situation, ofMembers),
    ...copiesProblems(situation),
    ...spaceProblems(situation),
    ...limitProblems(situation),
    ...versionProblems(situation),
    ...strangerProblems(situation),
    ...archiveProblems(situation),
    ...upgradeAdvice(situation),
    ...minimumAdvice(situation),
    ...lengthAdvice(situation),
    ...zoneLossAdvice(situation),
    ...strangerAdvice(situation),
  ]);
}

function serverRow(server: Participant, { view, stored }: ChainStatusResponse): ServerRow {
  const { member, heard, coordinator, isDown } = server;
  const isUnknown = stored !== undefined && heard === undefined && !isDown;
  return {
    id: member.id,
    address: member.address,
    state: isUnknown ? 'unknown' : stateOf(server),
    role: roleOf(member, { members: view?.members ?? [] }),
    zone: member.zone ?? '',
    coordinator: coordinator?.id ?? '',
    version: heard?.version ?? coordinator?.version ?? '',
  };
}

function witnessRows(situation: Situation): readonly ServerRow[] {
  const witness = situation.chain.view?.witness;
  if (witness === undefined) return [];
  const { id, address, zone = '' } = witness;
  const { id: coordinator = '', version = '', answered, learner } = witnessVote(situation) ?? {};
  const state = answered ? (learner ? 'joining' : 'voting') : 'down';
  return [{ id, address, state, role: 'witness', zone, coordinator, version }];
}

function stateOf({ member, isDown, substitute }: Participant): string {
  const { state, drained, spare } = member;
  if (state === MemberState.LASTSRV) return substitute === undefined ? 'down' : 'waiting';
  if (isDown) return 'down';
  if (isServing(member)) return 'serving';
  if (state !== MemberState.WAITING) return 'joining';
  if (drained) return 'drained';
  return spare ? 'spare' : 'waiting';
}

export function coordinatorRow(c: CoordinatorStatus): CoordinatorRow {
  const { id, memberId = id, address, learner, answered, role, leader, version } = c;
  return {
    ...{ id, memberId, address, learner, answered, role, leader, version },
    ...{ term: String(c.term), commit: String(c.commit), applied: String(c.applied) },
    ...{ last: String(c.last), first: String(c.first) },
    ...{ snapshot: String(c.snapshot), lag: String(c.lag) },
  };
}
