import type { Cancel, Clock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { durationMsDefault, type LeaderLease, leaderLeaseIn, leasePath } from './leader-lease.js';
import { applyBatch, type Pacing, type Plan, type Target, type Version } from './undo.js';

/*
 * Stops Kubernetes' controller manager while an undo writes. Its garbage collector remembers the UIDs of deleted owners for as long as
 * its process lives, and never asks whether they are back. It would delete their dependents whenever it next looks at them, even days later.
 *
 * So the undo takes the managers' Lease, and renews it as a leader would. The leader exits within the duration of the Lease, and no other
 * manager takes over. After the writes the undo releases the Lease, and the next leader starts with no memory. If the undo dies, the Lease
 * expires.
 */

export interface Host {
  readonly target: Target;
  readonly clock: Pick<Clock, 'after' | 'monotonic' | 'wall'>;
  /** Tells this undo from others that hold the Lease. */
  readonly id: string;
  readonly notice: (text: string) => void;
}

/** The Lease of one cluster of Kubernetes. */
interface Found {
  readonly key: string;
  /** Undefined: it is absent, this user may not read it, or its format is unreadable. */
  readonly lease: LeaderLease | undefined;
  readonly exists: boolean;
}

const renewMsMax = 2_000;
/** Each attempt may lose against a renewal by the leader. */
const attemptsMax = 5;
/**
 * A garbage collector that keeps running learns of each kind by a watch of its own. It must hear that an owner with an owner of its own
 * is back before it hears of the dependents, or it deletes that owner at once.
 */
const wavePauseMs = 2_000;

const keyOf = (text: string): Uint8Array => new TextEncoder().encode(text);

const advice =
  'restart every controller manager now, or its garbage collector may delete restored objects, even days later';

/** The controller managers that a plan concerns. A plan without objects of Kubernetes has none. */
export class Controllers {
  readonly #host: Host;
  readonly #hazard: string | undefined;
  readonly #leases: readonly Found[];

  private constructor(plan: Plan, leases: readonly Found[], host: Host) {
    this.#host = host;
    this.#hazard = plan.hazard;
    this.#leases = leases;
  }

  /** It only reads. */
  static async of(plan: Plan, host: Host): Promise<Controllers> {
    const leases = new Map<string, Found>();
    for (const folder of plan.ownerFolders) {
      const found = await leaseAbove(folder, host.target);
      if (found !== undefined) leases.set(found.key, found);
    }
    return new Controllers(plan, [...leases.values()], host);
  }

  /** What the undo will do to them, for its preview; undefined: nothing. */
  get preview(): string | undefined {
    if (this.#leases.length === 0) return undefined;
    const unusable = this.#leases.find(({ lease }) => lease === undefined);
    if (unusable === undefined)
      return `Kubernetes' controllers will pause for ${this.#durationMs / 1_000} s and the time of the writes. The controller manager exits, and its kubelet restarts it. In k3s the whole server exits`;
    return this.#hazard === undefined
      ? `Kubernetes' controllers cannot be paused, because ${obstacleOf(unusable)}. Restart every controller manager after the undo`
      : this.#refusal(unusable).message;
  }

  /** Calls `write` when no manager runs. If one may run, it calls `write` only for a plan without a hazard, and otherwise rejects. */
  async whilePaused<Result>(write: (pacing: Pacing) => Promise<Result>): Promise<Result> {
    const holds: Hold[] = [];
    const beforeBatch = (): void => {
      for (const hold of holds) hold.check();
    };
    let needsRestart = false;
    try {
      for (const found of this.#leases) {
        const hold = found.lease && (await Hold.take(found.key, found.lease, this.#host));
        if (hold !== undefined) holds.push(hold);
        else if (this.#hazard === undefined) needsRestart = true;
        else await this.#refuseUnlessStale(found);
      }
      if (holds.length > 0) {
        this.#host.notice(
          `waiting ${this.#durationMs / 1_000} s for the controller manager to exit`,
        );
        await this.#pause(this.#durationMs);
      }
      const betweenWaves = async (): Promise<void> => {
        if (needsRestart) await this.#pause(wavePauseMs);
      };
      const result = await write({ betweenWaves, beforeBatch });
      if (needsRestart || holds.some((hold) => hold.isLost)) this.#host.notice(advice);
      return result;
    } finally {
      await Promise.all(holds.map((hold) => hold.release()));
    }
  }

  get #durationMs(): number {
    return Math.max(...this.#leases.map((found) => found.lease?.durationMs ?? durationMsDefault));
  }

  /** A Lease that nobody renews has no leader. Its revision shows that, whatever its format and the clocks of the machines. */
  async #refuseUnlessStale(found: Found): Promise<void> {
    if (!found.exists) throw this.#refusal(found);
    const { target, notice } = this.#host;
    const before = await target.read(keyOf(found.key));
    notice(`waiting ${this.#durationMs / 1_000} s to see whether a controller manager runs`);
    await this.#pause(this.#durationMs);
    if ((await target.read(keyOf(found.key)))?.revision !== before?.revision)
      throw this.#refusal(found);
  }

  #refusal(found: Found): KeychainError {
    const remedy = found.exists
      ? 'until you stop every controller manager'
      : 'until the controller manager runs with --leader-elect, and this user may write its Lease';
    const message = `Kubernetes' controllers cannot be paused, because ${obstacleOf(found)}, and ${this.#hazard}. The undo writes nothing ${remedy}`;
    return new KeychainError('CONDITION_FAILED', message);
  }

  #pause(milliseconds: number): Promise<void> {
    return new Promise((resolve) => this.#host.clock.after(milliseconds, resolve));
  }
}

function obstacleOf({ key, exists, lease }: Found): string {
  if (!exists) return `${key} is absent, or this user may not read it`;
  return lease
    ? `this user may not write ${key}`
    : `${key} is encrypted, or stored as YAML or CBOR`;
}

/**
 * The kind and its group take up to two parts of a folder, and the API servers' prefix takes the rest.
 * Undefined: no API server has ever run there, since each creates the namespace kube-system.
 */
async function leaseAbove(folder: string, target: Target): Promise<Found | undefined> {
  const parts = folder.split('/');
  let hidden: Found | undefined;
  for (let length = parts.length; length >= Math.max(1, parts.length - 2); length -= 1) {
    const prefix = parts.slice(0, length).join('/');
    const missing = { key: prefix + leasePath, lease: undefined, exists: false };
    try {
      const stored = await target.read(keyOf(missing.key));
      if (stored) return { ...missing, lease: leaderLeaseIn(stored.value), exists: true };
      if (await target.read(keyOf(`${prefix}/namespaces/kube-system`))) return missing;
    } catch (error) {
      unlessDenied(error);
      hidden = length > 1 ? missing : (hidden ?? missing);
    }
  }
  return hidden;
}

function unlessDenied(error: unknown): undefined {
  if (Object(error).reason !== 'NOT_PERMITTED') throw error;
}

/** One Lease, from when this undo takes it until it releases it. */
class Hold {
  readonly #key: string;
  readonly #durationMs: number;
  readonly #host: Host;
  readonly #name: string;
  /** No manager takes the Lease before this time. */
  #validUntil = Number.NEGATIVE_INFINITY;
  #isReleased = false;
  #renewal: Promise<unknown> = Promise.resolve();
  #cancel: Cancel | undefined;

  private constructor(key: string, durationMs: number, host: Host) {
    this.#key = key;
    this.#durationMs = durationMs;
    this.#host = host;
    this.#name = `keychaindb-undo_${host.id}`;
  }

  /** Undefined: this user may not write the Lease. */
  static async take(key: string, lease: LeaderLease, host: Host): Promise<Hold | undefined> {
    const hold = new Hold(key, lease.durationMs, host);
    for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
      const stored = await host.target.read(keyOf(key));
      const isTaken = await hold.#write(stored, hold.#name).catch(unlessDenied);
      if (isTaken === undefined) return undefined;
      if (!isTaken) continue;
      hold.#renewLater();
      return hold;
    }
    const message = `${key} has changed during each of ${attemptsMax} attempts to take it, so nothing was written: try again`;
    throw new KeychainError('CONDITION_FAILED', message);
  }

  get isLost(): boolean {
    return this.#host.clock.monotonic() >= this.#validUntil;
  }

  check(): void {
    if (!this.isLost) return;
    const message = `the undo has lost the Lease ${this.#key}, so Kubernetes' controllers may run again: another undo has taken it, or no renewal has succeeded for ${this.#durationMs / 1_000} s`;
    throw new KeychainError('CONDITION_FAILED', message);
  }

  /** Never rejects: a Lease that is not released expires. */
  async release(): Promise<void> {
    this.#isReleased = true;
    this.#cancel?.();
    await this.#renewal;
    await this.#passTo('').catch(() => undefined);
  }

  #renewLater(): void {
    if (this.#isReleased) return;
    this.#cancel = this.#host.clock.after(Math.min(renewMsMax, this.#durationMs / 4), () => {
      // A failure counts only if it lasts until the Lease expires.
      this.#renewal = this.#passTo(this.#name)
        .catch(() => undefined)
        .then(() => this.#renewLater());
    });
  }

  /** Leaves the Lease alone if somebody else has taken it. */
  async #passTo(holder: string): Promise<void> {
    const stored = await this.#host.target.read(keyOf(this.#key));
    if (stored && leaderLeaseIn(stored.value)?.holder === this.#name)
      await this.#write(stored, holder);
    else this.#validUntil = Number.NEGATIVE_INFINITY;
  }

  /** False: the Lease has changed since it was read. */
  async #write(stored: Version | undefined, holder: string): Promise<boolean> {
    const { target, clock } = this.#host;
    const began = clock.monotonic();
    const value = stored && leaderLeaseIn(stored.value)?.renewedBy(holder, clock.wall());
    if (stored === undefined || value === undefined) return false;
    const key = keyOf(this.#key);
    const conflicts = await applyBatch(target, [
      { action: 'change', key, value, expected: stored.revision },
    ]);
    if (conflicts.length === 0) this.#validUntil = began + this.#durationMs;
    return conflicts.length === 0;
  }
}
