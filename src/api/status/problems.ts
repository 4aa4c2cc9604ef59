import { firstReleaseWith } from '../../base/legacy.js';
import { commandLine, option } from '../../base/shell-command.js';
import {
  type ChainStatusResponse,
  type ClusterStatusResponse,
  type CoordinatorStatus,
  type Member,
  MemberState,
  type NodeStatus,
  type Slowness,
} from '../../gen/keychaindb/v1/coordinator.js';
import { hasReplicas } from '../../wire/protocol-version.js';
import { isReplica, isServing, noSpaceOf, type Participant } from './participants.js';

/*
 * What is wrong with a cluster, and how to repair it. Three rules hold for all advice:
 *
 * - One cause is one problem. A dead server is not also a silent coordinator, a short chain, and a peer that others do not hear.
 * - The steps of a problem are alternatives. The harmless one comes first, and one that cannot be undone is marked.
 * - A step is offered only if it can succeed now: without a majority of the coordinators, no member can be replaced or removed.
 *
 * test/long/advice.test.ts follows the steps on real clusters.
 */

export const problemKinds = [
  'no-leader',
  'coordinator-silent',
  'coordinator-learning',
  'coordinator-behind',
  'coordinator-copied',
  'coordinators-few',
  'no-chain',
  'chain-short',
  'last-serving',
  'node-silent',
  'node-waiting',
  'node-joining',
  'node-idle',
  'node-slow',
  'replica-behind',
  'disk-stuck',
  'disk-low',
  'no-space',
  'peers-apart',
  'version-unknown',
  'store-damaged',
  'state-differs',
  'client-auth-unset',
  'archive-behind',
  'stranger',
  'node-missing',
  'certificate-expiring',
  'certificate-expired',
  'clock-differs',
  'descriptors-low',
  'heap-low',
  'state-tied',
  // Only in advice.
  'chain-long',
  'length-unset',
  'zone-shared',
] as const;

export interface Problem {
  readonly kind: (typeof problemKinds)[number];
  /** The server or process that has the problem; '' if it is the cluster's. */
  readonly id: string;
  readonly message: string;
  /** All steps in one line. */
  readonly command: string;
  readonly steps: readonly Step[];
  /** It passes by itself. */
  readonly passing: boolean;
}

export interface Step {
  readonly text: string;
  /** Quoted for a shell; '' if the step has none. `…` stands for the other flags of a process. */
  readonly command: string;
  readonly irreversible: boolean;
}

export interface Situation {
  readonly chain: ChainStatusResponse;
  readonly cluster: ClusterStatusResponse;
  readonly participants: readonly Participant[];
  /** The flags with which the operator reaches this cluster, such as --endpoints. */
  readonly connection: readonly string[];
}

/** A coordinator that lacks up to this many entries is healthy. */
const lagMax = 1_000;
/** Milliseconds for which a healthy serving node may miss from the newest view, or wait for its disk. */
const idleMsMax = 500;
const stuckMsMax = 2_000;
/** Members above which a chain without a length gets advice: each one adds a hop to every write. */
const longChain = 5;
/** Space is low when this part of a disk or quota is left for writes; of a large disk, when so many bytes are. */
const lowShare = 0.2;
const lowBytesMax = 2 * 2 ** 30;

export function problemsIn(situation: Situation): readonly Problem[] {
  const { participants, chain, cluster } = situation;
  const coordinators = cluster.coordinators.filter(
    (coordinator) => !participants.some((each) => each.coordinator === coordinator),
  );
  const own = participants.flatMap((participant) => problemsOf(participant, situation));
  return [
    ...own,
    ...coordinators.flatMap((each) => coordinatorProblem(each, undefined, situation) ?? []),
    ...groupProblems(situation),
    ...chainProblems(situation, own),
    ...spaceProblems(situation),
    ...chain.refused.map(({ process, message, remedy }) =>
      lasting('version-unknown', process, message, [step(remedy)]),
    ),
  ];
}

/** Advice leaves a cluster healthy. */
export function adviceIn(situation: Situation): readonly Problem[] {
  const { participants, chain } = situation;
  if ((chain.view?.length ?? 0) > 0) return zoneAdvice(situation);
  const all = participants.map(({ member }) => member);
  const full = new Set(all.flatMap(({ id, spare }) => (spare ? [] : id))).size;
  const set = (length: number): Step =>
    step('set a length', clientCommand(situation, ['chain', 'length'], [String(length)]));
  if (full > longChain) {
    const message = `every write waits for ${full} members. With a length, further ones join as read replicas; present members stay until they are removed`;
    return [lasting('chain-long', '', message, [set(longChain)])];
  }
  if (full === 0 || !all.some(isReplica)) return [];
  const message = 'no chain length is set, so no spare steps in when a member fails';
  return [lasting('length-unset', '', message, [set(full)])];
}

