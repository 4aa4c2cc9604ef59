import { distinctUntilChanged, filter, map, mergeMap, pairwise, skipUntil, skipWhile } from 'rxjs';
import { toHex } from '../base/bytes.js';
import type { Cancel } from '../base/clock.js';
import type { Member, MemberState, View } from '../gen/keychaindb/v1/coordinator.js';
import { isServing, isShort, nodesOf } from '../model/view.js';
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
import { causes } from './detector/evictions.js';
import type { RegistryMachine } from './registry-machine.js';
import type { CoordinatorHandle } from './runtime.js';

export interface CoordinatorTracingOptions {
  readonly raft: RaftMember;
  readonly coordinator: CoordinatorHandle;
  /** Names the coordinator in its spans. */
  readonly own: Instance;
  readonly traces: SpanSink;
  readonly log: Logger;
  /** Microseconds since 1970, now. */
  readonly micros: () => number;
}

/** Joining members that are traced at the same time, at most. */
const joinersMax = 64;

/** Records views, joins and elections as traces and in the log. Returns a function that stops the recording. */
export function traceCoordinator(options: CoordinatorTracingOptions): Cancel {
  const { raft, coordinator, own, traces, log, micros } = options;
  const record = (facts: SpanFacts): void => traces.record(spanOf(own, facts));
  const joins = new Joins();
  /** The end of the Raft log at the start: an earlier process has reported the changes up to here. */
  const said = raft.status.last.index;
  let isSaying = said === 0;
  let before: View | undefined;
  let status: RaftStatus | undefined;
  let electionFrom = 0;
  const following = coordinator.view$.subscribe((view) => {
    const endUs = micros();
    const [eviction] = coordinator.evictionsOf(view);
    const change = describeChange(before, view);
    const why = eviction === undefined ? '' : `; ${describeEviction(eviction)}`;
    const joined = joins.moved(view, endUs);
    // Every coordinator applies every view; the leader, which proposed it, records it.
    if (raft.status.role === 'leader') {
      const startUs = endUs - (coordinator.proposingForMs ?? 0) * 1_000;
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
      record({ ...changeSpanOf(view), name: 'chain.view_change', startUs, endUs, attributes });
      joined.forEach(record);
    }
    const level = isSaying ? 'info' : 'debug';
    log[level](
      { epoch: view.epoch, change, cause: eviction?.cause },
      `epoch ${view.epoch}: ${change}${why}`,
    );
    before = view;
  });
  const elections = raft.status$.subscribe((next) => {
    const was = status;
    const { term, role, leader } = next;
    status = next;
    if (!isSaying && next.applied >= said) {
      isSaying = true;
      if (before) log.info({ epoch: before.epoch }, `goes on from epoch ${before.epoch}`);
    }
    if (was === undefined) return;
    if (role !== was.role) log.debug({ term, role }, `now ${role}`);
    if (!stands(was) && stands(next)) electionFrom = micros();
    if (stands(was) && !stands(next)) {
      const traceId = traceIdNamed('election', own.instance, term, electionFrom);
      const ids = { traceId, spanId: spanIdOf(traceId, 'election') };
      const attributes = { 'keychaindb.raft.term': term, 'keychaindb.raft.won': role === 'leader' };
      record({ ...ids, name: 'raft.election', startUs: electionFrom, endUs: micros(), attributes });
    }
    if (leader !== was.leader) {
      log.info({ term, leader }, leader === undefined ? 'no leader is known' : `${leader} leads`);
    }
  });
  following.add(elections);
  return () => following.unsubscribe();
}

/** The evictions since the start, by cause. Those that a coordinator applies again from its own log do not count. */
function countEvictions(
  raft: RaftMember,
  coordinator: CoordinatorHandle,
): ReadonlyMap<string, number> {
  const counts = new Map<string, number>(causes.map((cause) => [cause, 0]));
  const replayed = raft.status.last.index;
  coordinator.view$
    .pipe(
      skipUntil(raft.status$.pipe(filter(({ applied }) => applied >= replayed))),
      mergeMap((view) => coordinator.evictionsOf(view)),
    )
    .subscribe(({ cause }) => counts.set(cause, (counts.get(cause) ?? 0) + 1));
  return counts;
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

/**
 * Writes an audit line for each node and coordinator that joins the cluster or is removed from it. It follows the committed state, not
 * the calls: a node joins by a heartbeat. The entries that a coordinator applies again after its start are not reported.
 */
export function auditMembers(raft: RaftMember, registry: RegistryMachine, audit: AuditLog): Cancel {
  const members$ = raft.status$.pipe(
    skipWhile(({ leader, term }) => leader === undefined || raft.appliedEntry.at.generation < term),
    distinctUntilChanged((a, b) => a.applied === b.applied),
    map(() => {
      const { members, others, witness } = registry.state.view;
      const nodes = [...members, ...others].map((m) => [`node ${m.id}`, m.address] as const);
      const { members: voters } = raft.appliedEntry.group;
      return new Map<string, string>([
        ...nodes,
        ...(witness ? [[`witness ${witness.id}`, witness.address] as const] : []),
        ...voters.map((m) => [`coordinator ${m.id}`, m.address] as const),
      ]);
    }),
  );
  const following = members$.pipe(pairwise()).subscribe(([before, after]) => {
    for (const [verb, some, all] of [
      ['join', after, before],
      ['remove', before, after],
    ] as const) {
      for (const [name, address] of some) {
        if (!all.has(name)) audit({ verb, user: '', reason: '', change: `${name} at ${address}` });
      }
    }
  });
  return () => following.unsubscribe();
}

const ofRaft: MetricTable<RaftStatus> = {
  raft_term: ['The Raft term.', (s) => s.term],
  raft_commit_index: ['The newest entry known to be committed.', (s) => s.commit],
  raft_applied_index: ['The newest entry applied.', (s) => s.applied],
  raft_last_index: ['The newest entry of the log.', (s) => s.last.index],
  raft_is_leader: ['1 at the leader.', (s) => s.role === 'leader'],
  raft_has_leader: ['1 where a leader is known.', (s) => s.leader !== undefined],
  raft_members: ['Coordinators in the group.', (s) => s.group.members.length],
};

const ofChain: MetricTable<CoordinatorHandle> = {
  view_epoch: ['The epoch of the newest view.', (c) => c.view?.epoch ?? 0],
  min_copies: [
    'The members that must serve before a write is taken.',
    (c) => c.view?.minCopies ?? 1,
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
      return raft.group.members.filter((m) => outside.some((o) => o?.address === m.address)).length;
    },
  ],
};

/** The metrics of a coordinator (docs/reference/metrics.md). */
export function coordinatorMetrics(
  metrics: Metrics,
  raft: RaftHandle,
  coordinator: CoordinatorHandle,
  meter: RequestMeter,
): void {
  metrics.requests(meter);
  metrics.table(ofRaft, () => raft.status);
  metrics.table(ofChain, () => coordinator);
  metrics.table(ofVoters, () => ({ raft: raft.status, view: coordinator.view }));
  const evictions = countEvictions(raft, coordinator);
  metrics.table(ofEvictions, () => evictions);
  metrics.queues(() => [
    { name: 'proposals', length: raft.waiting, limit: proposalsMax },
    { name: 'uncommitted_bytes', length: raft.state.uncommittedBytes, limit: uncommittedBytesMax },
  ]);
}
