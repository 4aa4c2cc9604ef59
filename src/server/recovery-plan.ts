import { assert } from '../base/assert.js';
import { equalBytes, noBytes, toHex } from '../base/bytes.js';
import { KeychainError } from '../base/errors.js';
import { recordLevelKnown } from '../base/record-level.js';
import { withRecoveredCopies } from '../coordinator/registry/min-copies.js';
import { withoutMemberIds, withServer } from '../coordinator/registry/server-table.js';
import { epochsAhead } from '../copy/backup/restore-coordinator.js';
import { Member, MemberState, type View } from '../gen/keychaindb/v1/coordinator.js';
import type {
  RecoveryPlan,
  Succession,
  SurvivingCopy,
  Survivor,
} from '../gen/keychaindb/v1/recovery.js';
import { nameOf, newMemberId, retiredIds, votersMax } from '../model/servers.js';
import { isSurvivor, kindOf, listedIn, nodesOf } from '../model/view.js';

/*
 * R36: the decisions of a recovery, as pure functions of what the servers answer.
 *
 * The lost servers may hold a quorum of the old group, and nothing can tell them that it has ended. So the kept server founds a
 * successor under a new cluster id: R34 then keeps every old vote, view and entry out of it. The successor's views name its
 * predecessors, and that alone lets an old server move. A drill on a copy of a disk names the real cluster, too. Therefore no server
 * leaves a cluster that has a quorum. Nor does it leave one that has taken writes after the recovery: the operator has accepted to lose
 * only earlier ones.
 */

/** Predecessors that a view names. */
const predecessorsMax = 16;
/** Two answers of one survey may be so many milliseconds apart. A larger difference is one between the clocks. */
export const surveyMsMax = 5_000;

/** The answers of all processes that were asked, including those of other clusters. */
export interface Survey {
  /** Of the server that has asked. */
  readonly clusterId: Uint8Array;
  readonly answers: readonly Survivor[];
}

export function survivorsIn({ clusterId, answers }: Survey): readonly Survivor[] {
  return answers.filter((answer) => equalBytes(answer.clusterId, clusterId));
}

/** The voters that answer, if they are a majority of a group that some survivor knows. */
function answeringQuorum(survivors: readonly Survivor[]): readonly string[] | undefined {
  // A disk from before a replacement brings back a coordinator that will never vote again, and its outdated group.
  const removed = new Set(survivors.flatMap(({ group }) => group?.removed ?? []));
  const answering = survivors.flatMap(({ coordinator }) =>
    removed.has(coordinator) ? [] : coordinator,
  );
  for (const { group, coordinator } of survivors) {
    const voters = (group?.members ?? []).flatMap(({ id, learner }) => (learner ? [] : id));
    // No decision needs a learner, so its group may be of any age.
    if (!voters.includes(coordinator)) continue;
    const running = voters.filter((id) => answering.includes(id));
    if (2 * running.length > voters.length) return running;
  }
  return undefined;
}

export function hasQuorum(survey: Survey): boolean {
  const survivors = survivorsIn(survey);
  return survivors.some(({ hasLeader }) => hasLeader) || answeringQuorum(survivors) !== undefined;
}

/** The newest successor that the server has to join; undefined: it stays in its cluster. */
export function successorIn(survey: Survey): Succession | undefined {
  if (hasQuorum(survey)) return undefined;
  const [newest] = survey.answers
    .filter(({ view }) =>
      view?.recoveredFrom?.clusterIds.some((id) => equalBytes(id, survey.clusterId)),
    )
    .sort((a, b) => (b.view?.lineage ?? 0) - (a.view?.lineage ?? 0));
  if (newest === undefined) return undefined;
  if (survivorsIn(survey).some((each) => hasLaterWrites(each, newest))) return undefined;
  const voters = newest.group?.members.filter(({ learner }) => !learner) ?? [];
  const addresses = [newest, ...voters].map(({ address }) => address);
  return { view: newest.view, addresses: [...new Set(addresses)], group: undefined };
}

