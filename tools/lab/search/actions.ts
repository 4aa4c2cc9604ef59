import { assert } from '../../../src/base/assert.js';
import { MemberState } from '../../../src/gen/keychaindb/v1/coordinator.js';
import { isEligible, servingOf, sparesOf } from '../../../src/model/view.js';
import { checkWorld, mustRestore } from './invariants.js';
import type { FirstWorld, World } from './world.js';

/** How often each action may be taken on one path; an action that isn't named is never taken. */
export interface Budget {
  readonly write?: number;
  /** A write that raises no revision. */
  readonly writeNothing?: number;
  /** The newest write's request once more, at the present head. */
  readonly retry?: number;
  readonly read?: number;
  /** A read of a whole state (R20). */
  readonly range?: number;
  /** A read that asks for the newest revision (R21). */
  readonly newest?: number;
  /** Of the lease that the action `grant` has made (R25, R26). */
  readonly keepalive?: number;
  /** Enough ticks for a checkpoint of this lease. */
  readonly wait?: number;
  readonly evict?: number;
  readonly reorder?: number;
  readonly tick?: number;
  readonly crash?: number;
  readonly restart?: number;
  /** `chain recover`, once all serving members are dead. */
  readonly recover?: number;
  /** `chain min-copies 1`. */
  readonly lower?: number;
  readonly startSync?: number;
  /** A whole join in one action, as far as it gets. */
  readonly join?: number;
  readonly report?: number;
  readonly hold?: number;
  readonly release?: number;
}

/** The start of a search, and the actions that its adversary may take; every way within `depth` actions is searched. */
export interface Scenario extends FirstWorld {
  readonly name: string;
  /** Actions before the search begins, each as an action's text. */
  readonly first?: readonly string[];
  readonly budget: Budget;
  /** Channels that may be held, by the beginning of their names; without it every channel may be. */
  readonly channels?: readonly string[];
  readonly depth: number;
}

/**
 * Every action that is possible here and within the budget. Two holds in a row lead to the same state in either order, so
 * only one order is tried: `last` is the action before.
 */
export function actionsOf(
  world: World,
  { budget, channels, spares, ofServers }: Scenario,
  last = '',
): readonly string[] {
  const actions: string[] = [];
  const may = (what: keyof Budget): boolean => (world.spent.get(what) ?? 0) < (budget[what] ?? 0);
  const live = [...world.processes].filter(([, { alive }]) => alive).map(([id]) => id);
  if (may('tick')) actions.push('tick');
  if (may('lower')) actions.push('lower');
  if (may('wait')) actions.push('wait');
  for (const id of live) {
    const { state } = world.process(id);
    if (state.active === undefined || state.removed) continue;
    const serving = servingOf(state.active).map((m) => m.id);
    if (may('write') && serving[0] === id) actions.push(`write ${id}`);
    if (may('retry') && serving[0] === id && world.ghost.seq > 1) actions.push(`retry ${id}`);
    if (may('keepalive') && serving[0] === id) actions.push(`keepalive ${id}`);
    if (may('writeNothing') && serving[0] === id) actions.push(`writeNothing ${id}`);
    // Scenarios with spares read only at these nodes, also after a promotion.
    if (!(spares ?? serving).includes(id)) continue;
    for (const read of ['read', 'range', 'newest'] as const) {
      if (may(read)) actions.push(`${read} ${id}`);
    }
  }
  if (may('reorder')) {
    const order = servingOf(world.membership.view).map((m) => m.id);
    for (const other of ordersOf(order)) {
      if (other.join() !== order.join()) actions.push(`reorder ${other.join()}`);
    }
  }
  for (const { id, state } of world.membership.view.members) {
    if (may('evict') && mayEvict(world, id)) actions.push(`evict ${id}`);
    if (may('crash') && live.includes(id) && state !== MemberState.SYNCING) {
      actions.push(`crash ${id}`);
    }
  }
  for (const [id, { alive, state }] of world.processes) {
    // Only with a minimum does the store of an evicted node matter. Its next incarnation waits for the disk.
    const isSettled = state.removed && state.ledger.synced.index === state.ledger.last.index;
    const isOver = !alive || (isSettled && ofServers === true);
    if (may('restart') && isOver) actions.push(`restart ${id}`);
  }
  for (const { id, state } of world.membership.view.others) {
    if (state !== MemberState.WAITING || !live.includes(id)) continue;
    const isFree = world.membership.view.members.every((m) => m.state === MemberState.SERVING);
    if (may('startSync') && isFree) actions.push(`startSync ${id}`);
    if (may('join') && isFree) actions.push(`join ${id}`);
    if (!mayReinstate(world, id)) continue;
    actions.push(`${may('recover') ? 'recover' : 'reinstate'} ${id}`);
  }
  if (world.membership.pending !== undefined) actions.push('apply');
  else if (may('report') && world.report !== undefined) actions.push('report');
  if (may('hold')) {
    const all = channelsOf(world);
    for (const channel of all.slice(all.findIndex((each) => last === `hold ${each}`) + 1)) {
      const isMeant = channels?.some((part) => channel.startsWith(part)) ?? true;
      if (isMeant && !world.held.has(channel)) actions.push(`hold ${channel}`);
    }
  }
  if (may('release')) for (const channel of world.held) actions.push(`release ${channel}`);
  return actions;
}

