import { type Cancel, type Clock, pause, waitAtMost } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import type { CallLimits } from './lock-client.js';
import type { SessionLeases } from './store.js';

/** Keepalives in the time that a lease lasts. */
const keepAlivesInTtl = 3;
/** Milliseconds before a keepalive or a revocation that failed is sent again. */
const retryMs = 100;
/** Milliseconds that the revocation of a lease may take, at least. */
const revokeMsLeast = 1_000;
/** Milliseconds for which a client that did not get its lock waits for the end of its lease. */
const abandonMsMax = 5_000;

const released = 'this client has released it';
const silent = 'no keepalive was answered in time: the lease may have ended';

/** A lease with keepalives in the background. It is counted from the moment at which a keepalive was sent, so it never lasts too long (R25). */
export class Session {
  readonly lease: string;
  readonly #leases: SessionLeases;
  readonly #clock: Clock;
  readonly #over = new AbortController();
  /** When the lease may end, by both clocks. */
  #until = 0;
  #wallUntil = 0;
  #cancelKeepAlive: Cancel = () => undefined;
  #cancelEnd: Cancel = () => undefined;
  #revoked: Promise<void> | undefined;
  /** Aborted when the client was closed: nothing more can be sent. */
  readonly #closed: AbortSignal;

  static async open(
    { leases, clock }: { readonly leases: SessionLeases; readonly clock: Clock },
    ttlSeconds: number,
    closed: AbortSignal,
    limits?: CallLimits,
  ): Promise<Session> {
    const sentAt = clock.monotonic();
    const sentAtWall = clock.wall();
    const { id } = await leases.grant(ttlSeconds, limits);
    const session = new Session(id, leases, clock, closed);
    session.#lasts(ttlSeconds * 1_000, sentAt, sentAtWall);
    return session;
  }

  private constructor(lease: string, leases: SessionLeases, clock: Clock, closed: AbortSignal) {
    this.lease = lease;
    this.#closed = closed;
    this.#leases = leases;
    this.#clock = clock;
  }

  /** Aborted, with a KeychainError as its reason, when the lease has ended or may have ended. */
  get signal(): AbortSignal {
    return this.#over.signal;
  }

  /**
   * Asks the clocks, and so may know more than the signal: this process may have been paused. The monotonic clock stops while a machine
   * is suspended, but the wall clock does not.
   */
  isAlive(): boolean {
    const { signal } = this.#over;
    const isInTime = this.#clock.monotonic() < this.#until && this.#clock.wall() < this.#wallUntil;
    return !signal.aborted && isInTime;
  }

  /** Ends the lease, and so deletes its keys. Resolves when the lease has ended, or will end soon by itself. Never rejects. */
  end(): Promise<void> {
    this.#stop(new KeychainError('LEASE_NOT_FOUND', released));
    this.#revoked ??= this.#revoke();
    return this.#revoked;
  }

  /** Ends the lease, but does not wait for a cluster that is away: the lease then ends by itself. */
  async abandon(): Promise<void> {
    await waitAtMost(this.#clock, abandonMsMax, this.end());
  }

  /** The client is closed. The lease ends by itself. */
  close(): void {
    this.#stop(new KeychainError('SHUTTING_DOWN', 'this client was closed'));
  }

  #lasts(ttlMs: number, sentAt: number, sentAtWall: number): void {
    this.#until = sentAt + ttlMs;
    this.#wallUntil = sentAtWall + ttlMs;
    this.#cancelEnd();
    this.#cancelEnd = this.#clock.after(Math.max(0, this.#until - this.#clock.monotonic()), () => {
      // If this process was late, the timer fires before an answer is read that has already arrived.
      this.#clock.soon(() => {
        if (this.#until > sentAt + ttlMs) return;
        this.#stop(new KeychainError('LEASE_NOT_FOUND', silent));
      });
    });
    this.#keepAliveIn(sentAt + ttlMs / keepAlivesInTtl - this.#clock.monotonic());
  }

  #keepAliveIn(milliseconds: number): void {
    this.#cancelKeepAlive();
    this.#cancelKeepAlive = this.#clock.after(
      Math.max(0, milliseconds),
      () => void this.#keepAlive(),
    );
  }

  async #keepAlive(): Promise<void> {
    const sentAt = this.#clock.monotonic();
    const sentAtWall = this.#clock.wall();
    try {
      const timeoutMs = Math.max(1, this.#until - sentAt);
      const { ttlSeconds } = await this.#leases.keepAlive(this.lease, { timeoutMs });
      if (!this.signal.aborted) this.#lasts(ttlSeconds * 1_000, sentAt, sentAtWall);
    } catch (thrown) {
      const error = KeychainError.from(thrown);
      if (error.reason === 'LEASE_NOT_FOUND') this.#stop(error);
      else if (!this.signal.aborted) this.#keepAliveIn(retryMs);
    }
  }

  #stop(reason: KeychainError): void {
    this.#cancelKeepAlive();
    this.#cancelEnd();
    this.#over.abort(reason);
  }

  async #revoke(): Promise<void> {
    while (!this.#closed.aborted) {
      const leftMs = this.#until - this.#clock.monotonic();
      try {
        await this.#leases.revoke(this.lease, { timeoutMs: Math.max(leftMs, revokeMsLeast) });
        return;
      } catch (error) {
        if (KeychainError.from(error).reason === 'LEASE_NOT_FOUND' || leftMs <= 0) return;
      }
      await pause(this.#clock, retryMs);
    }
  }
}
