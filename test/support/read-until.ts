import { type Clock, systemClock } from '../../src/base/clock.js';
import type { KeychainClient } from '../../src/client/client.js';

/** The system's clock, which a test can put forward between operations. */
export class SkippingClock implements Clock {
  skippedMs = 0;
  readonly monotonic = (): number => systemClock.monotonic() + this.skippedMs;
  readonly wall = systemClock.wall;
  readonly after = systemClock.after;
  readonly soon = systemClock.soon;
}

/** Reads `key` 200 times, and returns the nodes that answered, sorted. */
export async function readers(client: KeychainClient): Promise<readonly string[]> {
  const nodes = new Set<string>();
  for (let i = 0; i < 200; i++) nodes.add((await client.get('key'))?.served?.node ?? '');
  return [...nodes].sort();
}

/** Reads until each of the nodes has answered. The clock skips the pauses between trials and member lists. */
export async function readUntilAt(
  client: KeychainClient,
  clock: SkippingClock,
  nodes: readonly string[],
): Promise<void> {
  const missing = new Set(nodes);
  for (let round = 0; missing.size > 0; round++) {
    if (round === 100) throw new Error(`no read reached ${[...missing]}`);
    clock.skippedMs += 2_000;
    for (const node of await readers(client)) missing.delete(node);
  }
}
