import { atOnce, repeat } from '../../base/sequences.js';
import type { Direction, MoveOptions, Store } from './stores.js';

/* Only the active store ends leases (M2). The copy gets their deletions as revisions, like all others. */

const callsMax = 32;
const renewMs = 250;
/** For a lease that has ended at the source, before its keys were copied. */
const endedTtlSeconds = 60;

export function grantAll({ source, copy }: Direction, ids: Iterable<string>): Promise<void> {
  return atOnce(ids, callsMax, async (id) =>
    copy.grant(id, (await source.lease(id))?.ttlSeconds ?? endedTtlSeconds),
  );
}

/**
 * Gives the copy the leases of the source, and revokes its others unless they have keys. Resolves with leases that the copy has.
 * @param term of the standby. After a switch the copy has leases of its own, which must stay.
 */
export async function copyLeases(
  direction: Direction,
  term: number,
  { ours }: MoveOptions,
): Promise<Set<string>> {
  const { source, copy } = direction;
  const had = await copy.leases();
  const wanted = await source.leases();
  if ((await ours.state()).term !== term) return new Set(had);
  await grantAll(
    direction,
    [...wanted].filter((id) => !had.has(id)),
  );
  await atOnce(
    [...had].filter((id) => !wanted.has(id)),
    callsMax,
    (id) => copy.revokeIfEmpty(id),
  );
  return new Set(wanted);
}

/** The TTL of each lease, in seconds. */
export async function ttlsIn(store: Store): Promise<ReadonlyMap<string, number>> {
  const ttls = new Map<string, number>();
  await atOnce(await store.leases(), callsMax, async (id) => {
    const times = await store.lease(id);
    if (times !== undefined) ttls.set(id, times.ttlSeconds);
  });
  return ttls;
}

/** Keeps the leases of etcd alive while its clients are away. */
export class EtcdKeepAlives {
  readonly #options: MoveOptions;
  /** Monotonic milliseconds: when each lease needs its next keepalive, and until when it surely lasts. */
  #times = new Map<string, { readonly dueAt: number; readonly lastsUntil: number }>();

  constructor(options: MoveOptions) {
    this.#options = options;
  }

  /** Resolves with the number of leases that have run out. Behind a fence these stay, and can't be renewed. @param isForAll also those not due */
  async renew(isForAll = false): Promise<number> {
    const { etcd, clock } = this.#options;
    const ids = await etcd.leases();
    const now = clock.monotonic();
    this.#times = new Map([...this.#times].filter(([id]) => ids.has(id)));
    const due: string[] = [];
    let expired = 0;
    await atOnce(ids, callsMax, async (id) => {
      const { dueAt = now, lastsUntil = now } = this.#times.get(id) ?? {};
      if (dueAt > now && !isForAll) return;
      if (lastsUntil <= now && ((await etcd.lease(id))?.leftSeconds ?? 0) < 0) expired += 1;
      else due.push(id);
    });
    for (const [id, ttlSeconds] of await etcd.keepAlive(due))
      this.#times.set(id, { dueAt: now + ttlSeconds * 200, lastsUntil: now + ttlSeconds * 1_000 });
    return expired;
  }

  /** Renews while the work runs. The work itself reports an etcd that does not answer. */
  async during<Result>(
    work: () => Promise<Result>,
    isNeeded: () => boolean = () => true,
  ): Promise<Result> {
    const over = new AbortController();
    const renewing = async (): Promise<void> => {
      for await (const _ of repeat(this.#options.clock, renewMs, over.signal)) {
        if (isNeeded()) await this.renew().catch(() => undefined);
        else this.#times.clear();
      }
    };
    void renewing();
    return work().finally(() => over.abort());
  }
}
