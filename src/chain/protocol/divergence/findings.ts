import { fromMapKey, toHex, toMapKey } from '../../../base/bytes.js';
import type { Disputed } from '../../../gen/keychaindb/v1/chain.js';
import { type Member, Standing, type StoreHealth } from '../../../gen/keychaindb/v1/coordinator.js';
import type { StoredFindings } from '../../../gen/keychaindb/v1/store.js';
import { leasePrefix, objectPrefix, parseLeaseKey } from '../../../log/engine/keys.js';
import { nameOf } from '../../../log/engine/record.js';
import type { Kinds, Rules } from '../../../log/loop/subscribers.js';

/* What a node knows about its own store (R18): damage, and the parts in which another store differs. Never changed in place. */

/** Keys of the store as `toMapKey` gives them: from the first one up to, and without, the second. */
export interface StatePart {
  readonly from: string;
  readonly to: string;
}

/** Names one store of one node. A resynced node has another store, so a dispute ends with the store that caused it. */
export type StoreName = string;

export function storeNameOf({ id, storeId }: Pick<Member, 'id' | 'storeId'>): StoreName {
  return `${id}/${toHex(storeId)}`;
}

export function nodeOf(store: StoreName): string {
  return store.slice(0, store.lastIndexOf('/'));
}

/** Evidence against the own store. */
export interface StoreDamage {
  readonly what: string;
  /** The own id if the store is outvoted; empty: a record can't be read, or contradicts the log. */
  readonly outlier: string;
  /** Wrong, although the checksums match: no read would notice it. */
  readonly parts?: readonly StatePart[] | undefined;
}

/** A part of the state in which this store differs from others. */
export interface Dispute extends StatePart {
  /** In which the difference was found. */
  readonly epoch: number;
  /** The stores that existed then. A later copy only repeats its source. */
  readonly voters: readonly StoreName[];
  /** Stores that differ from this one. Never empty. */
  readonly rivals: readonly StoreName[];
  /** Serving members that were equal to this store at the last poll. */
  readonly allies: readonly StoreName[];
  /** An operator has chosen this side. */
  readonly isChosen: boolean;
  readonly standing: Standing;
  /** A rival that says that its side is upheld. The next poll tells whether the two still differ. */
  readonly outvotedBy?: StoreName | undefined;
  /** The number of the first self-check that begins after this node learned of the dispute. */
  readonly check: number;
  /** Polls in a row in which all stores had passed their checks, and this side had no majority. */
  readonly undecidedPolls: number;
  /** When the next poll is due, in monotonic milliseconds, and its first key: a large part takes several rounds. */
  readonly pollAt: number;
  readonly pollFrom: string;
}

export interface Findings {
  readonly damage: StoreDamage | undefined;
  /** The damage that an earlier incarnation has found. A self-check confirms or clears it. */
  readonly suspicion: StoreDamage | undefined;
  readonly disputes: readonly Dispute[];
  /** The numbers of the newest self-check that is wanted, and of the newest one that has passed. */
  readonly checksWanted: number;
  readonly checksPassed: number;
  /** Wall clock at the end of the last scrub or self-check that passed; 0: none has. */
  readonly checkedAt: number;
}

export type FindingsEvent = Kinds<{
  DamageFound: { damage: StoreDamage };
  /** `isNews`: more has changed than the schedule of the polls. */
  DisputesChanged: { disputes: readonly Dispute[]; isNews: boolean };
  /** `check`: the number of the self-check; 0: it was a scrub. */
  StoreChecked: { check: number; wall: number };
}>;

export const findingsRules: Rules<{ findings: Findings }, FindingsEvent> = {
  DamageFound: (node, { damage }) => (node.findings = { ...node.findings, damage }),
  DisputesChanged: (node, { disputes }) => {
    const checksWanted = Math.max(node.findings.checksWanted, ...disputes.map((d) => d.check));
    node.findings = { ...node.findings, disputes, checksWanted };
  },
  StoreChecked: (node, { check, wall: checkedAt }) => {
    const { suspicion, checksPassed } = node.findings;
    node.findings = {
      ...node.findings,
      suspicion: check > 0 ? undefined : suspicion,
      checksPassed: Math.max(checksPassed, check),
      checkedAt,
    };
  },
};