/** Has this server entries that the successor lacks, from after the recovery? A store that is still opening may have them. */
function hasLaterWrites(survivor: Survivor, successor: Survivor): boolean {
  const { clusterId, view, copy, wallMs, isStarting } = survivor;
  const kept = successor.view?.recoveredFrom?.recoveries.find((each) =>
    equalBytes(each.clusterId, clusterId),
  );
  if (kept?.last === undefined || view === undefined) return false;
  // While the kept store serves or is eligible, nothing commits without it.
  if (isSurvivor(view, kept)) return false;
  if (copy?.last === undefined) return isStarting;
  const isAhead = copy.last.generation > kept.last.generation || copy.last.index > kept.last.index;
  const skewMs = wallMs && successor.wallMs ? wallMs - successor.wallMs : 0;
  return isAhead && copy.lastAt > kept.at + (Math.abs(skewMs) > surveyMsMax ? skewMs : 0);
}

function newestView(survivors: readonly Survivor[]): View | undefined {
  return survivors.flatMap(({ view }) => view ?? []).sort((a, b) => b.epoch - a.epoch)[0];
}

/** Chooses the copy that goes on. Throws the reason why there is nothing to recover; CHANGE_PENDING passes by itself. */
export function planRecovery(survey: Survey, planner: string): RecoveryPlan {
  refuseRecovery(survey);
  const survivors = survivorsIn(survey);
  const newest = newestView(survivors);
  const [best] = survivors
    .flatMap(({ id, copy, view }) => {
      if (copy === undefined || view?.lineage !== newest?.lineage) return [];
      return { id, copy, wasServing: newest !== undefined && isSurvivor(newest, copy) };
    })
    .sort(bestFirst);
  const returning = survivors.find(({ hasFallback }) => hasFallback);
  if (returning !== undefined && !best?.wasServing)
    throw new KeychainError(
      'CHANGE_PENDING',
      `${returning.id} goes back to its former store: nothing was changed`,
    );
  if (newest === undefined || best === undefined) {
    const message = `no server that answers has a whole copy of the data: start one that has, or restore a backup`;
    throw new KeychainError('NO_CHAIN', message);
  }
  // A process without a name has answered only as a coordinator (recovery-survey.ts).
  const answering = new Set(survivors.flatMap(({ id }) => id || []));
  const nodes = listedIn(newest);
  const separate = survivors
    .flatMap(({ group }) => group?.members.filter(({ learner }) => !learner) ?? [])
    .filter(({ id }) => nameOf(newest, id) === undefined && !retiredIds(newest).has(id))
    .filter(({ address }) => !nodes.some((node) => node.address === address))
    .filter(({ id }) => !survivors.some((each) => each.id !== '' && each.coordinator === id));
  const known = new Set([...nodes, ...separate].map(({ id }) => id));
  return {
    clusterId: survey.clusterId,
    planner,
    kept: best.id,
    copy: best.copy,
    wasServing: best.wasServing,
    rejoining: [...answering].filter((id) => id !== best.id).sort(),
    lost: [...known].filter((id) => !answering.has(id)).sort(),
  };
}

function refuseRecovery(survey: Survey): void {
  const survivors = survivorsIn(survey);
  const quorum = answeringQuorum(survivors);
  if (quorum !== undefined) {
    const message = `a quorum answers (${quorum.join(', ')}), so there is nothing to recover: \`keychaindb status\` names any problem and its remedy`;
    throw new KeychainError('BAD_REQUEST', message);
  }
  const pending = (why: string): KeychainError =>
    new KeychainError('CHANGE_PENDING', `${why}: nothing was changed`);
  const led = survivors.find(({ hasLeader }) => hasLeader);
  if (led !== undefined)
    throw pending(`${led.coordinator} still has a leader, so a quorum may run`);
  const starting = survivors.find(({ isStarting }) => isStarting);
  if (starting !== undefined) throw pending(`${starting.id} is still opening its store`);
  const successor = successorIn(survey)?.view;
  if (successor !== undefined)
    throw pending(
      `the cluster is already recovered as ${toHex(successor.clusterId)}, which this server is about to join`,
    );
}

interface Candidate {
  readonly id: string;
  readonly copy: SurvivingCopy;
  readonly wasServing: boolean;
}

/** Every planner gets the same order, so that two operators do not found two successors. */
function bestFirst(a: Candidate, b: Candidate): number {
  const [ofA, ofB] = [meritsOf(a), meritsOf(b)];
  return ofB.map((merit, at) => merit - (ofA[at] ?? 0)).find(Boolean) ?? (a.id < b.id ? -1 : 1);
}

