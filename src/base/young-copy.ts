/*
 * For maps and sets that each request passes through (decision 62). V8 gives such a map a new table again and again, and each table
 * keeps its entries and points to the next table. Once a table is in the old generation, all later tables and their requests
 * survive until a full garbage collection. A copy begins a new line of tables, which die young.
 */

/** The entries of a larger collection live long anyway. */
const copiedMax = 4_096;
/** Requests or entries between two copies, for an owner that has no ticks. */
export const copyEvery = 256;

/** The same entries in the same order. The owner replaces its map by the result, at a moment when no loop runs over the map. */
export function youngMap<Key, Value>(map: Map<Key, Value>): Map<Key, Value> {
  return map.size > copiedMax ? map : new Map(map);
}

/** As `youngMap`. */
export function youngSet<Item>(set: Set<Item>): Set<Item> {
  return set.size > copiedMax ? set : new Set(set);
}
