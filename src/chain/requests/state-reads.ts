import { type Claim, callerOf } from '../../auth/claim.js';
import { KeychainError } from '../../base/errors.js';
import type { KeyState } from '../../data/key-state.js';
import type { Answer } from '../../data/operation.js';
import type { StateRead, StateView } from '../../data/state-read.js';
import type { ChainEffect, ChainInput } from '../protocol/inputs.js';
import type { Token } from '../protocol/messages.js';
import type { NodeState } from '../protocol/state.js';
import { oldestReadable } from '../protocol/states.js';
import { DecisionState, StoredState } from '../store/stored-state.js';
import { replaced, type VersionStore } from '../store/version-store.js';
import type { PendingOperations } from './pending-operations.js';
import type { ReadPast } from './write-answers.js';

/** States that are read at a time: each holds a page in memory. */
const openMax = 64;
/** Reads that wait for their turn. */
const waitingMax = 4_096;

interface Asked {
  readonly token: Token;
  readonly read: StateRead<Answer>;
  /** The committed state of this node will do, however old. */
  readonly isLocal: boolean;
  /** The answer names the newest revision, too, even if the state is an old one. */
  readonly withRevision: boolean;
  /** Monotonic milliseconds. */
  readonly deadline: number;
  readonly claim?: Claim | undefined;
  readonly ticket?: number | undefined;
}

type Shown = Extract<ChainEffect, { readonly type: 'showState' }>;

export interface StateReadsOptions {
  readonly state: NodeState;
  readonly versions: VersionStore;
  readonly pending: PendingOperations;
  readonly give: (input: ChainInput) => void;
  readonly now: () => number;
  readonly wall: () => number;
  readonly tokenTtlMs: number;
}

/** Reads of whole states: the core names the revision, and the index has the state. */
export class StateReads {
  readonly #options: StateReadsOptions;
  readonly #asked = new Map<Token, Asked>();
  #waiting: Asked[] = [];

  constructor(options: StateReadsOptions) {
    this.#options = options;
  }

  take(asked: Asked): void {
    if (this.#asked.size < openMax) this.#begin(asked);
    else if (this.#waiting.length < waitingMax) this.#waiting.push(asked);
    else {
      const message = `${waitingMax} ranges and reads of the past wait at this node: send fewer at once`;
      this.#options.pending.fail(asked.token, new KeychainError('OVERLOADED', message));
    }
  }

  #begin(asked: Asked): void {
    const { token, read, isLocal, withRevision, deadline, claim, ticket } = asked;
    const { pending, give, now } = this.#options;
    const at = now();
    this.#asked.set(token, asked);
    pending.hand(token, at);
    const { revision, isHeld } = read;
    const state = { token, revision, isHeld, deadline, claim, isLocal, withRevision, ticket };
    give({ type: 'StatesAsked', states: [state], now: at });
  }

  /** The core has refused the read. */
  forget(token: Token): void {
    if (this.#asked.delete(token)) this.#next();
  }

  #next(): void {
    while (this.#asked.size < openMax) {
      const next = this.#waiting.shift();
      if (next === undefined) return;
      this.#begin(next);
    }
  }

  /** Forgets reads after their deadline: their callers have an answer by then. */
  expire(now: number): void {
    this.#waiting = this.#waiting.filter(({ deadline }) => deadline > now);
    for (const [token, { deadline }] of this.#asked) {
      if (deadline <= now) this.forget(token);
    }
  }

  async show(shown: Shown): Promise<void> {
    const { token } = shown;
    const asked = this.#asked.get(token);
    if (asked === undefined) return;
    const { pending, state } = this.#options;
    const { ledger } = state;
    const answer = await this.#answer(asked, shown).catch(KeychainError.from);
    this.forget(token);
    pending.answerState(token, state.ledger === ledger ? answer : replaced());
  }

  async #answer(
    { read, isLocal, withRevision, claim }: Asked,
    { revision, epoch, watermark }: Shown,
  ): Promise<Answer | KeychainError> {
    const { pending, state } = this.#options;
    const newest = withRevision ? state.ledger.committedRevision : undefined;
    const shown = { epoch, watermark, revision: isLocal ? revision : newest };
    const served = pending.served(shown, false);
    if (oldestReadable(state, read.isHeld) > revision) throw compacted(revision);
    return read.answer(this.#viewOf(revision, claim), served);
  }

  readonly past: ReadPast = async (revision, run) => {
    const { versions, state } = this.#options;
    const keys = new DecisionState(versions, () => revision);
    for (;;) {
      const { historyFrom } = state.ledger;
      if (historyFrom > revision) throw compacted(revision);
      const result = run({ keys, historyFrom: () => historyFrom });
      if (!keys.lacksValues) return result;
      await keys.load();
    }
  };

  #viewOf(revision: number, claim: Claim | undefined): StateView {
    const { versions, state, now, wall, tokenTtlMs } = this.#options;
    const { committedUsers: users, historyFrom } = state.ledger;
    return Object.assign(new StoredState(versions, revision), {
      clusterId: state.seen?.clusterId ?? new Uint8Array(0),
      auth: { users, caller: callerOf(claim), wall: wall(), tokenTtlMs },
      historyFrom,
      hold: () => versions.holds.add(revision, now()),
      decide: <Result>(run: (keys: KeyState) => Result) =>
        this.past(revision, ({ keys }) => run(keys)),
    });
  }
}

function compacted(revision: number): KeychainError {
  return new KeychainError(
    'COMPACTED',
    `the state at revision ${revision} can't be read any more: history begins later by now`,
  );
}
