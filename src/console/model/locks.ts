/* Locks and elections are queues of keys `NAME/LEASE`: the oldest create revision holds the lock (docs/locks.md). */

export interface LeasedKey {
  /** As the console shows it. */
  readonly key: string;
  readonly createRevision: number;
  /** The id of the lease, a decimal number. */
  readonly lease: string;
}

export interface Queue {
  readonly name: string;
  /** The oldest comes first. */
  readonly contenders: readonly LeasedKey[];
  /** An older key of another lock below `NAME/`: etcd's `concurrency` package waits for it, and our locks do not. */
  readonly nested: string | undefined;
}

export function queuesAmong(keys: readonly LeasedKey[]): readonly Queue[] {
  const queues = new Map<string, LeasedKey[]>();
  for (const key of keys) {
    const name = lockNameOf(key);
    if (name !== undefined && queues.get(name)?.push(key) === undefined) queues.set(name, [key]);
  }
  for (const queue of queues.values()) queue.sort((a, b) => a.createRevision - b.createRevision);
  const nested = new Map<string, string>();
  for (const { key, createRevision } of keys) {
    for (const { index } of key.matchAll(/\//g)) {
      const name = key.slice(0, index);
      if (createRevision < (queues.get(name)?.[0]?.createRevision ?? 0)) nested.set(name, key);
    }
  }
  return [...queues]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([name, contenders]) => ({ name, contenders, nested: nested.get(name) }));
}

/** How many may hold a lock, according to the value of a contender. The contenders of a semaphore state the number (src/model/locks). */
export function holdersIn(value: string): number {
  return Number(/^semaphore:(\d+)$/.exec(value)?.[1] ?? 1);
}

export interface BarrierState {
  readonly parties: number;
  readonly hasPassed: boolean;
}

/** According to the value of a contender. Undefined: the queue is no barrier. */
export function barrierIn(value: string): BarrierState | undefined {
  const [, count, passed] = /^barrier:(\d+)(:passed)?$/.exec(value) ?? [];
  return count === undefined
    ? undefined
    : { parties: Number(count), hasPassed: passed !== undefined };
}

/** Waiters for a lock watch the places before their own, which may be newer than the queues. */
export function isPlace(key: string, queues: readonly Queue[]): boolean {
  const isListed = queues.some(({ contenders }) => contenders.some((each) => each.key === key));
  return isListed || /\/-?[0-9a-f]{12,16}$/.test(key);
}

/** Undefined: the key does not end in the id of its lease. */
function lockNameOf({ key, lease }: LeasedKey): string | undefined {
  const slash = key.lastIndexOf('/');
  // Clients of etcd know the id as a number with a sign.
  const id = BigInt.asIntN(64, BigInt(lease)).toString(16);
  return slash > 0 && key.slice(slash + 1) === id ? key.slice(0, slash) : undefined;
}
