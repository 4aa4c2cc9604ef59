import { fromMapKey, toMapKey } from '../../base/bytes.js';
import { keyText } from '../../base/key-text.js';
import { numberText } from '../../base/number-text.js';
import type { Quota } from '../../gen/keychaindb/v1/auth.js';
import type { Size } from '../../model/operations/key-state.js';
import { growthShare, QuotaTable } from '../../model/operations/quota.js';
import type { Step } from './undo.js';

/** Bytes that a quota counts for a key beside the key and its value, about. */
const recordBytes = 20;

/** Sums up what the steps of an undo add to each prefix that has a quota. */
export class QuotaForecast {
  readonly #table: QuotaTable;
  readonly #added = new Map<string, { readonly quota: Quota; keys: number; bytes: number }>();

  /** @param quotas in the order of their prefixes */
  constructor(quotas: readonly Quota[]) {
    this.#table = new QuotaTable(quotas);
  }

  add({ action, key, value, present }: Step): void {
    if (action === 'skip') return;
    const keys = Number(action === 'create') - Number(action === 'delete');
    const bytes = keys * (key.length + recordBytes) + (value?.length ?? 0) - (present?.length ?? 0);
    for (const { prefix, quota } of this.#table.scopesOf(toMapKey(key))) {
      const sum = this.#added.getOrInsert(prefix, { quota, keys: 0, bytes: 0 });
      sum.keys += keys;
      sum.bytes += bytes;
    }
  }

  /** One line for each quota that the result would not fit. */
  async *warnings(usageOf: (prefix: Uint8Array) => Promise<Size>): AsyncIterable<string> {
    for (const [name, { quota, keys, bytes }] of this.#added) {
      if (keys <= 0 && bytes <= 0) continue;
      const { maxKeys = Infinity, maxBytes = Infinity } = quota;
      const prefix = fromMapKey(name);
      const used = await usageOf(prefix);
      const warning = (unit: string, after: number, max: number): string =>
        `${keyText(prefix)} would have ${numberText(after)} ${unit}, and its quota allows ${numberText(max)}. The undo would stop there: first raise it with \`keychaindb quota set\``;
      if (keys > 0 && used.keys + keys > maxKeys) yield warning('keys', used.keys + keys, maxKeys);
      else if (used.bytes + bytes > (keys > 0 ? 1 : growthShare) * maxBytes)
        yield warning('bytes', used.bytes + bytes, maxBytes);
    }
  }
}
