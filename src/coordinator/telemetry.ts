import type { Observable } from 'rxjs';
import { toHex } from '../base/bytes.js';
import { formatOfRecords } from '../base/record-level.js';
import type {
  Eviction,
  Member,
  MemberState,
  NodeStatus,
  View,
} from '../gen/keychaindb/v1/coordinator.js';
import type { RaftGroup } from '../gen/keychaindb/v1/log.js';
import { isServing, isShort, nodesOf } from '../model/view.js';
import { votersOf } from '../raft/group.js';
import { proposalsMax, uncommittedBytesMax } from '../raft/limits.js';
import type { RaftMember, RaftStatus } from '../raft/raft.js';
import type { RaftHandle } from '../raft/runtime.js';
import type { AuditLog } from '../telemetry/audit-log.js';
import type { Logger } from '../telemetry/log.js';
import { type Metrics, type MetricTable, membersByState } from '../telemetry/metrics.js';
import type { RequestMeter } from '../telemetry/request-meter.js';
import { type Instance, type SpanFacts, type SpanSink, spanOf } from '../telemetry/span.js';
import { spanIdOf, traceIdNamed } from '../telemetry/span-ids.js';
import {
  changeSpanOf,
  describeChain,
  describeChange,
  describeEviction,
  stateName,
} from '../telemetry/view-spans.js';

/** What traces and metrics read of a coordinator. */
export interface ObservedCoordinator {
  readonly view$: Observable<View>;
  readonly view: View | undefined;
  readonly evicted: Map<string, number>;
  readonly proposingForMs: number | undefined;
  evictionsOf(view: View): readonly Eviction[];
  shownView(): View;
  nodes(): readonly NodeStatus[];
}

export interface TracingOptions {
  /** Names the coordinator in its spans. */
  readonly own: Instance;
  readonly traces: SpanSink;
  readonly log: Logger;
  /** Microseconds since 1970, now. */
  readonly micros: () => number;
}

/** Joining members that are traced at the same time, at most. */
const joinersMax = 64;

/** Records views, joins and elections as traces and in the log. */
export class CoordinatorTracing {
  readonly #raft: RaftMember;
  readonly #coordinator: ObservedCoordinator;
  readonly #options: TracingOptions;
  readonly #joins = new Joins();
  /** The end of the Raft log at the start: an earlier process has reported the changes up to here. */
  readonly #reported: number;
  #isReplaying: boolean;
  #view: View | undefined;
  #status: RaftStatus | undefined;
  #electionFromUs = 0;

  constructor(raft: RaftMember, coordinator: ObservedCoordinator, options: TracingOptions) {
    this.#raft = raft;
    this.#coordinator = coordinator;
    this.#options = options;
    this.#reported = raft.status.last.index;
    this.#isReplaying = this.#reported > 0;
  }

  viewSeen(view: View): void {
    const { log, micros } = this.#options;
    const endUs = micros();
    const [eviction] = this.#coordinator.evictionsOf(view);
    const change = describeChange(this.#view, view);
    const why = eviction === undefined ? '' : `; ${describeEviction(eviction)}`;
    const joined = this.#joins.moved(view, endUs);
    // Every coordinator applies every view; the leader, which proposed it, records it.
    if (this.#raft.status.role === 'leader') {
      const startUs = endUs - (this.#coordinator.proposingForMs ?? 0) * 1_000;
      const attributes = {
        'keychaindb.chain.id': view.chainId,
        'keychaindb.epoch': view.epoch,
        'keychaindb.change': change,
        'keychaindb.members': describeChain(view),
        ...(eviction && {
          'keychaindb.eviction.cause': eviction.cause,
          'keychaindb.eviction.evidence': eviction.evidence,
        }),
      };
      this.#record({
        ...changeSpanOf(view),
        name: 'chain.view_change',
        startUs,
        endUs,
        attributes,
      });
      for (const facts of joined) this.#record(facts);
    }
    log[this.#isReplaying ? 'debug' : 'info'](
      { epoch: view.epoch, change, cause: eviction?.cause },
      `epoch ${view.epoch}: ${change}${why}`,
    );
    this.#view = view;
  }

