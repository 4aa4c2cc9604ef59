/*
 * Finds the heaviest of any number of keys in bounded memory: Space-Saving (Metwally, Agrawal and El Abbadi), for three measures at once
 * and with evictions in batches.
 *
 * A full table keeps the `keptMax` highest ranks of each measure. The highest evicted rank becomes the floor of that measure. A new key
 * may have been evicted before, so its rank starts at the floor; otherwise old rows would shut out a heavy key that comes late. The floor
 * never exceeds the total divided by `keptMax`, so every key with a larger share is in the table. The counts themselves start at zero:
 * they are never too high, and too low by at most the floor.
 */

export const measures = ['requests', 'bytes', 'milliseconds'] as const;
export type Measure = (typeof measures)[number];
export type Weights = Record<Measure, number>;

export const keptMax = 64;
export const rowsMax = 8 * keptMax;

export function noWeights(): Weights {
  return { requests: 0, bytes: 0, milliseconds: 0 };
}

export function addWeights(sum: Weights, more: Readonly<Weights>): void {
  sum.requests += more.requests;
  sum.bytes += more.bytes;
  sum.milliseconds += more.milliseconds;
}

export interface Row<Name> extends Weights {
  readonly name: Name;
  /** Of the table, when the row was made. */
  readonly floor: Readonly<Weights>;
}

/** The caller adds its weights to the row that `find` or `insert` returns. So a known key costs no allocation. */
export class HeavyHitters<Key, Name> {
  #rows = new Map<Key, Row<Name>>();
  #floor = noWeights();

  get rows(): ReadonlyMap<Key, Readonly<Row<Name>>> {
    return this.#rows;
  }

  find(key: Key): Row<Name> | undefined {
    return this.#rows.get(key);
  }

  insert(key: Key, name: Name): Row<Name> {
    if (this.#rows.size >= rowsMax) this.evict();
    const row = { name, floor: this.#floor, requests: 0, bytes: 0, milliseconds: 0 };
    this.#rows.set(key, row);
    return row;
  }

  /** Leaves at most `keptMax` rows for each measure. */
  evict(): void {
    if (this.#rows.size <= keptMax) return;
    const floor = { ...this.#floor };
    const kept = new Map<Key, Row<Name>>();
    for (const measure of measures) {
      const ranks = new Float64Array(this.#rows.size);
      let at = 0;
      for (const row of this.#rows.values()) ranks[at++] = row.floor[measure] + row[measure];
      const highestEvicted = ranks.slice().sort()[ranks.length - 1 - keptMax] ?? 0;
      floor[measure] = Math.max(floor[measure], highestEvicted);
      at = 0;
      this.#rows.forEach((row, key) => {
        if ((ranks[at++] ?? 0) > highestEvicted) kept.set(key, row);
      });
    }
    this.#rows = kept;
    this.#floor = floor;
  }
}
