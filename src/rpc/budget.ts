import { type Cancel, type Clock, every } from '../base/clock.js';
import type { KeychainError } from '../base/errors.js';

/*
 * Memory of one kind that all connections share. Requests, responses and sorts each have a budget, and a connection has a share in each.
 *
 * A claim is granted if it fits both its share and the limit. Whatever is empty takes one claim of any size. Other claims wait: those
 * of one share in order, and the shares in rotation. A claim that exceeds its share delays only its own connection. One that exceeds the
 * limit blocks the claims behind it, since they would otherwise take all memory that becomes free, for ever. Small claims pass.
 */

export interface BudgetRules {
  readonly limitBytes: number;
  /** For one connection. */
  readonly shareBytes: number;
  /** A claim of at most this many bytes passes the waiting ones. */
  readonly passingBytes: number;
  /** By this many bytes a passing claim may exceed its share and the limit. */
  readonly slackBytes?: number;
  /** False: a waiting claim that fits must wait on, with all behind it. Call `grantWaiting` when the answer may have changed. */
  readonly mayGrant?: (bytes: number) => boolean;
  /** Absent: the owner of the budget takes the memory back from stalled holders, with `Share.overcommit`. */
  readonly stalls?: StallRule;
}

/** What happens while claims wait, and the holders do not give their memory back. */
export interface StallRule {
  readonly clock: Clock;
  /** After so many milliseconds a claim stops blocking the others. */
  readonly blockingMsMax: number;
  readonly idleSecondsMax: number;
  /** Called every second, with the shares that have made no progress for longer than that. */
  reclaim(stalled: readonly Share[]): void;
}

export interface Claim {
  readonly bytes: number;
  /** Ends the wait. True: the share now holds the bytes. False: the connection is closed. */
  settle(isGranted: boolean): void;
}

export class Budget {
  readonly rules: BudgetRules;
  /** The shares with waiting claims, in the order of their turns. */
  readonly #waiting = new Set<Share>();
  readonly #holders = new Set<Share>();
  /** The waiting claims that may pass a blocker. */
  readonly #smallClaims = new Set<Claim>();
  #bytes = 0;
  /** The first claim in the rotation that fits its share, but not the limit. */
  #blocker: Claim | undefined;
  #hasBlockedTooLong = false;
  #cancelBlocking: Cancel | undefined;
  #stopTicks: Cancel | undefined;
  #isGranting = false;
  #hasChanged = false;

  constructor(rules: BudgetRules) {
    this.rules = rules;
  }

  /** Held by all shares. */
  get bytes(): number {
    return this.#bytes;
  }

  get limit(): number {
    return this.rules.limitBytes;
  }

  /** Only small claims are granted, until the blocking one fits. */
  get isBlocked(): boolean {
    return this.#blocker !== undefined && !this.#hasBlockedTooLong;
  }

  fits(bytes: number, slackBytes = 0): boolean {
    return this.#bytes === 0 || this.#bytes + bytes <= this.rules.limitBytes + slackBytes;
  }

  /** Called by a share. @param bytes that it holds from now on; negative: free again */
  count(share: Share, bytes: number): void {
    this.#bytes += bytes;
    if (share.bytes > 0) this.#holders.add(share);
    else this.#holders.delete(share);
    if (bytes <= 0) this.grantWaiting();
  }

  /** Called by a share that has a new claim. */
  enqueue(share: Share, claim: Claim): void {
    const { stalls, passingBytes } = this.rules;
    if (claim.bytes <= passingBytes) this.#smallClaims.add(claim);
    this.#waiting.add(share);
    this.#stopTicks ??= stalls && every(stalls.clock, 1_000, () => this.tick());
    this.grantWaiting();
  }

  /** Called by a share whose claim waits no longer. */
  dequeue(claim: Claim): void {
    this.#smallClaims.delete(claim);
  }

  grantWaiting(): void {
    if (this.#waiting.size === 0) return;
    this.#hasChanged = true;
    // A claim may free memory, or claim more, as soon as it is granted.
    if (this.#isGranting) return;
    this.#isGranting = true;
    while (this.#hasChanged) {
      this.#hasChanged = false;
      this.#noteBlocker(this.#rotate());
    }
    this.#isGranting = false;
  }

  /** Grants one claim of each share in turn, for as long as any fits. Returns the blocker. */
  #rotate(): Claim | undefined {
    const { passingBytes, mayGrant } = this.rules;
    let blocker: Claim | undefined;
    for (const share of this.#waiting) {
      const isBlocked = blocker !== undefined && !this.#hasBlockedTooLong;
      if (isBlocked && this.#smallClaims.size === 0) break;
      const claim = share.firstClaim;
      if (claim === undefined) this.#waiting.delete(share);
      if (claim === undefined || !share.hasRoom(claim.bytes)) continue;
      if (!this.fits(claim.bytes)) blocker ??= claim;
      else if (!isBlocked || claim.bytes <= passingBytes) {
        if (mayGrant?.(claim.bytes) === false) break;
        if (claim === this.#blocker) this.#noteBlocker(undefined);
        // The loop comes to this share again, after all others.
        this.#waiting.delete(share);
        this.#waiting.add(share);
        share.grant(claim);
      }
    }
    return blocker;
  }

  /** The time of blocking begins again only after a blocker was granted, or when there was none. */
  #noteBlocker(blocker: Claim | undefined): void {
    const { stalls } = this.rules;
    this.#blocker = blocker;
    if (blocker === undefined) {
      this.#cancelBlocking?.();
      this.#cancelBlocking = undefined;
      this.#hasBlockedTooLong = false;
      return;
    }
    this.#cancelBlocking ??= stalls?.clock.after(stalls.blockingMsMax, () => {
      this.#hasBlockedTooLong = true;
      this.grantWaiting();
    });
  }