/** The coordinators never displace a full member for its zone, so the operator has to. */
function zoneAdvice(situation: Situation): readonly Problem[] {
  const all = situation.participants.map(({ member }) => member);
  const serving = all.filter(isServing);
  const free = all.find((m) => isReplica(m) && m.zone && !serving.some((s) => s.zone === m.zone));
  const groups = serving.map(({ zone }) => serving.filter((m) => zone && m.zone === zone));
  const shared = groups.find((group) => group.length > 1) ?? [];
  const last = shared.findLast(({ spare }) => !spare);
  if (free?.zone === undefined || last === undefined) return [];
  const message = `${shared.map(({ id }) => id).join(' and ')} share zone ${last.zone}, and no member is in zone ${free.zone}, where spare ${free.id} is`;
  // A spare that steps in would not bring the coordinator that leaves with the member.
  const move = hasServers(situation)
    ? irreversible(
        `stop ${last.id}, and start a new server in its place`,
        processCommand('server', ...option('--zone', free.zone), ...option('--replace', last.id)),
      )
    : step(
        `remove ${last.id}, and a spare steps in`,
        clientCommand(situation, ['chain', 'remove'], [last.id]),
      );
  return [lasting('zone-shared', last.id, message, [move])];
}

export function lasting(
  kind: Problem['kind'],
  id: string,
  message: string,
  steps: Step[],
): Problem {
  const lines = steps.map(
    ({ text, command, irreversible }) =>
      `${text}${irreversible ? ' (cannot be undone)' : ''}${command && `: ${command}`}`,
  );
  return { kind, id, message, command: lines.join('; '), steps, passing: false };
}

export function passing(
  kind: Problem['kind'],
  id: string,
  message: string,
  text = 'wait',
): Problem {
  return { ...lasting(kind, id, message, [step(text)]), passing: true };
}

export function step(text: string, command = ''): Step {
  return { text, command, irreversible: false };
}

function restart(id: string): Step {
  return step(`start ${id} again, with its usual command and its data directory`);
}

export function irreversible(text: string, command: string): Step {
  return { text, command, irreversible: true };
}

export function clientCommand(
  { connection }: Situation,
  words: string[],
  operands: string[],
): string {
  return commandLine([...words, ...connection], operands);
}

function processCommand(...words: string[]): string {
  return `${commandLine(words)} …`;
}

function hasServers({ participants }: Situation): boolean {
  return participants.some(({ isServer }) => isServer);
}

function hasMajority({ cluster }: Situation): boolean {
  const voters = cluster.coordinators.filter(({ learner }) => !learner);
  return cluster.leader !== '' && 2 * voters.filter((c) => c.answered).length > voters.length;
}

function answering({ cluster }: Situation): string {
  return cluster.coordinators.flatMap((c) => (c.answered ? [c.address] : [])).join();
}

/** Starts one more server, or one more process of a role. */
function addition(role: 'node' | 'coordinator', situation: Situation): Step {
  const others = answering(situation);
  if (hasServers(situation)) {
    const command = processCommand('server', '--join', others);
    return step(
      'start another server, with a new --id, an empty --data-dir, and the same --cluster or else',
      command,
    );
  }
  const flags = role === 'node' ? ['--join', '--coordinators', others] : ['--join', others];
  const text = `start another ${role}, with a new --id and an empty --data-dir`;
  return step(text, processCommand(role, ...flags));
}

function problemsOf(participant: Participant, situation: Situation): readonly Problem[] {
  const { member, heard, coordinator } = participant;
  const ofNode = nodeProblem(participant, situation);
  const ofCoordinator = coordinator && coordinatorProblem(coordinator, member.id, situation);
  // A server that nobody reaches also waits to join, and would wait for ever.
  const isCause = ofNode?.passing === true && ofCoordinator?.passing === false;
  const first = isCause ? ofCoordinator : (ofNode ?? ofCoordinator);
  const damage = heard?.damage ? damageProblem(participant, heard, situation) : undefined;
  return [first, damage].filter((problem) => problem !== undefined);
}

