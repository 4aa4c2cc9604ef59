import type { Clock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import type { OfKind, Subscribers } from '../../flow/subscribers.js';
import type { EntryId } from '../../gen/keychaindb/v1/log.js';
import { type EventLog, isDamage } from '../../log/event-log.js';
import { objectPrefix } from '../../log/keys.js';
import type { AskedRange, ComparePace, RangeHash } from '../protocol/comparison.js';
import type { ChainEffect, ChainInput } from '../protocol/inputs.js';
import { StateChunk, stateEnd } from './state-chunk.js';
import type { StoredState } from './stored-state.js';

type ScanEffect = OfKind<ChainEffect, 'readRange' | 'hashRange' | 'rollRange'>;

/** Parts of the state that are read for neighbours at a time; further requests are not answered. */
const hashedMax = 2;

/** What is committed at a node. */
export interface Committed {
  /** The newest entry that is known to be committed, stored or not. */
  watermark(): EntryId;
  /** The keys at that entry. */
  state(): StoredState;
  /** Resolves when everything that is committed by now is in the store. */
  stored(): Promise<void>;
}

/** Reads parts of the state for comparisons (R18); nothing else waits for these reads. */
export class StateScan {
  readonly #log: EventLog;
  readonly #clock: Clock;
  readonly #pace: ComparePace;
  readonly #committed: Committed;
  readonly #give: (input: ChainInput) => void;
  /** The own part of the present round. */
  #own: { readonly nonce: number; readonly chunk: StateChunk } | undefined;
  #hashing = 0;
  readonly effects: Subscribers<ScanEffect> = {
    readRange: ({ nonce, from }) => void this.#read(nonce, from),
    hashRange: ({ asked }) => void this.#hash(asked),
    rollRange: ({ nonce, theirs }) => void this.#roll(nonce, theirs),
  };

  constructor(
    log: EventLog,
    clock: Clock,
    pace: ComparePace,
    committed: Committed,
    give: (input: ChainInput) => void,
  ) {
    this.#log = log;
    this.#clock = clock;
    this.#pace = pace;
    this.#committed = committed;
    this.#give = give;
  }

  async #read(nonce: number, from: Uint8Array): Promise<void> {
    this.#own = undefined;
    const chunk = await this.#unlessDamaged(() => this.#chunk(from, stateEnd));
    if (chunk !== undefined) this.#own = { nonce, chunk };
    this.#give({
      type: 'RangeRead',
      nonce,
      range: chunk?.range,
      now: this.#clock.monotonic(),
    });
  }

  async #hash(asked: AskedRange): Promise<void> {
    const { from, to, atLeast } = asked;
    const isState = Buffer.compare(from, objectPrefix) >= 0 && Buffer.compare(to, stateEnd) <= 0;
    if (!isState || Buffer.compare(from, to) >= 0 || this.#hashing >= hashedMax) return;
    this.#hashing += 1;
    const hash = await this.#unlessDamaged(async () => {
      const chunk = await this.#chunk(from, to);
      const { through } = chunk.range;
      return chunk.hashAt(this.#log, through.index > atLeast.index ? through : atLeast);
    });
    this.#hashing -= 1;
    this.#give({ type: 'RangeHashed', asked, hash, now: this.#clock.monotonic() });
  }

  async #roll(nonce: number, theirs: RangeHash): Promise<void> {
    const own = this.#own;
    const hash =
      own?.nonce === nonce
        ? await this.#unlessDamaged(() => own.chunk.hashAt(this.#log, theirs.at, theirs.to))
        : undefined;
    this.#give({ type: 'RangeRolled', nonce, theirs, own: hash, now: this.#clock.monotonic() });
  }

  async #chunk(from: Uint8Array, to: Uint8Array): Promise<StateChunk> {
    // Commits that are not in the store would have to be folded from the log, all in one turn.
    await this.#committed.stored();
    return StateChunk.read(this.#log, from, to, this.#pace, this.#committed);
  }

  /** Undefined after an error. Reports a damaged record; a log that doesn't reach back is no damage. */
  async #unlessDamaged<T>(work: () => Promise<T | undefined>): Promise<T | undefined> {
    try {
      return await work();
    } catch (error) {
      if (isDamage(error)) {
        const { message: what } = KeychainError.from(error);
        this.#give({ type: 'DamageFound', what, now: this.#clock.monotonic() });
      }
      return undefined;
    }
  }
}
