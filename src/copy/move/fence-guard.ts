import { StandbyMode } from '../../gen/keychaindb/v1/auth.js';
import type { Fences } from './fences.js';
import type { MoveOptions, OwnState } from './stores.js';

/** etcd logs each write that it refuses. */
const probeMs = 1_000;

/** While KeychainDB takes the writes, etcd must refuse them, unless a follower copies to it (M3). */
export class FenceGuard {
  readonly #options: MoveOptions;
  readonly #fences: Fences;
  #probeAt = 0;
  /** The last probe found etcd open, with no alarm and no follower. */
  #wasOpen = false;

  constructor(options: MoveOptions, fences: Fences) {
    this.#options = options;
    this.#fences = fences;
  }

  /** Raises the fence again if it has fallen. Call it several times a second. */
  async check({ mode, term }: OwnState): Promise<void> {
    const { ours, etcd, clock, say } = this.#options;
    if (mode !== StandbyMode.ACTIVE || clock.monotonic() < this.#probeAt) return;
    const hasFallen = await this.#hasFallen().finally(() => {
      this.#probeAt = clock.monotonic() + probeMs;
    });
    if (!hasFallen || (await ours.state()).term !== term) return;
    await this.#fences.raise(term);
    // A switch to etcd may have ended before this fence stood.
    if ((await ours.state()).mode === StandbyMode.FOLLOWING) return this.#fences.liftThrough(term);
    say(
      `WARNING: the fence of etcd had fallen, and is raised again at its revision ${await etcd.newestRevision()}. \`move status\` shows whether a client has written to etcd meanwhile`,
    );
  }

  async #hasFallen(): Promise<boolean> {
    const { etcd } = this.#options;
    const wasOpen = this.#wasOpen;
    this.#wasOpen = false;
    if ((await etcd.refusesWrites()) || (await etcd.isLocked())) return false;
    // A follower that has just lifted the fence gets the time to take its lock.
    this.#wasOpen = (await this.#fences.terms()).length === 0;
    return wasOpen || !this.#wasOpen;
  }
}
