import type { Clock } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import type { LeaseClient } from '../client/keychain-client.js';
import { atOnce } from './at-once.js';
import type { Source } from './source.js';

const callsMax = 64;

interface CopiedLease {
  readonly ttlMs: number;
  /** When the import last sent a keepalive that was answered. */
  renewedAt: number;
}

/**
 * The leases of etcd, with the same ids. While etcd has a lease, the import keeps ours alive. When etcd's has ended, ours ends by itself,
 * unless its client has come to KeychainDB meanwhile and sends keepalives here.
 */
export class CopiedLeases {
  readonly #source: Pick<Source, 'leases' | 'ttlSeconds'>;
  readonly #target: Pick<LeaseClient, 'grant' | 'keepAlive'>;
  readonly #clock: Clock;
  readonly #leases = new Map<string, CopiedLease>();
  /** etcd's have ended. */
  readonly #left = new Set<string>();

  constructor(options: {
    readonly source: Pick<Source, 'leases' | 'ttlSeconds'>;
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
    const ttlSeconds = await this.#source.ttlSeconds(id);
    if (ttlSeconds === undefined) return undefined;
    const asked = this.#clock.monotonic();
    try {
      await this.#target.grant(ttlSeconds, { id });
    } catch (thrown) {
      // An earlier import has granted it.
      if (KeychainError.from(thrown).reason !== 'LEASE_EXISTS') throw thrown;
      await this.#target.keepAlive(id);
    }
    this.#leases.set(id, { ttlMs: ttlSeconds * 1_000, renewedAt: asked });
    this.#left.delete(id);
    return id;
  }

  /** Does the end of this lease in etcd explain a deletion there? Then our lease deletes the key. */
  async hasEnded(id: string): Promise<boolean> {
    if (this.#leases.has(id) && (await this.#source.ttlSeconds(id)) === undefined) this.#leave(id);
    return this.#left.has(id);
  }

  /** Copies the leases that are new in etcd, and leaves those that have ended there. */
  async follow(): Promise<void> {
    // A put may copy a lease meanwhile that is newer than the list.
    const known = [...this.#leases.keys()];
    const theirs = await this.#source.leases();
    await atOnce(theirs, callsMax, async (id) => {
      if (!this.#left.has(id)) await this.copy(id);
    });
    for (const id of known) if (!theirs.has(id)) this.#leave(id);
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
