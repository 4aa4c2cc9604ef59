import { noBytes } from '../base/bytes.js';
import type { RangeResponse as Page } from '../gen/keychaindb/v1/kv.js';

/*
 * What etcd's API does toward nodes of older releases. A node of 0.2.0 also differs in ways that need no code here:
 *
 * - It encodes no pages, so its lists are selections (range.ts).
 * - It ignores the revision of a range in a transaction, so such a range is limited to one key (`pastReadOperation`).
 * - It names no revision with a keepalive, and lacks `Describe` and `Reclaim`: it is treated like a server that is down.
 */

/** A node of 0.2.0 tells the size of a value only by sending it. */
export async function withSizes(page: Page, withValues: () => Promise<Page>): Promise<Page> {
  if (page.entries.every(({ valueBytes }) => valueBytes !== undefined)) return page;
  const whole = await withValues();
  // The keys are copied, or they would keep the values in memory.
  const entries = whole.entries.map((entry) => ({
    ...entry,
    key: Buffer.from(entry.key),
    value: noBytes,
    valueBytes: entry.value.length,
  }));
  return { ...whole, entries };
}