function nodeProblem(participant: Participant, situation: Situation): Problem | undefined {
  const { member, heard, coordinator, isDown } = participant;
  const { id, state, drained, note } = member;
  if (state === MemberState.LASTSRV) return lastServingProblem(participant, situation);
  // A node with a hung disk can't store its eviction, and so counts as offline although its server runs.
  const slow = situation.chain.nodes.find((node) => node.id === id)?.slow;
  const runs = !isDown || coordinator?.answered === true;
  if (slow !== undefined && runs && !drained) return slowProblem(participant, slow, situation);
  // A drained node was taken out on purpose. But the vote of a stopped server is missed.
  if (isDown && (!drained || coordinator !== undefined)) return downProblem(participant, situation);
  const low = isServing(member) || drained ? undefined : lowDisk(heard);
  if (low !== undefined) {
    // Deletions and compactions do not reach a member that is not fed.
    const steps = [step(`make room on the disk of ${id}, or enlarge it`)];
    const state = heard?.replica?.current
      ? 'it stops following before the disk is full'
      : 'it does not serve';
    return lasting('disk-low', id, `${low}; ${state}`, steps);
  }
  if (drained) return undefined;
  if (isReplica(member)) return replicaProblem(participant, situation);
  if (state === MemberState.WAITING) {
    const message = note === '' ? `${id} waits for its turn to join` : `${id} waits: ${note}`;
    return passing('node-waiting', id, message);
  }
  if (isFed(member)) return passing('node-joining', id, `${id} catches up: ${progressOf(heard)}`);
  if (heard !== undefined) return servingProblem(heard, situation);
  return passing(
    'node-silent',
    id,
    `${id} serves, and the coordinator that answers has not heard it yet`,
  );
}

function progressOf(heard: NodeStatus | undefined): string {
  const share = heard?.vitals?.transferShare;
  return share === undefined
    ? `${heard?.lag ?? 'some'} entries are missing`
    : `it has copied ${Math.floor(100 * share)} % of the data`;
}

function replicaProblem({ member, heard }: Participant, situation: Situation): Problem | undefined {
  const { id } = member;
  const hasSource = situation.participants.some((p) => isServing(p.member) && p.heard);
  if (!hasSource || heard?.replica?.current || !hasReplicas(heard?.version)) return undefined;
  const source = heard?.replica?.source;
  const how = source ? `${source} feeds it, and ${progressOf(heard)}` : 'nobody feeds it';
  const text = `wait; if this lasts, check the disk of ${id} and its network to the members`;
  return passing('replica-behind', id, `replica ${id} is not current: ${how}`, text);
}

const slowCauses: Readonly<Record<string, { readonly what: string; readonly check: string }>> = {
  disk: { what: 'needs # for a sync', check: 'disk' },
  process: {
    what: 'waits # for the processor',
    check: 'processor limit and the load on the machine',
  },
  network: { what: 'needs # for an answer', check: 'network link' },
  pauses: { what: 'stands still again and again, last for #', check: 'memory and the host' },
};

function slowProblem({ member }: Participant, slow: Slowness, situation: Situation): Problem {
  const { id, address, spare } = member;
  const { cause, delayMs, othersMs, probationSeconds } = slow;
  const { what = 'is late by #', check = 'machine' } = slowCauses[cause] ?? {};
  const measured = `${id} ${what.replace('#', `${delayMs} ms`)}; the others need at most ${othersMs} ms`;
  const repair = step(`check the ${check} of ${id}`);
  if (isServing(member)) return lasting('node-slow', id, measured, [repair]);
  const message = `${measured}. It is out of the chain until it has been well for ${probationSeconds} s more`;
  const add = clientCommand(
    situation,
    ['chain', 'add', ...(spare ? ['--spare'] : [])],
    [id, address],
  );
  return lasting('node-slow', id, message, [repair, step('or admit it at once', add)]);
}

function spaceProblems(situation: Situation): readonly Problem[] {
  const noSpace = noSpaceOf(situation.chain);
  const enlarge = noSpace.startsWith('the heap of ')
    ? 'restart the servers, one at a time, with a larger heap'
    : 'make room on the disks, enlarge them, or raise --quota-bytes';
  const steps = [
    step(enlarge),
    irreversible(
      'or delete keys, and then compact the history',
      clientCommand(situation, ['compact'], ['REVISION']),
    ),
  ];
  if (noSpace !== '') {
    return [lasting('no-space', '', `writes that add data are refused: ${noSpace}`, steps)];
  }
  return situation.participants.flatMap(({ member, heard }) => {
    const message = isServing(member) ? (lowDisk(heard) ?? lowQuota(heard)) : undefined;
    return message === undefined ? [] : lasting('disk-low', member.id, message, steps);
  });
}