  /** Called every second while claims wait. The calls are the clock: seconds in which the process stood still do not count. */
  tick(): void {
    const { stalls } = this.rules;
    if (stalls === undefined || this.#waiting.size === 0) {
      this.#stopTicks?.();
      this.#stopTicks = undefined;
      return;
    }
    const holders = [...this.#holders];
    for (const share of holders) share.idleSeconds += 1;
    stalls.reclaim(holders.filter(({ idleSeconds }) => idleSeconds > stalls.idleSecondsMax));
  }
}

export type Disconnect = (error: KeychainError) => void;

/** What one connection holds of a budget, and what it waits for. */
export class Share {
  /** Ticks of the budget since the last progress. */
  idleSeconds = 0;
  readonly disconnect: Disconnect;
  readonly #budget: Budget;
  readonly #bytesMax: number;
  readonly #claims = new Set<Claim>();
  #bytes = 0;
  #overcommittedBytes = 0;
  #isClosed = false;

  constructor(budget: Budget, disconnect: Disconnect, bytesMax = budget.rules.shareBytes) {
    this.#budget = budget;
    this.disconnect = disconnect;
    this.#bytesMax = bytesMax;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get isWaiting(): boolean {
    return this.#claims.size > 0;
  }

  get firstClaim(): Claim | undefined {
    return this.#claims.values().next().value;
  }

  /** Whatever the other shares hold. */
  hasRoom(bytes: number, slackBytes = 0): boolean {
    return this.#bytes === 0 || this.#bytes + bytes <= this.#bytesMax + slackBytes;
  }

  fits(bytes: number, slackBytes = 0): boolean {
    return this.hasRoom(bytes, slackBytes) && this.#budget.fits(bytes, slackBytes);
  }

  /** Takes the bytes if they need not wait. @param hasTurn they add to a claim that has waited already */
  tryTake(bytes: number, hasTurn = false): boolean {
    const { passingBytes, slackBytes } = this.#budget.rules;
    const isTaken =
      bytes <= passingBytes
        ? this.fits(bytes, slackBytes)
        : (hasTurn || !(this.isWaiting || this.#budget.isBlocked)) && this.fits(bytes);
    if (isTaken) this.take(bytes);
    return isTaken;
  }

  /** Takes the bytes even if they do not fit. */
  take(bytes: number): void {
    if (this.#isClosed) return;
    if (this.#bytes === 0) this.idleSeconds = 0;
    this.#bytes += bytes;
    this.#budget.count(this, bytes);
  }

  /** The claim may be settled before this returns. */
  wait(claim: Claim): void {
    this.#claims.add(claim);
    this.#budget.enqueue(this, claim);
  }

  /** Forgets a claim, if it still waits. */
  withdraw(claim: Claim): void {
    if (this.#forget(claim)) this.#budget.grantWaiting();
  }

  /** Called by the budget. */
  grant(claim: Claim): void {
    this.#forget(claim);
    this.take(claim.bytes);
    claim.settle(true);
  }

  #forget(claim: Claim): boolean {
    this.#budget.dequeue(claim);
    return this.#claims.delete(claim);
  }

  /** These held bytes are only a promise, and hardly used. Others may have them, too: they now count against this share alone. */
  overcommit(bytes: number): void {
    if (this.#isClosed) return;
    this.#overcommittedBytes += bytes;
    this.#budget.count(this, -bytes);
  }

  release(bytes: number, wereOvercommitted = false): void {
    if (this.#isClosed || bytes === 0) return;
    this.idleSeconds = 0;
    this.#bytes -= bytes;
    if (wereOvercommitted) this.#overcommittedBytes -= bytes;
    this.#budget.count(this, wereOvercommitted ? 0 : -bytes);
  }

  /** The connection is gone. Its waiting claims fail, and nothing counts any more, not even for work that runs on. */
  close(): void {
    if (this.#isClosed) return;
    const claims = [...this.#claims];
    const counted = this.#bytes - this.#overcommittedBytes;
    this.#isClosed = true;
    for (const claim of claims) this.#forget(claim);
    this.#bytes = 0;
    for (const claim of claims) claim.settle(false);
    this.#budget.count(this, -counted);
  }
}
