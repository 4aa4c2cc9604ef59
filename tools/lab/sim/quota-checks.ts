import { isDeepStrictEqual } from 'node:util';
import { toMapKey } from '../../../src/base/bytes.js';
import type { UsageResponse } from '../../../src/gen/keychaindb/v1/kv.js';
import type { Transaction } from '../../../src/model/operations/transaction.js';
import { check } from '../base/check.js';
import type { SimCluster } from './cluster.js';
import type { Ghost, GhostEntry } from './ghost.js';
import {
  afterEntry,
  afterTransaction,
  foldersIn,
  limitsPassed,
  noTenants,
  sizeOf,
  type TenantState,
  tenantPrefix,
} from './quota-model.js';

/** The commits when a request began. */
export interface Beginning {
  readonly ghost: Ghost;
  readonly index: number;
}

/** A state, and the generation of the entry that led to it. */
interface Reached {
  readonly state: TenantState;
  readonly generation: number;
}

/** Compares commits, refusals and answers about usage with quota-model.ts. */
export class QuotaChecks {
  readonly #cluster: SimCluster;
  /** The committed entries, each with the state after it. */
  readonly #folded: { readonly entry: GhostEntry; readonly state: TenantState }[] = [];

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
  }

  /** Q4: no committed record has taken a prefix beyond a limit. */
  checkCommits(): void {
    const folded = this.#folded;
    const { committed } = this.#cluster.ghost;
    // A recovery may give up commits.
    while (folded.length > 0 && folded.at(-1)?.entry !== committed[folded.length - 1]) folded.pop();
    while (folded.length < committed.length) {
      const entry = committed[folded.length] as GhostEntry;
      const before = this.#stateAfter(folded.length);
      const state = afterEntry(before, entry);
      const index = folded.push({ entry, state });
      const passed = limitsPassed(before, state).filter(
        (limit) => !limit.endsWith('bytes') || this.#areSizesKnown,
      );
      check(passed.length === 0, 'quotas', 'no committed record goes beyond a limit', {
        index,
        passed,
      });
    }
  }

  begin(): Beginning {
    const { ghost } = this.#cluster;
    return { ghost, index: ghost.committed.length };
  }

  /** Q3: the write did not fit into some state that a head had since it was sent. That state need never be committed. */
  checkRefusal(transaction: Transaction, { ghost, index: from }: Beginning): void {
    if (ghost !== this.#cluster.ghost || !ghost.isTimely || !this.#areSizesKnown) return;
    this.checkCommits();
    const isTooFull = ({ state }: Reached): boolean =>
      limitsPassed(state, afterTransaction(state, transaction)).length > 0;
    const generation = ghost.committed[from - 1]?.generation ?? 0;
    let reached: readonly Reached[] = [{ state: this.#stateAfter(from), generation }];
    for (let index = from + 1; !reached.some(isTooFull); index += 1) {
      reached = reached.flatMap((each) => successorsOf(each, index, ghost));
      check(reached.length > 0, 'quotas', 'no write is refused that fits', { transaction, from });
    }
  }

  /** The figures of each folder are those at the revision of the answer. */
  checkUsage({ total, folders, revision }: UsageResponse, { ghost }: Beginning): void {
    if (ghost !== this.#cluster.ghost || !this.#areSizesKnown) return;
    this.checkCommits();
    const state =
      this.#folded.findLast((each) => each.state.revision === revision)?.state ?? noTenants;
    const prefixes = [tenantPrefix, ...foldersIn(state, tenantPrefix)];
    const expected = Object.fromEntries(prefixes.map((prefix) => [prefix, sizeOf(state, prefix)]));
    const found = Object.fromEntries(
      [total ?? [], folders]
        .flat()
        .map(({ prefix, keys, bytes }) => [toMapKey(prefix), { keys, bytes }]),
    );
    const facts = { revision, found, expected };
    check(isDeepStrictEqual(found, expected), 'quotas', 'the usage of a prefix is exact', facts);
  }

  #stateAfter(index: number): TenantState {
    return this.#folded[index - 1]?.state ?? noTenants;
  }

  /** A node that starts on a damaged record knows that the key exists, but not its size. */
  get #areSizesKnown(): boolean {
    const rotten = this.#cluster.of('node').flatMap(({ rottenRecords = [] }) => rottenRecords);
    return !rotten.some((name) => name.includes(`/${tenantPrefix}`));
  }
}

/** The states after each entry that any head has made at this index, and that may follow. */
function successorsOf(
  { state, generation: least }: Reached,
  index: number,
  ghost: Ghost,
): Reached[] {
  const successors: Reached[] = [];
  for (let generation = least; generation <= (ghost.decided?.epoch ?? 0); generation += 1) {
    const entry = ghost.created.get(`${generation}/${index}`);
    if (entry !== undefined) successors.push({ state: afterEntry(state, entry), generation });
  }
  return successors;
}
