import type { Clock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { atOnce } from '../../base/sequences.js';
import type { LeaseClient } from '../../client/keychain-client.js';
import type { Source } from './source.js';

const callsMax = 64;

interface CopiedLease {
  readonly ttlMs: number;
  /** When the import last sent a keepalive that was answered. */
  renewedAt: number;
  /** When etcd was last asked for it, and the time before which it cannot expire there. */
  askedAt: number;
  lastsUntil: number;
}

/**
 * The leases of etcd, with the same ids. While etcd has a lease, the import keeps ours alive. When etcd's has expired, ours expires by
 * itself, unless its client has come to KeychainDB meanwhile and sends keepalives here. A lease that is gone before it could expire was
 * revoked: its keys are deleted like any others.
 */
export class CopiedLeases {
  readonly #source: Pick<Source, 'leases' | 'lease'>;
  readonly #target: Pick<LeaseClient, 'grant' | 'keepAlive'>;
  readonly #clock: Clock;
  readonly #leases = new Map<string, CopiedLease>();
  /** These have expired in etcd, or a client of ours has revoked them. */
  readonly #left = new Set<string>();

  constructor(options: {
    readonly source: Pick<Source, 'leases' | 'lease'>;
    readonly target: Pick<LeaseClient, 'grant' | 'keepAlive'>;
    readonly clock: Clock;
  }) {
    this.#source = options.source;
    this.#target = options.target;
    this.#clock = options.clock;
  }

  get count(): number {
    return this.#leases.size;
  }

  /** Returns the lease for a put, or undefined if it has ended in etcd. */
  async copy(id: string): Promise<string | undefined> {
    if (this.#leases.has(id)) return id;
    const askedAt = this.#clock.monotonic();
    const times = await this.#source.lease(id);
    if (times === undefined) return undefined;
    const { ttlSeconds, leftSeconds } = times;
    try {
      await this.#target.grant(ttlSeconds, { id });
    } catch (thrown) {
      // An earlier import has granted it.
      if (KeychainError.from(thrown).reason !== 'LEASE_EXISTS') throw thrown;
      await this.#target.keepAlive(id);
    }
    this.#leases.set(id, {
      ttlMs: ttlSeconds * 1_000,
      renewedAt: askedAt,
      askedAt,
      lastsUntil: askedAt + leftSeconds * 1_000,
    });
    this.#left.delete(id);
    return id;
  }

  /** Does the expiry of this lease in etcd explain a deletion there? Then our lease deletes the key. */
  async hasExpired(id: string): Promise<boolean> {
    const lastsUntil = this.#leases.get(id)?.lastsUntil ?? 0;
    if (this.#clock.monotonic() >= lastsUntil) await this.#ask(id);
    return this.#left.has(id);
  }

  /** Copies the leases that are new in etcd, and leaves those that have ended there. */
  async follow(): Promise<void> {
    // A put may copy a lease meanwhile that is newer than the list.
    const known = [...this.#leases.keys()];
    const theirs = await this.#source.leases();
    await atOnce(theirs, callsMax, async (id) => {
      const lease = this.#leases.get(id);
      if (lease === undefined) {
        if (!this.#left.has(id)) await this.copy(id);
      } else if (this.#clock.monotonic() - lease.askedAt >= lease.ttlMs / 4) await this.#ask(id);
    });
    for (const id of known) if (!theirs.has(id)) await this.#ask(id);
  }

  /** Sends the keepalives that are due. Returns false if a lease of ours has ended too early: its keys must be copied again. */
  async renew(): Promise<boolean> {
    let isWhole = true;
    await atOnce([...this.#leases], callsMax, async ([id, lease]) => {
      if (!(await this.#renew(id, lease))) isWhole = false;
    });
    return isWhole;
  }

  /** Our leases have ended: the next puts grant them again. */
  forget(ids: Iterable<string>): void {
    for (const id of ids) this.#leases.delete(id);
  }

  async #ask(id: string): Promise<void> {
    const lease = this.#leases.get(id);
    if (lease === undefined) return;
    const askedAt = this.#clock.monotonic();
    const times = await this.#source.lease(id);
    if (times !== undefined) {
      lease.askedAt = askedAt;
      lease.lastsUntil = askedAt + times.leftSeconds * 1_000;
    } else if (this.#clock.monotonic() < lease.lastsUntil) this.#leases.delete(id);
    else this.#leave(id);
  }

  #leave(id: string): void {
    this.#leases.delete(id);
    this.#left.add(id);
  }

  async #renew(id: string, lease: CopiedLease): Promise<boolean> {
    const asked = this.#clock.monotonic();
    if (asked - lease.renewedAt < lease.ttlMs / 4) return true;
    try {
      await this.#target.keepAlive(id);
      lease.renewedAt = asked;
      return true;
    } catch (thrown) {
      if (KeychainError.from(thrown).reason !== 'LEASE_NOT_FOUND') throw thrown;
      const isLate = asked - lease.renewedAt >= lease.ttlMs;
      // If no keepalive was late, a client of ours has ended the lease.
      if (isLate) this.#leases.delete(id);
      else this.#leave(id);
      return !isLate;
    }
  }
}
