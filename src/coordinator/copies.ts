import { equalBytes } from '../base/bytes.js';
import { type Cancel, type Clock, every } from '../base/clock.js';
import { plain } from '../base/terminal-text.js';
import { type CoordinatorProcess, CoordinatorService } from '../gen/keychaindb/v1/coordinator.js';
import type { Network } from '../rpc/network.js';

/*
 * Two processes with one id have two votes, and could elect two leaders in one term. Their logs are equal, so Raft can't tell them apart.
 * But only one of them answers at the address that the group knows for the id. So each coordinator asks that address now and then.
 */

/** Milliseconds between two questions, and for an answer. */
const askEveryMs = 5_000;
/** Milliseconds for which a copy is reported after its last question. */
const rememberedMs = 3 * askEveryMs;
/** Characters of a place that are kept: every client may ask for the status. */
const placeMax = 300;

export interface CopiesOptions {
  readonly own: CoordinatorProcess;
  readonly clock: Clock;
  readonly network: Pick<Network, 'call'>;
  /** host:port that the group knows for the own id; undefined while it is no member. */
  address(): string | undefined;
  /** Called once for each copy that is found, by both processes. */
  report(message: string): void;
}

/** Notices a second coordinator that runs on a copy of this one's data directory. */
export class Copies {
  readonly #options: CopiesOptions;
  #newest: { readonly place: string; readonly at: number } | undefined;
  #isCopy = false;

  constructor(options: CopiesOptions) {
    this.#options = options;
  }

  /** The place of the other process; undefined if there is none. */
  get place(): string | undefined {
    const { at = Number.NEGATIVE_INFINITY, place } = this.#newest ?? {};
    return this.#options.clock.monotonic() - at < rememberedMs ? place : undefined;
  }

  /** Asks from now on. Call this when the process listens. */
  begin(): Cancel {
    return every(this.#options.clock, askEveryMs, () => void this.#ask());
  }

  /** Is the caller of a status a copy of this coordinator? */
  heard(caller: CoordinatorProcess | undefined): boolean {
    const { own, clock, report } = this.#options;
    if (caller?.id !== own.id || equalBytes(caller.nonce, own.nonce)) return false;
    const place = plain(caller.place).slice(0, placeMax);
    if (this.place === undefined)
      report(`a second process runs as coordinator ${own.id} (${place}): ${remedy}`);
    this.#newest = { place, at: clock.monotonic() };
    return true;
  }

  async #ask(): Promise<void> {
    const { own: caller, network, report } = this.#options;
    const address = this.#options.address();
    if (address === undefined) return;
    const answer = await network
      .call(
        address,
        CoordinatorService.clusterStatus,
        { local: true, caller },
        { timeoutMs: askEveryMs },
      )
      // A machine may not reach its own address from inside.
      .catch(() => undefined);
    if (answer === undefined) return;
    const isCopy = answer.isCopy === true;
    if (isCopy && !this.#isCopy) {
      report(
        `another process runs as coordinator ${caller.id} at ${address}, and this one is its copy (${caller.place}): ${remedy}`,
      );
    }
    this.#isCopy = isCopy;
  }
}

const remedy =
  'two votes of one id can elect two leaders. Stop the copy, and start it under another --id, with an empty --data-dir (a separate coordinator also needs --join)';
