import { commandLine, option } from '../../base/shell-command.js';
import { promiseMs } from '../../base/timing.js';
import { type Member, MemberState } from '../../gen/keychaindb/v1/coordinator.js';
import {
  awaitsPromotion,
  isEligible,
  isFed,
  isShort,
  mayEnter,
  mayReinstate,
  olderProgram,
} from '../../model/view.js';
import type { Facts } from './facts.js';
import { stayingMembers } from './leavers.js';
import { hasFailed, isBroken, linksTo } from './links.js';
import { lengthOf, outsideZones, wantedSpares } from './standby.js';
import { isOfLineage, lacksRoom, readsRecords } from './stores.js';

/*
 * R9: who gets the place behind the tail. Every waiting node catches up outside the chain (R32), so the place is given only to a node
 * that needs it for a moment. One table says what keeps a node out: the leader decides by it, and `status` shows it.
 */

/** Says for people what keeps the node out; false or '' if this does not. */
type Rule = (node: Member, facts: Facts) => string | false;

const rules = {
  drained: ({ drained }, { view }) =>
    drained && !isShort(view) && 'drained: it is admitted when it is restarted, or added again',
  learner: ({ id, learner }, { view }) =>
    learner === true &&
    `a learner: it joins when its copy is current${awaitsPromotion(view, id) ? ', and `etcdctl member promote` has run' : ''}`,
  'older-program': (node, { state, view }) =>
    !readsRecords(state, node, view) &&
    `${olderProgram}: start ${node.id} with the program of the other nodes`,
  'no-source': whyNoSource,
  'other-lineage': (node, { state, view }) =>
    !isOfLineage(state, node, view.lineage) &&
    'its store is from before the chain was recovered: it is emptied first',
  // While its old incarnation has its place, the node may yet have to go on alone (R10).
  'former-process': (node, { view }) =>
    view.members.some((m) => m.id === node.id && m !== node) &&
    'its former process is still in the chain',
  'longer-log': (node, facts) =>
    facts.isLonger(node) && 'its log is the longest: the chain goes on from its store',
  'older-source': whyOlderSource,
  opening: (_, { unproven, awaited }) =>
    unproven !== undefined &&
    awaited !== undefined &&
    `${awaited.id} is opening its store, which may have the longest log`,
  // Zones never keep out a store that the minimum needs.
  'other-zone': (node, { view }) => !mayEnter(view, node) && !isShort(view) && outsideZones(view),
  'not-needed': (node, facts) =>
    node.spare && !isFed(node) && !isWanted(node, facts) && 'a spare: the chain is long enough',
  'no-space': (node, facts) => lacksRoom(facts, node) && 'its disk is short of space',
  backoff: whyHeldBack,
  'unproved-link': whyUnproved,
  unreachable: whyUnreachable,
  behind: (node, facts) =>
    !facts.isCurrent(node) && `it lacks ${facts.lagOf(node)} entries, and catches up first`,
} satisfies Record<string, Rule>;

export interface Obstacle {
  readonly kind: keyof typeof rules;
  readonly why: string;
}

/** What keeps a node that is heard from serving, the weightiest first. */
export function obstaclesOf(node: Member, facts: Facts): readonly Obstacle[] {
  return Object.entries<Rule>(rules).flatMap(([kind, rule]) => {
    const why = rule(node, facts);
    return why ? { kind: kind as Obstacle['kind'], why } : [];
  });
}

/** The waiting nodes that are heard. */
export function waitingNodes({ view, hears }: Facts): readonly Member[] {
  return view.others.filter((m) => m.state === MemberState.WAITING && hears(m));
}

/**
 * The node that gets the place next. A node that has failed there comes after the others. So does a store that remembers longer read
 * leases than this cluster's (R5): it keeps the others out until it may serve.
 */
export function nextToJoin(facts: Facts): Member | undefined {
  const { view, state, timing } = facts;
  const usualMs = Math.ceil(promiseMs(timing.readLeaseMs, timing.drift));
  const spares = sparesWanted(facts);
  const keysOf = (m: Member): readonly number[] => [
    Math.max(0, state.losses.failedAt(m.id)),
    Number(!facts.isCurrent(m)),
    Number(!isEligible(view, m)),
    Number((facts.beatOf(m)?.bootWaitMs ?? 0) > usualMs),
    m.spare ? 1 + spares.indexOf(m) : 0,
    facts.lagOf(m),
  ];
  const ready = waitingNodes(facts).filter((m) => obstaclesOf(m, facts).length === 0);
  return ready.sort((a, b) => compareLists(keysOf(a), keysOf(b)))[0];
}