function meritsOf({ copy, wasServing }: Candidate): readonly number[] {
  // With a read lease it has every committed entry (invariant 3), and its log may still grow.
  const isLive = wasServing && copy.hasReadLease;
  const { generation = 0, index = 0 } = (!isLive && copy.last) || {};
  return [copy.damage === '', wasServing, isLive, generation, index].map(Number);
}

/** Throws STALE_EPOCH unless the operator has confirmed all that the present plan would do. */
export function checkConfirmed(plan: RecoveryPlan, confirmed: RecoveryPlan): void {
  const isCovered =
    equalBytes(plan.clusterId, confirmed.clusterId) &&
    plan.kept === confirmed.kept &&
    plan.wasServing === confirmed.wasServing &&
    plan.lost.every((id) => confirmed.lost.includes(id));
  if (isCovered && plan.kept === plan.planner) return;
  const why = isCovered
    ? `this is ${plan.planner}, and only ${plan.kept} can recover: name it in --endpoints`
    : 'servers have come or gone since the plan was made: run the command again';
  throw new KeychainError('STALE_EPOCH', `nothing was changed, because ${why}`);
}

/** The cluster that the kept server founds. The other nodes and the witness stay members, so `status` misses them until they return. */
export function foundSuccessor(
  survey: Survey,
  kept: Survivor,
  clusterId: Uint8Array,
  wall: number,
  mayRun: readonly string[],
): Succession {
  const survivors = survivorsIn(survey);
  const former = newestView(survivors);
  assert(former !== undefined && kept.copy !== undefined, 'the kept server has a copy');
  const { id, address } = kept;
  const blank = { ...Member.decode(noBytes), since: wall };
  const own = nodesOf(former).find((m) => m.id === id);
  // V3: the cluster goes on in the zone of a replica, so it needs members and votes there.
  const newZone = own !== undefined && kindOf(own) === 'replica' ? own.zone : undefined;
  const rest = nodesOf(former).filter((m) => m.id !== id && m.address !== address);
  const inZone = rest.filter((m) => newZone !== undefined && m.zone === newZone && !m.learner);
  const promoted = inZone.slice(0, votersMax - 1);
  // K3: a closed cluster admits a server only at its listed address.
  const moved = survivors.filter((each) =>
    listedIn(former).every((m) => m.address !== each.address),
  );
  const others = rest.map((m) => ({
    ...blank,
    id: m.id,
    address: moved.find((each) => each.id === m.id)?.address ?? m.address,
    zone: m.zone,
    ...(promoted.includes(m)
      ? { spare: false }
      : { spare: m.spare, surplus: m.surplus, ...(m.learner && { learner: true, isNew: true }) }),
    state: MemberState.OFFLINE,
  }));
  const epoch = former.epoch + epochsAhead;
  const predecessors = [...(former.recoveredFrom?.clusterIds ?? []), former.clusterId];
  const { storeId, last } = kept.copy;
  // Servers that are only cut off may take a write just now, and stamp it by a clock that is a little behind.
  const mayBeCutOff = mayRun.some((each) => !survey.answers.some((a) => a.address === each));
  const at = Math.max(0, Math.floor(wall) - (mayBeCutOff ? surveyMsMax : 0));
  const recovery = { clusterId: former.clusterId, at, storeId, last };
  const successor: View = {
    ...former,
    clusterId,
    epoch,
    lineage: former.lineage + 1,
    recoveredEpoch: epoch,
    recoveredFrom: {
      clusterIds: predecessors.slice(-predecessorsMax),
      recoveries: [...(former.recoveredFrom?.recoveries ?? []), recovery].slice(-predecessorsMax),
    },
    // The other servers can join only at this level.
    records: recordLevelKnown,
    ...(former.records < recordLevelKnown && { raisedBecause: 'the cluster was recovered' }),
    // The restarted node has this store, and so R10 reinstates it.
    members: [
      {
        ...blank,
        id,
        address,
        zone: own?.zone,
        incarnation: 1,
        storeId,
        state: MemberState.SERVING,
      },
    ],
    others,
    // V4: the named zones may be the lost ones.
    zones: undefined,
  };
  const memberId = newMemberId(id, clusterId);
  const founded = withServer(withoutMemberIds({ ...successor, ofServers: true }), id, memberId);
  const view = withRecoveredCopies(founded, new Set(survivors.map((each) => each.id)));
  const members = [{ id: memberId, address, learner: false, seen: true }];
  return { view, addresses: [address], group: { members, removed: [] } };
}
