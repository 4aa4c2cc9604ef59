import { assert } from '../../base/assert.js';
import { fromMapKey } from '../../base/bytes.js';
import type { Clock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { keyAfter } from '../../base/key-order.js';
import { deadlineMsMax } from '../../base/limits.js';
import type { Sequence } from '../../base/sequences.js';
import type {
  Changes,
  KeychainClient,
  RangeOptions,
  WatchOptions,
} from '../../client/keychain-client.js';
import type { NodeStatus } from '../../gen/keychaindb/v1/coordinator.js';
import type { RangeEntry, RangeResponse } from '../../gen/keychaindb/v1/kv.js';
import type { NameRange } from '../../model/operations/key-range.js';
import type { KeySelection } from '../../model/operations/key-selection.js';
import type { KeysInOrder } from '../../model/operations/transaction.js';

/* The past that a cluster still has. */

/** A revision, or wall-clock milliseconds. */
export type Moment = { readonly revision: number } | { readonly time: number };

export interface StateAt {
  readonly revision: number;
  /** When that revision was written; undefined: its log entry is compacted. */
  readonly time: number | undefined;
  /** In the order of their keys. */
  readonly entries: Sequence<RangeEntry>;
}

export type StateRead = KeysInOrder &
  Pick<RangeOptions, 'revision' | 'limit' | 'keysOnly' | 'withTime' | 'findTime'>;

/** The reads that a state takes. The console makes them over HTTP. */
export interface StateReader {
  range(read: StateRead): Promise<Pick<RangeResponse, 'revision' | 'time' | 'revisionAtTime'>>;
  entries(read: StateRead): AsyncIterable<RangeEntry>;
}

/** Pages outlast a failover. */
const timeoutMs = deadlineMsMax;

export function keysIn({ from, to }: NameRange): KeysInOrder {
  return { from: fromMapKey(from), ...(to !== undefined && { to: fromMapKey(to) }) };
}

/** A request that a user with the rights to the selection may send. */
function probeOf({ ranges: [first], span }: KeySelection) {
  return { ...keysIn(first ?? span), limit: 1, keysOnly: true, hold: true };
}

/** Rejects with COMPACTED if history begins later. */
export async function revisionAt(
  client: StateReader,
  keys: KeySelection,
  findTime: number,
): Promise<number> {
  const { revisionAtTime } = await client.range({ ...probeOf(keys), findTime });
  assert(revisionAtTime !== undefined, 'a node looks up the time');
  return revisionAtTime;
}

/** Revision 0 is the newest. Rejects with COMPACTED if history begins later. */
export async function readState(
  client: StateReader,
  keys: KeySelection,
  moment: Moment,
): Promise<StateAt> {
  const asked = 'time' in moment ? await revisionAt(client, keys, moment.time) : moment.revision;
  const probe = { ...probeOf(keys), revision: asked, withTime: true };
  const { revision, time } = await client.range(probe);
  return { revision, time, entries: entriesAt(client, keys, revision) };
}

/** The total of a progress bar. Undefined: only a listing would tell. */
export async function countSelected(
  client: KeychainClient,
  { ranges }: KeySelection,
): Promise<number | undefined> {
  if (!ranges.every(({ isWhole }) => isWhole)) return undefined;
  const options = { keysOnly: true, limit: 1, count: true, timeoutMs };
  let total = 0;
  for (const range of ranges) total += (await client.range({ ...options, ...keysIn(range) })).count;
  return total;
}

async function* entriesAt(
  client: StateReader,
  keys: KeySelection,
  revision: number,
): AsyncIterable<RangeEntry> {
  const at = { revision, hold: true, timeoutMs };
  for (const range of keys.ranges) {
    const whole = { ...at, ...keysIn(range) };
    // A namespace is a small part of its range, so its values are read only where the keys have shown it.
    const runs = range.isWhole
      ? [whole]
      : runsIn(client.entries({ ...whole, keysOnly: true, limit: 10_000 }), keys);
    for await (const run of runs) yield* client.entries({ ...at, ...run });
  }
}

/** The ranges in which one selected key follows the other. */
async function* runsIn(
  entries: AsyncIterable<RangeEntry>,
  keys: KeySelection,
): AsyncIterable<KeysInOrder> {
  let run: { readonly from: Uint8Array; readonly to: Uint8Array } | undefined;
  for await (const { key } of entries) {
    if (keys.has(key)) run = { from: run?.from ?? key, to: keyAfter(key) };
    else if (run !== undefined) {
      yield run;
      run = undefined;
    }
  }
  if (run !== undefined) yield run;
}

/** A watch that fails if no server answers. A watch alone would wait through any outage. */
export async function* watchedSoon(
  client: KeychainClient,
  clock: Clock,
  options: WatchOptions,
): AsyncIterable<Changes> {
  const silence = new AbortController();
  const wait = () => clock.after(deadlineMsMax, () => silence.abort());
  let cancel = wait();
  try {
    for await (const told of client.watch({ ...options, signal: silence.signal })) {
      cancel();
      yield told;
      cancel = wait();
    }
  } finally {
    cancel();
  }
  const message = `no server has sent changes for ${deadlineMsMax / 1_000} s; nothing was written`;
  throw new KeychainError('DEADLINE', message);
}

/** A smaller difference may be the delay of a heartbeat or of the response. */
const aheadMsMin = 2_000;

/** By how much a wall time is ahead of the cluster's present time; 0 if no node reports its time. */
export function clockAheadMs(
  nodes: readonly Pick<NodeStatus, 'wallMs' | 'silentMs'>[],
  now: number,
): number {
  const times = nodes.flatMap(({ wallMs, silentMs }) =>
    wallMs === undefined ? [] : wallMs + silentMs,
  );
  const aheadMs = now - (times.sort((a, b) => a - b)[times.length >> 1] ?? now);
  return Math.abs(aheadMs) < aheadMsMin ? 0 : aheadMs;
}