function lowDisk(heard: NodeStatus | undefined): string | undefined {
  if (heard?.vitals === undefined) return undefined;
  const { diskRoomBytes = Infinity, diskFreeBytes, diskTotalBytes } = heard.vitals;
  if (diskRoomBytes >= Math.min(lowShare * diskTotalBytes, lowBytesMax)) return undefined;
  return `the disk of ${heard.id} has ${mebibytes(diskFreeBytes)} free, of which ${mebibytes(diskRoomBytes)} are left for writes`;
}

function lowQuota(heard: NodeStatus | undefined): string | undefined {
  const { dataBytes = 0, quotaBytes = 0 } = heard?.vitals ?? {};
  if (quotaBytes === 0 || dataBytes < (1 - lowShare) * quotaBytes) return undefined;
  return `the data of ${heard?.id} takes ${mebibytes(dataBytes)} of its quota of ${mebibytes(quotaBytes)}`;
}

export function mebibytes(bytes: number): string {
  return `${(bytes / 2 ** 20).toFixed(1)} MiB`;
}

function downProblem(participant: Participant, situation: Situation): Problem {
  const { member, isServer, coordinator } = participant;
  const { id, spare } = member;
  const removal = clientCommand(situation, [isServer ? 'member' : 'chain', 'remove'], [id]);
  const steps = [restart(id)];
  // A spare has no vote that could be lost with its disk.
  if (hasMajority(situation) && isServer && (!spare || coordinator !== undefined)) {
    steps.push(
      irreversible(
        `if its disk is lost, start ${id} with an empty --data-dir and its usual flags; without --cluster, add --replace`,
        processCommand('server', ...option('--replace', id)),
      ),
      irreversible(`if you no longer need ${id}, remove it and stop its service`, removal),
    );
  } else if (hasMajority(situation)) {
    steps.push(
      step(`if its disk is lost, start ${id} with an empty --data-dir`),
      step(`if you no longer need ${id}, remove it`, removal),
    );
  }
  const what = isServer ? 'server' : 'node';
  return lasting('node-silent', id, `${spare ? 'spare' : what} ${id} is down`, steps);
}

function servingProblem(heard: NodeStatus, { participants }: Situation): Problem | undefined {
  const { id, stuckMs, idleMs, activeEpoch } = heard;
  if (stuckMs > stuckMsMax) {
    const message = `for ${Math.floor(stuckMs / 1_000)} s ${id} has synced nothing, or cannot read what its successor needs`;
    return lasting('disk-stuck', id, message, [
      step(
        `check the disk and the log of ${id}, then restart it; it is evicted if another copy is healthy`,
      ),
    ]);
  }
  const down = participants.flatMap(({ member, isDown }) => (isDown ? [member.id] : []));
  const silent = heard.silentPeers.filter((peer) => !down.includes(peer));
  if (silent.length > 0) {
    const text = 'check the network between them; one of them will be evicted';
    return passing('peers-apart', id, `${id} does not hear ${silent.join(', ')}`, text);
  }
  if (idleMs <= idleMsMax) return undefined;
  const message = `${id} is still in epoch ${activeEpoch}: read leases that it granted have not expired`;
  return passing('node-idle', id, message, 'wait: writes continue when they have');
}

/** The problem passes if another copy serves. */
function damageProblem(
  { member }: Participant,
  { id, damage, outlier, store }: NodeStatus,
  situation: Situation,
): Problem {
  const serving = situation.participants.filter((p) => isServing(p.member));
  if (outlier !== '' && store === undefined && serving.length === 2) {
    const text = `upgrade both nodes: a release before ${firstReleaseWith.chosenCopies} can not check which is right`;
    return lasting('state-differs', outlier, `${id} found: ${damage}`, [step(text)]);
  }
  if (outlier !== '') {
    const text = `wait: ${outlier} is evicted and resynced; if it happens again, compare the logs with \`keychaindb log diff\``;
    return passing('state-differs', outlier, `${id} found: ${damage}`, text);
  }
  const isCopied = serving.some((p) => p.member !== member);
  if (isCopied || !isServing(member)) {
    const text = 'wait: it is evicted and resynced';
    return passing('store-damaged', id, `${id} has a damaged store: ${damage}`, text);
  }
  const message = `${id} has a damaged store, and is the last that serves: ${damage}`;
  // An empty member is no help: it would need the damaged record from this one.
  const down = situation.participants.filter((each) => each.isDown && !each.member.drained);
  const restarts = down.map((each) => restart(each.member.id));
  const spare = situation.participants.find((p) => p.member.spare && p.heard?.replica?.current);
  const longer = clientCommand(situation, ['chain', 'length'], ['2']);
  const copies = [
    ...(spare ? [step(`let ${spare.member.id}, which has a copy, step in`, longer)] : []),
    ...restarts,
  ];
  const backup = step(`${copies.length > 0 ? 'if no other copy is left, ' : ''}restore a backup`);
  return lasting('store-damaged', id, message, [...copies, backup]);
}