/** R10: a coordinator may suspect any member while another serving member is heard. */
function mayEvict(world: World, id: string): boolean {
  return world.membership.servingBut(id).some((m) => world.isHeard(m));
}

/** R10: if no serving member is heard, a node with the store of a serving member goes on alone. An eligible one may at any time (C4). */
function mayReinstate(world: World, id: string): boolean {
  if (isEligible(world.membership.view, world.process(id).state.self)) return true;
  const serving = servingOf(world.membership.view);
  const isAnyHeard = serving.some((m) => world.isHeard(m));
  return serving.length > 0 && !isAnyHeard && world.process(id).alive;
}

function ordersOf(ids: readonly string[]): readonly (readonly string[])[] {
  if (ids.length <= 1) return [ids];
  return ids.flatMap((first) =>
    ordersOf(ids.filter((id) => id !== first)).map((rest) => [first, ...rest]),
  );
}

/** Channels that can be held: views to a node, messages between members, and the syncs of a disk. */
function channelsOf(world: World): readonly string[] {
  const ids = [...world.processes.keys()];
  const channels = ids.map((id) => `view ${id}`);
  const chain = world.membership.view.members.map((m) => m.id);
  for (let i = 0; i + 1 < chain.length; i += 1) {
    channels.push(`data ${chain[i]}>${chain[i + 1]}`, `ack ${chain[i + 1]}>${chain[i]}`);
  }
  for (const { id } of sparesOf(world.membership.view)) {
    for (const other of ids.filter((each) => each !== id)) {
      channels.push(
        `data ${other}>${id}`,
        `replicaQuery ${id}>${other}`,
        `replicaAnswer ${other}>${id}`,
      );
    }
  }
  for (const a of ids) {
    for (const b of ids) {
      if (a < b) channels.push(`promise ${a}-${b}`);
      if (a !== b) {
        channels.push(`watermarkQuery ${a}>${b}`, `watermarkAnswer ${a}>${b}`, `stopped ${a}>${b}`);
        channels.push(`committed ${a}>${b}`);
      }
    }
    channels.push(`disk ${a}`);
  }
  return channels;
}

/** Long enough for a boot wait or a promise. */
const ticksToActivate = 4;

function join(world: World, id: string): void {
  const then = (): void => {
    world.settle();
    checkWorld(world);
  };
  world.membership.startSync(world.process(id).state.self);
  for (let ticks = 0; ticks < ticksToActivate; ticks += 1) {
    then();
    world.tick();
  }
  for (then(); world.report !== undefined; then()) {
    world.membership.hear(world.report);
    world.membership.decidePending();
  }
}

/** What each action does. */
const verbs: Readonly<Record<string, (world: World, what: string) => void>> = {
  tick: (world) => world.tick(),
  wait: (world) => world.wait(),
  grant: (world, id) => world.grant(id),
  keepalive: (world, id) => world.keepalive(id),
  write: (world, id) => world.write(id),
  writeNothing: (world, id) => world.writeNothing(id),
  retry: (world, id) => world.write(id, true),
  read: (world, id) => world.read(id),
  range: (world, id) => world.range(id),
  newest: (world, id) => world.newest(id),
  evict: ({ membership }, id) => membership.evict(id),
  reorder: ({ membership }, ids) => membership.reorder(ids.split(',')),
  lower: ({ membership }) => membership.setMinCopies(1),
  crash: (world, id) => world.crash(id),
  restart: (world, id) => world.restart(id),
  reinstate: (world, id) => world.membership.reinstate(world.process(id).state.self),
  recover: (world, id) => world.recover(id),
  startSync: (world, id) => world.membership.startSync(world.process(id).state.self),
  join: (world, id) => join(world, id),
  report: ({ membership, report }) => {
    // A script that went on without its report would search a chain that nobody joins.
    assert(report !== undefined, 'the tail has a report');
    membership.hear(report);
  },
  apply: ({ membership }) => membership.decidePending(),
  restore: (world) => mustRestore(world),
  hold: ({ held }, channel) => held.add(channel),
  release: ({ held }, channel) => held.delete(channel),
};

/** Takes an action. Every message that isn't held arrives, and the invariants must hold. */
export function perform(world: World, action: string): void {
  const [verb = '', ...rest] = action.split(' ');
  const does = verbs[verb];
  if (does === undefined) throw new Error(`no such action: ${action}`);
  world.spent.set(verb, (world.spent.get(verb) ?? 0) + 1);
  does(world, rest.join(' '));
  world.settle();
  checkWorld(world);
}
