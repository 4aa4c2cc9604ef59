import { equalBytes } from '../base/bytes.js';
import {
  type ChainStatusResponse,
  type ClusterStatusResponse,
  type CoordinatorStatus,
  type Member,
  MemberState,
  type NodeStatus,
} from '../gen/keychaindb/v1/coordinator.js';
import { stateName } from '../telemetry/view-spans.js';

/** The overview for an operator: `keychaindb status -o json` and GET /v1/status (docs/cli.md). */
export interface StatusReport {
  readonly healthy: boolean;
  readonly epoch: string;
  readonly lineage: string;
  /** The coordinators' leader; empty: none. */
  readonly leader: string;
  readonly term: string;
  readonly nodes: readonly NodeRow[];
  readonly coordinators: readonly CoordinatorRow[];
  readonly problems: readonly Problem[];
}

/** uint64 as strings; milliseconds and counts as numbers; `null`: unknown, since the node was not heard. */
export interface NodeRow {
  readonly id: string;
  readonly address: string;
  readonly state: string;
  /** An operator took the node out: this process is not taken in again. */
  readonly drained: boolean;
  /** The node is taken in when the chain is shorter than its length. */
  readonly spare: boolean;
  /** Why the node isn't taken in; '' if nothing keeps it out. */
  readonly note: string;
  /** head, middle, tail, only, joining or ''. */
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
  /** The former name of `readLeaseMs`, for one release. */
  readonly leaseMs: number | null;
  readonly activeEpoch: string | null;
  readonly silentMs: number | null;
  readonly silentPeers: readonly string[];
  /** The damage that the node has found in a store; '' if none is known. */
  readonly damage: string;
  /** The member with a state that differs from all others; '' if `damage` is about the node's own store. */
  readonly outlier: string;
  /** The whole state was equal to the predecessor's at this log index or later ones; '0': not compared yet. */
  readonly comparedIndex: string | null;
  /** The former name of `comparedIndex`, for one release. */
  readonly comparedRevision: string | null;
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

/** A problem, the process that has it, and a command that solves it. */
export interface Problem {
  readonly kind:
    | 'no-leader'
    | 'coordinator-silent'
    | 'coordinator-learning'
    | 'coordinator-behind'
    | 'coordinators-few'
    | 'no-chain'
    | 'chain-short'
    | 'last-serving'
    | 'node-silent'
    | 'node-waiting'
    | 'node-joining'
    | 'node-idle'
    | 'disk-stuck'
    | 'peers-apart'
    | 'version-unknown'
    | 'store-damaged'
    | 'state-differs';
  readonly id: string;
  readonly message: string;
  readonly command: string;
  /** It passes by itself. */
  readonly passing: boolean;
}

/** A coordinator that lacks up to this many entries is healthy. */
const lagMost = 1_000;
/** Milliseconds for which a healthy serving node may miss from the newest view, or wait for its disk. */
const idleMsMost = 500;
const stuckMsMost = 2_000;
/** With one or two coordinators no failure is tolerated. */
const coordinatorsWanted = 3;

export function statusReport(
  chain: ChainStatusResponse,
  cluster: ClusterStatusResponse,
): StatusReport {
  const { view } = chain;
  const members = view?.members ?? [];
  const others = (view?.others ?? []).filter((m) => !isReplacement(m, members));
  const all = [...members, ...others];
  const problems = [...groupProblems(cluster), ...chainProblems(chain), ...refusals(chain)];
  return {
    healthy: problems.length === 0,
    epoch: String(view?.epoch ?? 0),
    lineage: String(view?.lineage ?? 0),
    leader: cluster.leader,
    term: String(cluster.term),
    nodes: all.map((member) => nodeRow(member, members, chain.nodes)),
    coordinators: cluster.coordinators.map(coordinatorRow),
    problems,
  };
}

/** Is this a process of a member that served, but with another store than the one that the chain waits for? */
function isReplacement(other: Member, members: readonly Member[]): boolean {
  const { id, storeId } = other;
  return members.some(
    (m) => m.state === MemberState.LASTSRV && m.id === id && !equalBytes(m.storeId, storeId),
  );
}

function heardOf(member: Member, nodes: readonly NodeStatus[]): NodeStatus | undefined {
  if (member.state === MemberState.OFFLINE || member.state === MemberState.LASTSRV)
    return undefined;
  return nodes.find((n) => n.id === member.id && n.incarnation === member.incarnation);
}

function nodeRow(
  member: Member,
  members: readonly Member[],
  nodes: readonly NodeStatus[],
): NodeRow {
  const { id, address, incarnation, since, drained, spare, note } = member;
  const heard = heardOf(member, nodes);
  return {
    ...{ id, address, state: stateName(member.state), role: roleOf(member, members) },
    ...{ drained, spare, note },
    incarnation: String(incarnation),
    since: since === 0 ? '' : new Date(since).toISOString(),
    revision: heard === undefined ? null : String(heard.revision),
    index: heard === undefined ? null : String(heard.index),
    watermark: heard === undefined ? null : String(heard.watermark),
    lag: heard?.lag ?? null,
    stagedKeys: heard?.stagedKeys ?? null,
    readLeaseMs: heard?.readLeaseMs ?? null,
    leaseMs: heard?.readLeaseMs ?? null,
    activeEpoch: heard === undefined ? null : String(heard.activeEpoch),
    silentMs: heard?.silentMs ?? null,
    silentPeers: heard?.silentPeers ?? [],
    damage: heard?.damage ?? '',
    outlier: heard?.outlier ?? '',
    comparedIndex: heard === undefined ? null : String(heard.comparedIndex),
    comparedRevision: heard === undefined ? null : String(heard.comparedIndex),
    version: heard?.version ?? '',
  };
}

function isServing({ state }: Member): boolean {
  return state === MemberState.SERVING || state === MemberState.LASTSRV;
}

function roleOf(member: Member, members: readonly Member[]): string {
  const serving = members.filter(isServing);
  const at = serving.indexOf(member);
  if (at < 0) return members.includes(member) ? 'joining' : '';
  if (serving.length === 1) return 'only';
  if (at === 0) return 'head';
  return at === serving.length - 1 ? 'tail' : 'middle';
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

function groupProblems({ leader, coordinators }: ClusterStatusResponse): readonly Problem[] {
  const problems: Problem[] = [];
  if (leader === '') {
    problems.push({
      ...{ kind: 'no-leader', id: '', passing: false },
      message: 'the coordinators have no leader: the chain serves, and cannot change',
      command:
        'start coordinators until a majority runs; if one is lost for ever: keychaindb cluster restore',
    });
  }
  for (const { id, answered, learner, lag } of coordinators) {
    if (!answered) {
      problems.push({
        ...{ kind: 'coordinator-silent', id, passing: false },
        message: `coordinator ${id} does not answer`,
        command: `start it, or keychaindb cluster remove ${id} and add another one`,
      });
    } else if (learner) {
      problems.push({
        ...{ kind: 'coordinator-learning', id, passing: true },
        message: `coordinator ${id} catches up and has no vote yet`,
        command: `wait; where it never does: keychaindb cluster remove ${id}`,
      });
    } else if (lag > lagMost) {
      problems.push({
        ...{ kind: 'coordinator-behind', id, passing: true },
        message: `coordinator ${id} lacks ${lag} entries`,
        command: `wait; where it grows: look at its disk and its log, restart ${id}`,
      });
    }
  }
  const voting = coordinators.filter(({ learner }) => !learner).length;
  if (voting === 2) {
    problems.push({
      ...{ kind: 'coordinators-few', id: '', passing: false },
      message: `of two coordinators none may fail; ${coordinatorsWanted} bear the loss of one`,
      command: 'keychaindb coordinator --join …',
    });
  }
  return problems;
}

function chainProblems({ view, nodes }: ChainStatusResponse): readonly Problem[] {
  const members = view?.members ?? [];
  if (members.length === 0) {
    const message = 'the chain has no member';
    const command = 'keychaindb chain add ID HOST:PORT';
    return [{ kind: 'no-chain', id: '', message, command, passing: false }];
  }
  const problems: Problem[] = [];
  const serving = members.filter(isServing).length;
  const length = view?.length ?? 0;
  if (serving < length) {
    problems.push({
      ...{ kind: 'chain-short', id: '', passing: false },
      message: `${serving} of ${length} nodes serve`,
      command: 'start the others, or keychaindb chain add ID HOST:PORT --spare',
    });
  }
  const others = view?.others ?? [];
  for (const member of [...members, ...others]) {
    if (isReplacement(member, members)) continue;
    const heard = heardOf(member, nodes);
    const found =
      member.state === MemberState.LASTSRV
        ? lastServingProblem(member, members, others, nodes)
        : memberProblem(member, heard);
    if (found !== undefined) problems.push(found);
    if (heard !== undefined && heard.damage !== '') {
      problems.push(damageProblem(heard, serving > 1 || !isServing(member)));
    }
  }
  return problems;
}

/** The problem solves itself if another copy serves. */
function damageProblem({ id, damage, outlier }: NodeStatus, isCopied: boolean): Problem {
  if (outlier !== '') {
    return {
      ...{ kind: 'state-differs', id: outlier, passing: true },
      message: `${id} found: ${damage}`,
      command: `wait: ${outlier} is taken out and synced anew; should it come again: keychaindb log diff`,
    };
  }
  return {
    ...{ kind: 'store-damaged', id, passing: isCopied },
    message: isCopied
      ? `${id} has a damaged store: ${damage}`
      : `${id} has a damaged store, and is the last that serves: ${damage}`,
    command: isCopied
      ? 'wait: it is taken out and synced anew'
      : 'keychaindb chain add ID HOST:PORT: when another one serves, this one is synced anew',
  };
}

function refusals({ refused }: ChainStatusResponse): readonly Problem[] {
  return refused.map(({ process, message, remedy }) => ({
    ...{ kind: 'version-unknown', id: process, passing: false },
    ...{ message, command: remedy },
  }));
}

/** The chain waits for the store of one of the members that served last. */
function lastServingProblem(
  { id, storeId }: Member,
  members: readonly Member[],
  others: readonly Member[],
  nodes: readonly NodeStatus[],
): Problem {
  const lost = members.filter(isServing).map((m) => m.id);
  const heard = others.map((m) => heardOf(m, nodes)).filter((status) => status !== undefined);
  const most = Math.max(0, ...heard.map(({ index }) => index));
  const best = most === 0 ? [] : heard.filter(({ index }) => index === most);
  const copies = best.map((status) => status.id).join(' and ');
  const which = copies === '' ? '' : `; of those that wait ${copies} got furthest, entry ${most}`;
  const way = `if none of them ever comes back: keychaindb chain recover ${best[0]?.id ?? 'ID'} --lose ${lost.join(',')} (lossy${which})`;
  const problem = { kind: 'last-serving', id, passing: false } as const;
  const now = others.find((m) => m.id === id && !equalBytes(m.storeId, storeId));
  const running = now && heardOf(now, nodes);
  if (running === undefined) {
    const message = `${id} has what was acknowledged, and none of those that serve is heard`;
    return { ...problem, message, command: `start ${id}; ${way}` };
  }
  const folder = running.index === 0 ? 'an empty --data-dir' : 'another --data-dir';
  return {
    ...problem,
    message: `${id} runs with ${folder}, and the chain waits for the store that ${id} had (is its disk mounted?)`,
    command: `stop ${id}, mount its disk, start it again; ${way}`,
  };
}

function memberProblem(member: Member, heard: NodeStatus | undefined): Problem | undefined {
  const { id, state, drained, spare, note } = member;
  // The node was taken out on purpose, and its operator decides when to replace it.
  if (drained || (spare && state === MemberState.WAITING)) return undefined;
  switch (state) {
    case MemberState.OFFLINE:
      return {
        ...{ kind: 'node-silent', id, passing: false },
        message: `${id} is not heard`,
        command: `start it, or keychaindb chain remove ${id}`,
      };
    case MemberState.WAITING:
      return {
        ...{ kind: 'node-waiting', id, passing: true },
        message: note === '' ? `${id} waits for its turn to join` : `${id} waits: ${note}`,
        command: 'wait',
      };
    case MemberState.SYNCING:
    case MemberState.JOINING:
      return {
        ...{ kind: 'node-joining', id, passing: true },
        message: `${id} catches up: ${heard?.lag ?? 'some'} entries are missing`,
        command: 'wait',
      };
    default:
      return heard === undefined ? unheardProblem(id) : servingProblem(heard);
  }
}

/** The answering coordinator has just started. */
function unheardProblem(id: string): Problem {
  return {
    ...{ kind: 'node-silent', id, passing: true },
    message: `${id} serves, and the coordinator that answers has not heard it yet`,
    command: 'wait',
  };
}

function servingProblem(heard: NodeStatus): Problem | undefined {
  const { id, silentPeers, stuckMs, idleMs, activeEpoch } = heard;
  if (stuckMs > stuckMsMost) {
    return {
      ...{ kind: 'disk-stuck', id, passing: false },
      message: `for ${Math.floor(stuckMs / 1_000)} s ${id} has synced nothing, or can't read what its follower needs`,
      command: `look at its log and its disk, restart ${id}; it is taken out where another node is well`,
    };
  }
  if (silentPeers.length > 0) {
    return {
      ...{ kind: 'peers-apart', id, passing: true },
      message: `${id} does not hear ${silentPeers.join(', ')}`,
      command: 'look at the network between them; one of them is taken out',
    };
  }
  if (idleMs <= idleMsMost) return undefined;
  return {
    ...{ kind: 'node-idle', id, passing: true },
    message: `${id} still takes part in epoch ${activeEpoch}: promises that were given for reads have not run out`,
    command: 'wait: writes go on after it',
  };
}