export function partOf({ from, to }: Pick<Disputed, 'from' | 'to'>): StatePart {
  return { from: toMapKey(from), to: toMapKey(to) };
}

/** A dispute that this node has just learned of, or has found on its disk. */
export function disputeOf(message: Disputed, check: number): Dispute {
  const { epoch, voters, rivals, allies, chosen: isChosen } = message;
  const part = partOf(message);
  return {
    ...{ ...part, epoch, voters, rivals, allies, isChosen, check },
    standing: isChosen ? Standing.UPHELD : Standing.CHECKING,
    ...{ undecidedPolls: 0, pollAt: Number.NEGATIVE_INFINITY, pollFrom: part.from },
  };
}

export function messageOf(
  dispute: StatePart & Pick<Dispute, 'epoch' | 'voters' | 'rivals' | 'allies' | 'isChosen'>,
): Disputed {
  const { epoch, voters, rivals, allies, isChosen: chosen } = dispute;
  return { ...keysOf(dispute), epoch, voters, rivals, allies, chosen };
}

function keysOf({ from, to }: StatePart): Pick<Disputed, 'from' | 'to'> {
  return { from: fromMapKey(from), to: fromMapKey(to) };
}

/** The findings of a new incarnation. It checks its store again if an earlier one had doubts. */
export function findingsFrom(stored: StoredFindings | undefined): Findings {
  const { damage = '', damagedParts = [], disputes = [], checkedAt = 0 } = stored ?? {};
  const suspicion = { what: damage, outlier: '', parts: damagedParts.map(partOf) };
  return {
    damage: undefined,
    suspicion: damage === '' ? undefined : suspicion,
    disputes: disputes.map((each) => disputeOf(each, 1)),
    checksWanted: damage === '' && disputes.length === 0 ? 0 : 1,
    checksPassed: 0,
    checkedAt,
  };
}

export function storedOf(findings: Findings, isCopy: boolean): StoredFindings {
  const { damage, suspicion, disputes, checkedAt } = findings;
  const { what = '', parts = [] } = damage ?? suspicion ?? {};
  const damagedParts = parts.map(keysOf);
  return { damage: what, damagedParts, disputes: disputes.map(messageOf), checkedAt, isCopy };
}

/** For heartbeats. */
export function healthOf({ suspicion, disputes, checkedAt }: Findings): StoreHealth {
  return {
    checkedAt,
    suspicion: suspicion?.what ?? '',
    disputes: disputes.map((dispute) => ({
      part: describePart(dispute),
      standing: dispute.standing,
      allies: dispute.allies.map(nodeOf),
      rivals: dispute.rivals.map(nodeOf),
    })),
  };
}

const kinds: Readonly<Record<string, string>> = {
  o: 'keys',
  p: 'users and roles',
  q: 'tokens',
  r: 'leases',
  s: 'the sessions of clients',
};

/** A part for people. */
export function describePart({ from, to }: StatePart): string {
  const [first, end] = [fromMapKey(from), fromMapKey(to)];
  if (first[0] === objectPrefix[0] && to === `${from}\0`) return `key ${nameOf(first).slice(2)}`;
  const isLease = first[0] === leasePrefix[0] && first.length === 9 && end.length === 9;
  const id = isLease ? BigInt(parseLeaseKey(first).id) : undefined;
  if (id !== undefined && BigInt(parseLeaseKey(end).id) === id + 1n) return `lease ${id}`;
  const covered = Object.keys(kinds).filter((kind) => kind >= from.charAt(0) && kind < to);
  const what = covered.map((kind) => kinds[kind]).join(', ');
  if (from.length === 1 && to.length === 1) return what;
  return `${what} between the records ${nameOf(first)} and ${nameOf(end)}`;
}

const standings: Partial<Record<Standing, string>> = {
  [Standing.CHECKING]: 'the nodes check their stores',
  [Standing.TIED]: 'no evidence says which is right: see `keychaindb status`',
  [Standing.UPHELD]: 'this side is upheld',
};

/** For the log of the process. */
export function describeDispute(dispute: Dispute): string {
  const rivals = dispute.rivals.map(nodeOf).join(' and ');
  return `this store differs from that of ${rivals} in ${describePart(dispute)}: ${standings[dispute.standing]}`;
}