  statusSeen(next: RaftStatus): void {
    const { own, log, micros } = this.#options;
    const was = this.#status;
    const { term, role, leader } = next;
    this.#status = next;
    if (this.#isReplaying && next.applied >= this.#reported) {
      this.#isReplaying = false;
      const epoch = this.#view?.epoch;
      if (epoch !== undefined) log.info({ epoch }, `goes on from epoch ${epoch}`);
    }
    if (was === undefined) return;
    if (role !== was.role) log.debug({ term, role }, `now ${role}`);
    if (!stands(was) && stands(next)) this.#electionFromUs = micros();
    if (stands(was) && !stands(next)) {
      const startUs = this.#electionFromUs;
      const traceId = traceIdNamed('election', own.instance, term, startUs);
      const ids = { traceId, spanId: spanIdOf(traceId, 'election') };
      const attributes = { 'keychaindb.raft.term': term, 'keychaindb.raft.won': role === 'leader' };
      this.#record({ ...ids, name: 'raft.election', startUs, endUs: micros(), attributes });
    }
    if (leader !== was.leader) {
      log.info({ term, leader }, leader === undefined ? 'no leader is known' : `${leader} leads`);
    }
  }

  #record(facts: SpanFacts): void {
    this.#options.traces.record(spanOf(this.#options.own, facts));
  }
}

const ofEvictions: MetricTable<ReadonlyMap<string, number>> = {
  evictions_total: [
    'Members that have lost their places in the chain, by cause. Every coordinator counts all of them.',
    (counts) => [...counts].map(([cause, value]) => ({ labels: { cause }, value })),
  ],
};

function stands({ role }: RaftStatus): boolean {
  return role === 'pre-candidate' || role === 'candidate';
}

/** A state of a member that joins, and when it began. */
interface Stage {
  readonly state: MemberState;
  readonly startUs: number;
}

/** The states that each process has been in, until it serves. */
class Joins {
  readonly #stages = new Map<string, Stage[]>();