function compareLists(a: readonly number[], b: readonly number[]): number {
  return a.map((key, at) => key - (b[at] ?? 0)).find((difference) => difference !== 0) ?? 0;
}

function whyNoSource(node: Member, facts: Facts): string {
  if (facts.serving.length === 0 || facts.isServed) return '';
  const why = mayReinstate(facts.view, node) ? facts.olderCopy(node) : '';
  return why === ''
    ? 'no serving node is heard that could feed it'
    : `its store is an older copy: ${why}`;
}

/** R10: a view does not become full on a store that is known to lack acknowledged writes. */
function whyOlderSource(_: Member, facts: Facts): string {
  const { unproven, view, serving } = facts;
  const why = unproven && facts.olderCopy(unproven);
  if (!why) return '';
  const eligible = view.eligible?.stores.map(({ id }) => id).join(' or ');
  const lose = option('--lose', serving.map(({ id }) => id).join());
  const recover = commandLine(['chain', 'recover', ...lose], ['NODE']);
  return `the store of ${unproven.id} is an older copy: ${why}. Start ${eligible}; if that data is lost for good: ${recover}`;
}

/** In a short view no spare is worth waiting for because of its zone. */
function isWanted(spare: Member, facts: Facts): boolean {
  const { view } = facts;
  if (isShort(view)) return view.length > 0 || isEligible(view, spare);
  return sparesWanted(facts, [spare]).length > 0;
}

function sparesWanted(facts: Facts, nodes = waitingNodes(facts)): readonly Member[] {
  return wantedSpares(
    stayingMembers(facts),
    lengthOf(facts.view),
    nodes.filter(({ spare }) => spare),
    {
      isCurrent: (m) => facts.isCurrent(m),
      wasSlow: ({ id }) => facts.state.slow.mayRelapse(id, facts.now),
    },
  );
}

/** N3. */
function whyHeldBack({ id }: Member, { hasCopies, state: { losses, slow }, now }: Facts): string {
  const [lostMs, slowMs] = [losses.heldMs(id, now), slow.heldMs(id, now)];
  if (!hasCopies || lostMs + slowMs === 0) return '';
  const seconds = Math.ceil(Math.max(lostMs, slowMs) / 1_000);
  const cause = slowMs > lostMs ? 'slow' : losses.evictionOf(id)?.cause;
  return `it was evicted (${cause}): held back for ${seconds} s`;
}

/** N2, N3. While copies are missing, a link that works now is good enough, and a short view has nothing to lose. */
function whyUnproved(node: Member, facts: Facts): string {
  const { view, serving, links, hasCopies } = facts;
  const beat = facts.beatOf(node);
  if (isShort(view) || beat?.vitals?.links === undefined) return '';
  if (hasCopies && beat.seenEpoch !== view.epoch) return 'it has not seen the newest view yet';
  // A member whose links flap may be unable to leave before another node serves. It must not keep that node out.
  const excused = links.worst.map(({ id }) => id);
  const unproved = linksTo(serving, beat).filter(
    (link) => isBroken(link) || (hasCopies && !excused.includes(link.peer)),
  );
  if (unproved.length === 0) return '';
  return `it has yet to prove its link to ${unproved.map(({ peer }) => peer).join(' and ')}`;
}

/** N2: each member asks a JOINING node for its promise, on a stream that the member dials. Until it gets one, no write is committed. */
function whyUnreachable(node: Member, { view, serving, beatOf }: Facts): string {
  const lacksDial = (member: Member): boolean => {
    const beat = beatOf(member);
    if (beat?.vitals?.links === undefined) return false;
    // A member reports only on the incarnations that it has seen. The node's own probes decide whether a link owes a proof.
    const isUnknown = beat.seenEpoch !== view.epoch;
    return isUnknown || linksTo([node], beat).some((link) => isBroken(link) || !hasFailed(link));
  };
  const ids = isShort(view) ? [] : serving.filter(lacksDial).map(({ id }) => id);
  const have = ids.length === 1 ? 'has' : 'have';
  return ids.length === 0 ? '' : `${ids.join(' and ')} ${have} not reached it at ${node.address}`;
}
