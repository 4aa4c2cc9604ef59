import {
  type ChainStatusResponse,
  type ClusterStatusResponse,
  type CoordinatorStatus,
  MemberState,
  type NodeVitals,
  type QuarantineStatus,
  type ReplicaStatus,
  type Slowness,
} from '../../gen/keychaindb/v1/coordinator.js';
import { isServing, kindOf, roleOf } from '../../model/view.js';
import { stateName } from '../../telemetry/view-spans.js';
import { type ArchiveReport, archiveProblems, archiveReport } from './archive.js';
import { type AvailabilityReport, availabilityReport } from './availability.js';
import { chainProblems, lengthAdvice } from './chain-problems.js';
import { coordinatorProblems } from './coordinator-problems.js';
import { type CopiesReport, copiesProblems, copiesReport, minimumAdvice } from './copies.js';
import { lifeProblems } from './life-problems.js';
import { limitProblems } from './limit-problems.js';
import { stallProblems } from './link-problems.js';
import { memberProblems } from './member-problems.js';
import { noSpaceOf, type Participant, participantsOf, witnessVote } from './participants.js';
import { type Severity, severityOf } from './problem-kinds.js';
import type { Problem, Situation } from './problems.js';
import { processProblems, versionProblems, withoutRemovals } from './processes.js';
import { spaceProblems } from './space-problems.js';
import { standbyProblems } from './standby.js';
import { disputeProblems } from './store-problems.js';
import { storedProblem } from './stored.js';
import { strangerAdvice, strangerProblems } from './strangers.js';
import { witnessProblems } from './witness.js';