/** The chain waits for the store of one of the members that served last. */
function lastServingProblem({ member, substitute }: Participant, situation: Situation): Problem {
  const { id } = member;
  const recovery = hasMajority(situation) ? recoveryStep(situation) : [];
  if (substitute === undefined) {
    const message = `${id} is down, and no other copy of the newest data serves`;
    return lasting('last-serving', id, message, [restart(id), ...recovery]);
  }
  const directory = substitute.index === 0 ? 'an empty --data-dir' : 'another --data-dir';
  const message = `${id} runs with ${directory}, and the chain waits for the store that ${id} had (is its disk mounted?)`;
  const mount = step(`stop ${id}, mount its disk, and start it again`);
  return lasting('last-serving', id, message, [mount, ...recovery]);
}

/** Goes on with the best copy that is left. */
function recoveryStep(situation: Situation): Step[] {
  const { participants } = situation;
  const lost = participants.flatMap(({ member }) => (isServing(member) ? [member.id] : []));
  const waiting = participants.flatMap(({ heard, substitute }) => heard ?? substitute ?? []);
  const [best] = waiting.sort((a, b) => b.index - a.index);
  const condition = `if the data of ${lost.join(' and ')} is lost for good`;
  if (best === undefined) {
    return [step(`${condition}, restore a backup, or start any other member and run status again`)];
  }
  if (participants.some(({ member }) => member.id === best.id && isFed(member))) {
    return [step(`${condition}, restart ${best.id}, which has a copy, and run status again`)];
  }
  const down = participants.flatMap(({ member, isDown }) =>
    isDown && !isServing(member) ? member.id : [],
  );
  const starts = down.map((id) =>
    step(`${condition}, start ${id}, whose copy may be newer, and run status again`),
  );
  const result =
    best.index === 0
      ? 'restore a backup, or give up all data and continue with an empty store'
      : `continue with the copy of ${best.id}, and give up all writes after its revision ${best.revision}`;
  const words = ['chain', 'recover', ...option('--lose', lost.join())];
  const last = down.length > 0 ? `if the data of ${down.join(' and ')} is lost, too` : condition;
  return [
    ...starts,
    irreversible(`${last}, ${result}`, clientCommand(situation, words, [best.id])),
  ];
}

function isFed({ state }: Member): boolean {
  return state === MemberState.SYNCING || state === MemberState.JOINING;
}

/** @param server the id of the server that the coordinator runs in; its node has no problem */
function coordinatorProblem(
  { id: ownId, address, answered, learner, lag, copy }: CoordinatorStatus,
  server: string | undefined,
  situation: Situation,
): Problem | undefined {
  const id = server ?? ownId;
  const name = server === undefined ? `coordinator ${id}` : `the coordinator of server ${id}`;
  if (!answered && server !== undefined) {
    const text = `check that the other servers can reach ${address}, then restart ${id}`;
    const message = `server ${id} runs, but does not answer at ${address}`;
    return lasting('coordinator-silent', id, message, [step(text)]);
  }
  if (!answered) {
    const start = restart(id);
    const remove = irreversible(
      `if its disk is lost, remove ${id}, and add a coordinator with another id`,
      clientCommand(situation, ['cluster', 'remove'], [id]),
    );
    const steps = hasMajority(situation) ? [start, remove] : [start];
    return lasting('coordinator-silent', id, `${name} does not answer`, steps);
  }
  if (copy !== undefined) {
    const text =
      'stop the copy: two votes of one id can elect two leaders. Start it under another --id, with an empty --data-dir and --join';
    return lasting(
      'coordinator-copied',
      id,
      `a second process runs as ${name}, on a copy of its data directory (${copy})`,
      [step(text)],
    );
  }
  if (learner)
    return passing('coordinator-learning', id, `${name} catches up, and has no vote yet`);
  if (lag <= lagMax) return undefined;
  const text = `wait; if the number grows, check the disk and the log of ${id}`;
  return passing('coordinator-behind', id, `${name} lacks ${lag} entries`, text);
}

