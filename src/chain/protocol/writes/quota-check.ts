import { fromMapKey, toMapKey } from '../../../base/bytes.js';
import type { Claim } from '../../../model/auth/claim.js';
import {
  intersectionOf,
  keysWithPrefix,
  type NameRange,
  namesOf,
  rangeOfPrefix,
} from '../../../model/operations/key-range.js';
import type { Size } from '../../../model/operations/key-state.js';
import { type QuotaTable, quotaTableOf, type Scope } from '../../../model/operations/quota.js';
import { recordBytesOf, recordOverheadBytesMax } from '../../../model/operations/record-bytes.js';
import {
  deletedRangesOf,
  type LogRecord,
  type Write,
  writesOf,
} from '../../../model/operations/records.js';
import { creditBytesMax } from '../limits.js';
import type { Refusal } from '../messages.js';
import type { Charged, Credits, NodeState } from '../state.js';
import { type DecidedState, type DraftedWrites, NewestSizes } from './newest-sizes.js';
import { whyNotPermitted } from './permission.js';
import { type Change, whyBeyondQuota } from './quota-limits.js';

/*
 * Q3: the head keeps no running totals. It measures a prefix, and then charges each put as if it created its key. So the charged figures
 * are never below the true ones, and what is left of the quota, the credit, is safe to spend. A write that needs more makes the head
 * measure again. For the rest of that block it charges exactly, so every refusal rests on exact figures.
 *
 * Entries that the head makes by itself only delete keys, so they need no charge.
 */

/** Bytes that a credit takes in memory besides its prefix, about. */
const creditOverheadBytes = 128;

/** The writes of one record within one limited prefix. */
interface Share {
  readonly scope: Scope;
  readonly writes: (readonly [name: string, write: Write])[];
}

/** A record, and the state that it was decided on. */
export interface DecidedRecord extends DecidedState {
  readonly record: LogRecord;
  /** Of the data after the record. */
  readonly revision: number;
  readonly claim?: Claim | undefined;
}

export function noCredits(): Credits {
  return { epoch: 0, usersRevision: 0, lastIndex: 0, round: 0, charged: new Map(), bytes: 0 };
}

/** Checks the records of one block. */
export class QuotaCheck {
  readonly #state: NodeState;
  readonly #drafted: DraftedWrites;
  readonly #table: QuotaTable;
  /** The staged and drafted keys of each limited prefix. The first measurement sorts them in, so that no later one walks them all. */
  #uncommitted: Map<string, Set<string>> | undefined;

  constructor(state: NodeState, drafted: DraftedWrites) {
    this.#state = state;
    this.#drafted = drafted;
    this.#table = quotaTableOf(state.ledger.users);
    beginBlock(state);
  }

  /** Refuses a record, or charges it to all its prefixes. Then it must be drafted. */
  admit(decided: DecidedRecord): Refusal | undefined {
    const shares = this.#sharesOf(decided.record);
    const charges: (readonly [Charged, Size])[] = [];
    for (const share of shares) {
      const charge = this.#roughCharge(share) ?? this.#exactCharge(share, decided);
      if ('reason' in charge) return charge;
      charges.push(charge);
    }
    for (const [charged, { keys, bytes }] of charges) {
      charged.keys += keys;
      charged.bytes += bytes;
    }
    const uncommitted = this.#uncommitted;
    if (uncommitted !== undefined)
      for (const { scope, writes } of shares)
        for (const [name] of writes) addTo(uncommitted, scope, name);
    // A deleted range may cover prefixes in which the record writes no single key.
    if (deletedRangesOf(decided.record).length > 0) this.#state.credits.round += 1;
    return undefined;
  }