  /** Takes a new view. Returns the spans of the members that have begun to serve with it. */
  moved(view: View, nowUs: number): readonly SpanFacts[] {
    const spans: SpanFacts[] = [];
    const gone = new Set(this.#stages.keys());
    for (const member of [...view.members, ...view.others]) {
      const { id, incarnation, state } = member;
      const name = `${id}/${incarnation}`;
      const stages = this.#stages.get(name);
      if (isServing(member)) {
        if (stages !== undefined) spans.push(...joinSpans(view, member, stages, nowUs));
        continue;
      }
      gone.delete(name);
      if (stages === undefined && incarnation > 0 && this.#stages.size < joinersMax) {
        this.#stages.set(name, [{ state, startUs: nowUs }]);
      } else if (stages?.at(-1)?.state !== state) stages?.push({ state, startUs: nowUs });
    }
    for (const name of gone) this.#stages.delete(name);
    return spans;
  }
}

/** The way of one process into the chain: one trace, with a span for each state. */
function joinSpans(view: View, member: Member, stages: Stage[], endUs: number): SpanFacts[] {
  const { id, incarnation } = member;
  const traceId = traceIdNamed('join', toHex(view.clusterId), view.chainId, id, incarnation);
  const spanId = spanIdOf(traceId, 'join');
  const attributes = {
    'keychaindb.chain.id': view.chainId,
    'keychaindb.epoch': view.epoch,
    'keychaindb.member': id,
    'keychaindb.incarnation': incarnation,
  };
  const parts = stages.map(({ state, startUs }, index) => ({
    traceId,
    spanId: spanIdOf(traceId, stateName(state)),
    parentId: spanId,
    name: `chain.join.${stateName(state).toLowerCase()}`,
    startUs,
    endUs: stages[index + 1]?.startUs ?? endUs,
    attributes,
  }));
  const startUs = stages[0]?.startUs ?? endUs;
  const links = [changeSpanOf(view)];
  return [{ traceId, spanId, name: 'chain.join', startUs, endUs, attributes, links }, ...parts];
}

/** By role and id, host:port of each node, witness and coordinator. */
type Processes = ReadonlyMap<string, string>;

export function processesOf(view: View, group: RaftGroup): Processes {
  const { witness } = view;
  return new Map<string, string>([
    ...nodesOf(view).map((m) => [`node ${m.id}`, m.address] as const),
    ...(witness ? [[`witness ${witness.id}`, witness.address] as const] : []),
    ...group.members
      .filter((m) => !m.learner)
      .map((m) => [`coordinator ${m.id}`, m.address] as const),
  ]);
}

/** Writes an audit line for each process that has joined the cluster, or was removed from it. */
export function auditMembers(
  { before, after }: { readonly before: Processes; readonly after: Processes },
  audit: AuditLog,
): void {
  for (const [verb, some, all] of [
    ['join', after, before],
    ['remove', before, after],
  ] as const) {
    for (const [name, address] of some) {
      if (!all.has(name)) audit({ verb, user: '', reason: '', change: `${name} at ${address}` });
    }
  }
}

const ofRaft: MetricTable<RaftStatus> = {
  raft_term: ['The Raft term.', (s) => s.term],
  raft_commit_index: ['The newest entry known to be committed.', (s) => s.commit],
  raft_applied_index: ['The newest entry applied.', (s) => s.applied],
  raft_last_index: ['The newest entry of the log.', (s) => s.last.index],
  raft_is_leader: ['1 at the leader.', (s) => s.role === 'leader'],
  raft_has_leader: ['1 where a leader is known.', (s) => s.leader !== undefined],
  raft_members: ['Coordinators that vote.', (s) => votersOf(s.group).length],
};

const ofChain: MetricTable<ObservedCoordinator> = {
  view_epoch: ['The epoch of the newest view.', (c) => c.view?.epoch ?? 0],
  min_copies: [
    'The members that must serve before a write is taken.',
    (c) => c.view?.minCopies ?? 1,
  ],
  data_format: [
    'The format of the data directories. It rises when an upgrade is finished.',
    (c) => c.view && formatOfRecords(c.view.records),
  ],
  witnesses: ['1 if the cluster has a witness.', (c) => c.view?.witness !== undefined],
  view_short: [
    '1 while fewer members serve: writes and strong reads wait.',
    (c) => isShort(c.view),
  ],
  members: [
    'Members of the chain by state, as this coordinator hears them.',
    (c) => membersByState(c.shownView()),
  ],
  member_clock_ahead_seconds: [
    'A node’s wall clock minus the median; 0 within 5 s.',
    (c) =>
      c.nodes().map(({ id: member, clockAheadMs = 0 }) => ({
        labels: { member },
        value: clockAheadMs / 1_000,
      })),
  ],
  member_delay_seconds: [
    'The delay of each member that is much slower than its peers, with the cause; other members have no series.',
    (c) =>
      c
        .nodes()
        .flatMap(({ id: member, slow }) =>
          slow ? [{ labels: { member, cause: slow.cause }, value: slow.delayMs / 1_000 }] : [],
        ),
  ],
};

const ofVoters: MetricTable<{ readonly raft: RaftStatus; readonly view: View | undefined }> = {
  raft_members_outside_chain: [
    'Coordinators of servers that are not meant to serve: the witness, and members beyond `chain length`.',
    ({ raft, view }) => {
      const outside = [...nodesOf(view).filter(({ surplus }) => surplus), view?.witness];
      const voters = raft.group.members.filter(({ learner }) => !learner);
      return voters.filter((m) => outside.some((o) => o?.address === m.address)).length;
    },
  ],
};

/** The metrics of a coordinator (docs/reference/metrics.md). */
export function coordinatorMetrics(
  metrics: Metrics,
  raft: RaftHandle,
  coordinator: ObservedCoordinator,
  meter: RequestMeter,
): void {
  metrics.requests(meter);
  metrics.table(ofRaft, () => raft.status);
  metrics.table(ofChain, () => coordinator);
  metrics.table(ofVoters, () => ({ raft: raft.status, view: coordinator.view }));
  metrics.table(ofEvictions, () => coordinator.evicted);
  metrics.queues(() => [
    { name: 'proposals', length: raft.waiting, limit: proposalsMax },
    { name: 'uncommitted_bytes', length: raft.state.uncommittedBytes, limit: uncommittedBytesMax },
  ]);
}