function groupProblems(situation: Situation): readonly Problem[] {
  const { leader, coordinators } = situation.cluster;
  const what = hasServers(situation) ? 'servers' : 'coordinators';
  const voters = coordinators.filter(({ learner }) => !learner);
  const running = voters.filter(({ answered }) => answered);
  const [survivor] = running;
  if (2 * running.length <= voters.length && survivor !== undefined) {
    const message = `no quorum: ${running.length} of ${voters.length} voting ${what} run. No member can be evicted, so writes wait for any member that is down`;
    const start = step(`start the ${what} that are down, until ${(voters.length >> 1) + 1} run`);
    return [lasting('no-leader', '', message, [start, restoreStep(survivor, situation)])];
  }
  if (leader === '') {
    const text = `wait for the election; if it does not end, check the network between the ${what}`;
    return [
      lasting('no-leader', '', `the ${what} have no leader: the chain cannot change`, [step(text)]),
    ];
  }
  if (coordinators.length > 2) return [];
  // A server that joined a full group takes a free vote only when it starts.
  const voteless = situation.participants.flatMap(({ member, isServer, coordinator }) =>
    isServer && coordinator === undefined && !member.spare && isServing(member) ? member.id : [],
  );
  if (voteless.length > 0) {
    const message = `no coordinator runs in ${voteless.join(', ')}, and fewer than three tolerate no failure`;
    const text = `if this lasts, restart ${voteless.join(', ')}, one at a time: with --cluster or --join, a server takes a free vote`;
    return [lasting('coordinators-few', '', message, [step(text)])];
  }
  // Serving spares look like a cluster that tolerates a failure, but they have no vote.
  const looksSafe =
    hasServers(situation) &&
    situation.participants.some(({ member }) => member.spare && isServing(member));
  if (coordinators.length !== 2 && !(coordinators.length === 1 && looksSafe)) return [];
  const message =
    coordinators.length === 2
      ? `two ${what} tolerate no failure; three tolerate one`
      : 'only one server has a vote: if it fails, no spare can take its place';
  const length = situation.chain.view?.length ?? 0;
  const add = addition('coordinator', situation);
  const isSpareNext = hasServers(situation) && length > 0 && length <= coordinators.length;
  const first = isSpareNext ? 'raise `chain length`, since a spare runs no coordinator; then ' : '';
  return [lasting('coordinators-few', '', message, [{ ...add, text: first + add.text }])];
}

/** Founds a new group of coordinators at a survivor. */
function restoreStep({ id, address, term }: CoordinatorStatus, situation: Situation): Step {
  if (hasServers(situation)) {
    const text = 'if they are lost for good, go on with the servers that are left';
    return irreversible(text, clientCommand(situation, ['recover'], []));
  }
  const newId = `restored-${term}`;
  const restore = ['cluster', 'restore', '--from', 'OLD', '--data-dir', 'DIR'];
  const text =
    `if their disks are lost, stop all coordinators. At ${id}, whose --data-dir is DIR, move DIR to OLD and run this command. ` +
    `Then start ${id} with --id ${newId} --initial-cluster ${newId}=${address}, and add coordinators`;
  return irreversible(
    text,
    commandLine([...restore, '--id', newId, '--listen', address, '--lossy']),
  );
}

/** @param known the problems of single members */
function chainProblems(situation: Situation, known: readonly Problem[]): readonly Problem[] {
  const { members = [], length = 0 } = situation.chain.view ?? {};
  if (members.length === 0) {
    const steps = hasServers(situation) ? [step('wait')] : [addition('node', situation)];
    return [lasting('no-chain', '', 'the chain has no member', steps)];
  }
  const serving = members.filter(isServing).length;
  const explained = situation.participants.filter(
    ({ member, isServer }) =>
      isServer && !isServing(member) && known.some(({ id }) => id === member.id),
  );
  if (serving + explained.length >= length) return [];
  const message = `${serving} of ${length} ${hasServers(situation) ? 'servers' : 'nodes'} serve`;
  const shorten = clientCommand(situation, ['chain', 'length'], [String(serving)]);
  const steps = [addition('node', situation), step('or accept the shorter chain', shorten)];
  return [lasting('chain-short', '', message, steps)];
}