  #sharesOf(record: LogRecord): readonly Share[] {
    const shares = new Map<string, Share>();
    for (const write of writesOf(record)) {
      const name = toMapKey(write.key);
      for (const scope of this.#table.scopesOf(name)) {
        const share = shares.get(scope.prefix);
        if (share === undefined) shares.set(scope.prefix, { scope, writes: [[name, write]] });
        else share.writes.push([name, write]);
      }
    }
    return [...shares.values()];
  }

  /** Undefined: the credit is unknown or too small, or the figures must stay exact. */
  #roughCharge({ scope, writes }: Share): readonly [Charged, Size] | undefined {
    const { credits } = this.#state;
    const charged = credits.charged.get(scope.prefix);
    if (charged?.round === credits.round) return undefined;
    const most = { keys: 0, bytes: 0 };
    for (const [name, { value }] of writes) {
      if (value === undefined) continue;
      most.keys += 1;
      most.bytes += name.length + value.length + recordOverheadBytesMax;
    }
    if (most.keys === 0) return [charged ?? { ...most, round: 0 }, most];
    if (charged === undefined) return undefined;
    const { maxKeys = Infinity, maxBytes = Infinity } = scope.quota;
    const fits = charged.keys + most.keys <= maxKeys && charged.bytes + most.bytes <= maxBytes;
    return fits ? [charged, most] : undefined;
  }

  #exactCharge(share: Share, decided: DecidedRecord): readonly [Charged, Size] | Refusal {
    const { scope } = share;
    const { credits, ledger } = this.#state;
    const sizes = new NewestSizes(ledger, this.#drafted, decided);
    const measure = (range: NameRange): Size => sizes.measure(range, this.#uncommittedIn(scope));
    let charged = credits.charged.get(scope.prefix);
    if (charged?.round !== credits.round)
      charged = remember(credits, scope.prefix, measure(rangeOfPrefix(scope.prefix)));
    const change = changeBy(share, decided, sizes, measure);
    const isShown = (): boolean => {
      const needs = [{ to: 'read', keys: keysWithPrefix(fromMapKey(scope.prefix)) }] as const;
      return whyNotPermitted(this.#state, { needs, ticket: decided.claim?.ticket }) === undefined;
    };
    return whyBeyondQuota(scope, charged, change, isShown) ?? [charged, change];
  }

  #uncommittedIn({ prefix }: Scope): Iterable<string> {
    if (this.#uncommitted === undefined) {
      this.#uncommitted = new Map();
      for (const names of [this.#state.ledger.dirty.keys(), this.#drafted.written.keys()])
        for (const name of names)
          for (const scope of this.#table.scopesOf(name)) addTo(this.#uncommitted, scope, name);
    }
    return this.#uncommitted.get(prefix) ?? [];
  }
}

/**
 * In another epoch another head may have written, or this log was cut or replaced. A change of the users may have changed the quotas, or
 * ended a time of replays, which are not charged. After any other entry the figures are only no longer exact.
 */
function beginBlock({ credits, ledger, active }: NodeState): void {
  const epoch = active?.epoch ?? 0;
  if (credits.epoch !== epoch || credits.usersRevision !== ledger.users.revision) forget(credits);
  if (credits.lastIndex !== ledger.last.index) credits.round += 1;
  credits.epoch = epoch;
  credits.usersRevision = ledger.users.revision;
  credits.lastIndex = ledger.last.index;
}

function forget(credits: Credits): void {
  credits.charged.clear();
  credits.bytes = 0;
}

function remember(credits: Credits, prefix: string, { keys, bytes }: Size): Charged {
  if (credits.bytes >= creditBytesMax) forget(credits);
  // A slice of a key would keep the whole key in memory.
  const own = toMapKey(fromMapKey(prefix));
  if (!credits.charged.has(own)) credits.bytes += own.length + creditOverheadBytes;
  const charged = { keys, bytes, round: credits.round };
  credits.charged.set(own, charged);
  return charged;
}

function addTo(names: Map<string, Set<string>>, { prefix }: Scope, name: string): void {
  names.getOrInsertComputed(prefix, () => new Set()).add(name);
}

/** A record writes each key once, and its deleted ranges overlap none of its writes. */
function changeBy(
  { scope, writes }: Share,
  { record, revision: modRevision }: DecidedRecord,
  sizes: NewestSizes,
  measure: (range: NameRange) => Size,
): Change {
  const change = { keys: 0, bytes: 0, incidentalBytes: 0 };
  for (const [name, write] of writes) {
    const before = sizes.recordBytes(name);
    const after = write.value && recordBytesOf(name.length, { ...write, modRevision });
    const bytes = (after ?? 0) - (before ?? 0);
    change.keys += Number(after !== undefined) - Number(before !== undefined);
    change.bytes += bytes;
    if (before !== undefined && write.value !== undefined)
      change.incidentalBytes += bytes - (write.value.length - sizes.valueBytes(name));
  }
  for (const deleted of deletedRangesOf(record)) {
    const range = intersectionOf(namesOf(deleted), rangeOfPrefix(scope.prefix));
    if (range === undefined) continue;
    const { keys, bytes } = measure(range);
    change.keys -= keys;
    change.bytes -= bytes;
  }
  return change;
}
