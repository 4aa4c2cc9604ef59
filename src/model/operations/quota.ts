import { toMapKey } from '../../base/bytes.js';
import type { Quota } from '../../gen/keychaindb/v1/auth.js';
import type { Users } from '../auth/users.js';
import type { Size } from './key-state.js';
import { nearShare } from './limits.js';

/* Which quotas limit a key (Q1). Prefixes are names, as `toMapKey` gives them. */

/** Existing keys may grow to this share of the limit of bytes, because Kubernetes must write an object to delete it. */
export const growthShare = 1.25;

/** A prefix that a quota limits: the quota's own prefix, or with `each` one folder below it. */
export interface Scope {
  readonly prefix: string;
  readonly quota: Quota;
}

interface Row extends Scope {
  /** The quota with the longest prefix that this prefix begins with. */
  readonly outer: Row | undefined;
}

/** Finds the quotas of a key by a binary search, so a write never walks all of them. */
export class QuotaTable {
  readonly #rows: Row[] = [];

  /** @param quotas in the order of their prefixes */
  constructor(quotas: readonly Quota[]) {
    for (const quota of quotas) {
      const prefix = toMapKey(quota.prefix);
      this.#rows.push({ prefix, quota, outer: this.#innermost(prefix) });
    }
  }

  /** All limited prefixes that a key begins with. */
  scopesOf(name: string): readonly Scope[] {
    const scopes: Scope[] = [];
    const innermost = this.#innermost(name);
    for (let row = innermost; row !== undefined; row = row.outer) {
      const scope = row.quota.each ? folderScope(row, name, innermost) : row;
      if (scope !== undefined) scopes.push(scope);
    }
    return scopes;
  }

  /** Does this prefix have a quota of its own? */
  has(prefix: string): boolean {
    return this.#innermost(prefix)?.prefix.length === prefix.length;
  }

  /** The quota that limits exactly this prefix. */
  quotaOf(prefix: string): Quota | undefined {
    return this.scopesOf(prefix).find((scope) => scope.prefix === prefix)?.quota;
  }

  /** The last prefix at or before a name lies within every prefix of that name. */
  #innermost(name: string): Row | undefined {
    const rows = this.#rows;
    let [low, high] = [0, rows.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((rows[middle] as Row).prefix <= name) low = middle + 1;
      else high = middle;
    }
    let row = low === 0 ? undefined : rows[low - 1];
    while (row !== undefined && !name.startsWith(row.prefix)) row = row.outer;
    return row;
  }
}

/** Undefined: the key lies in no folder, or in one that has a quota of its own. */
function folderScope(
  { prefix, quota }: Row,
  name: string,
  innermost: Row | undefined,
): Scope | undefined {
  const length = name.indexOf('/', prefix.length) + 1;
  if (length === 0) return undefined;
  for (let row = innermost; row !== undefined; row = row.outer)
    if (row.prefix.length === length) return undefined;
  return { prefix: name.slice(0, length), quota };
}

const noQuotas: readonly Quota[] = [];
const tables = new WeakMap<readonly Quota[], QuotaTable>();

export function quotasOf({ quotas }: Pick<Users, 'quotas'>): readonly Quota[] {
  return quotas?.quotas ?? noQuotas;
}

/** The table is built once for each list of quotas. */
export function quotaTableOf(users: Pick<Users, 'quotas'>): QuotaTable {
  return tables.getOrInsertComputed(quotasOf(users), (quotas) => new QuotaTable(quotas));
}

/** The larger of the two used shares of a quota. It exceeds 1 where the quota was lowered, or existing keys have grown. */
export function fullnessOf(
  { keys, bytes }: Size,
  { maxKeys = Infinity, maxBytes = Infinity }: Quota,
): number {
  return Math.max(keys / maxKeys, bytes / maxBytes);
}

export type QuotaState = 'ok' | 'near' | 'full';

/** A limit of bytes is hardly ever met exactly. So a quota is full when another key of the average size would not fit. */
export function quotaStateOf(size: Size, quota: Quota): QuotaState {
  const { keys, bytes } = size;
  const withAnother = { keys: keys + 1, bytes: bytes + bytes / Math.max(1, keys) };
  if (fullnessOf(withAnother, quota) > 1) return 'full';
  return fullnessOf(size, quota) >= nearShare ? 'near' : 'ok';
}

/** The used share of a quota as anybody may see it, in steps of 5 %. */
export function roughFullness(share: number): number {
  return Math.floor(20 * share) / 20;
}