/** The overview for an operator: `keychaindb status -o json` and GET /v1/status (docs/cli.md). */
export interface StatusReport {
  readonly healthy: boolean;
  readonly epoch: string;
  readonly lineage: string;
  /** The number of members that spares fill the chain up to; 0: not set. */
  readonly length: number;
  /** The zones that the chain stays in, head first; empty: any. */
  readonly zones: readonly string[];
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

/** uint64 as strings; milliseconds and counts as numbers; `null`: unknown, since the node was not heard. */
export interface NodeRow {
  readonly id: string;
  readonly address: string;
  readonly state: string;
  /** What the member is (S3). */
  readonly kind: ReturnType<typeof kindOf>;
  /** An operator took the node out: this process is not taken in again. */
  readonly drained: boolean;
  /** The node is a read replica, and is in the chain only while that is shorter than its length. */
  readonly spare: boolean;
  /** The spare is a full member that the chain's length has no room for: it keeps its vote. */
  readonly surplus: boolean;
  /** '' if none is named. */
  readonly zone: string;
  /** The node's source, and whether the node answers strong reads; `null` if it serves in the chain, or is not fed. */
  readonly replica: ReplicaStatus | null;
  /** Why the node isn't taken in; '' if nothing keeps it out. */
  readonly note: string;
  /** head, middle, tail, only, joining, replica or ''. */
  readonly role: string;
  readonly incarnation: string;
  /** ISO 8601, UTC; '' if the node was never in a state. */
  readonly since: string;
  /** Of the committed data. */
  readonly revision: string | null;
  /** Log indexes of the newest entry, and of the newest committed one. */
  readonly index: string | null;
  readonly watermark: string | null;
  readonly lag: number | null;
  readonly stagedKeys: number | null;
  readonly readLeaseMs: number | null;
  readonly activeEpoch: string | null;
  readonly silentMs: number | null;
  readonly silentPeers: readonly string[];
  /** The damage that the node has found in a store; '' if none is known. */
  readonly damage: string;
  /** The member with a state that differs from all others; '' if `damage` is about the node's own store. */
  readonly outlier: string;
  /** When the whole store was last checked without a finding: ISO 8601, UTC; `null`: never, or not known. */
  readonly checkedAt: string | null;
  /** The whole state was equal to a neighbour's at this log index or later ones; '0': not compared yet. */
  readonly comparedIndex: string | null;
  /** Of the file system of the data directory. These six are also `null` for a node that does not report them. */
  readonly diskFreeBytes: number | null;
  readonly diskTotalBytes: number | null;
  /** The size of the store's files. */
  readonly storeBytes: number | null;
  /** The median of the latest syncs; `null` before the first one. */
  readonly syncMs: number | null;
  readonly uptimeMs: number | null;
  readonly residentBytes: number | null;
  /** From 0 to 1: how much of a state transfer the node has stored; `null`: it receives none. */
  readonly transferShare: number | null;
  /** The time that the state transfer, or else the log that the node lacks, will still take; `null`: not known. */
  readonly catchUpLeftMs: number | null;
  /** How the node is slower than its peers; `null` if it is not. */
  readonly slow: Slowness | null;
  /** RocksDB or LevelDB; `null` for a node that does not report it. */
  readonly engine: string | null;
  /** The former stores in its data directory. */
  readonly quarantined: readonly QuarantineStatus[];
  readonly version: string;
}

export interface CoordinatorRow {
  readonly id: string;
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
  /** The id of its coordinator; '' if it runs none. */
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
    ...minimumAdvice(situation),
    ...lengthAdvice(situation),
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

function nodeRow({ member, heard }: Participant, chain: ChainStatusResponse): NodeRow {
  const members = chain.view?.members ?? [];
  const { id, address, incarnation, since, drained, spare, note, zone = '' } = member;
  return {
    ...{ id, address, state: stateName(member.state), role: roleOf(member, { members }) },
    ...{ drained, spare, surplus: member.surplus === true, zone, note },
    kind: kindOf(member),
    replica: heard?.replica ?? null,
    incarnation: String(incarnation),
    since: since === 0 ? '' : new Date(since).toISOString(),
    revision: heard === undefined ? null : String(heard.revision),
    index: heard === undefined ? null : String(heard.index),
    watermark: heard === undefined ? null : String(heard.watermark),
    lag: heard?.lag ?? null,
    stagedKeys: heard?.stagedKeys ?? null,
    readLeaseMs: heard?.readLeaseMs ?? null,
    activeEpoch: heard === undefined ? null : String(heard.activeEpoch),
    silentMs: heard?.silentMs ?? null,
    silentPeers: heard?.silentPeers ?? [],
    damage: heard?.damage ?? '',
    outlier: heard?.outlier ?? '',
    checkedAt: timeText(heard?.store?.checkedAt),
    comparedIndex: heard === undefined ? null : String(heard.comparedIndex),
    ...vitalsRow(heard?.vitals),
    slow: chain.nodes.find((node) => node.id === id)?.slow ?? null,
    version: heard?.version ?? '',
  };
}

/** The time comes from another machine's clock, and may be no date. */
function timeText(wallMs = 0): string | null {
  return wallMs === 0 ? null : new Date(wallMs).toJSON();
}

function vitalsRow(vitals: NodeVitals | undefined) {
  return {
    diskFreeBytes: vitals?.diskTotalBytes ? vitals.diskFreeBytes : null,
    diskTotalBytes: vitals?.diskTotalBytes || null,
    storeBytes: vitals?.storeBytes ?? null,
    syncMs: vitals?.syncMs ? Math.round(100 * vitals.syncMs) / 100 : null,
    uptimeMs: vitals?.uptimeMs ?? null,
    residentBytes: vitals?.residentBytes || null,
    engine: vitals?.engine ?? null,
    quarantined: vitals?.life?.copies ?? [],
    transferShare: vitals?.transferShare ?? null,
    catchUpLeftMs: vitals?.catchUpLeftMs ?? null,
  };
}

export function coordinatorRow(c: CoordinatorStatus): CoordinatorRow {
  const { id, address, learner, answered, role, leader, version } = c;
  return {
    ...{ id, address, learner, answered, role, leader, version },
    ...{ term: String(c.term), commit: String(c.commit), applied: String(c.applied) },
    ...{ last: String(c.last), first: String(c.first) },
    ...{ snapshot: String(c.snapshot), lag: String(c.lag) },
  };
}
