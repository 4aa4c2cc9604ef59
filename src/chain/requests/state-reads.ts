import { type Claim, callerOf } from '../../auth/claim.js';
import { KeychainError } from '../../base/errors.js';
import type { Answer } from '../../data/operation.js';
import type { ReadPast } from '../../data/past.js';
import type { KeyVersion, StateRead, StateView } from '../../data/state-read.js';
import type { EventLog } from '../../log/event-log.js';
import type { ChainEffect, ChainInput } from '../protocol/inputs.js';
import type { Token } from '../protocol/messages.js';
import type { NodeState } from '../protocol/state.js';
import { compacted } from '../store/base-objects.js';
import type { History } from '../store/history.js';
import { keysAt } from '../store/key-count.js';
import type { PendingOperations } from './pending-operations.js';

/** States that are read at a time: each holds an iterator of the store. */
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
}

type Shown = Extract<ChainEffect, { readonly type: 'showState' }>;

export interface StateReadsOptions {
  readonly state: NodeState;
  readonly log: EventLog;
  readonly history: History;
  readonly pending: PendingOperations;
  /** Resolves when everything that is committed by now can be read in the store. */
  readonly stored: () => Promise<void>;
  readonly give: (input: ChainInput) => void;
  readonly now: () => number;
  readonly wall: () => number;
  readonly tokenTtlMs: number;
}

/** Reads of whole states: the core names the revision, and the history of the store has the state. */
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
    const { token, read, isLocal, withRevision, deadline, claim } = asked;
    const { pending, give, now } = this.#options;
    const at = now();
    this.#asked.set(token, asked);
    pending.hand(token, at);
    const state = { token, revision: read.revision, deadline, claim, isLocal, withRevision };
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
    { token, read, isLocal, withRevision, claim }: Asked,
    { revision, epoch, watermark }: Shown,
  ): Promise<Answer | KeychainError> {
    const { pending, state, stored } = this.#options;
    await stored();
    const newest = withRevision ? state.ledger.committedRevision : undefined;
    const shown = { epoch, watermark, revision: isLocal ? revision : newest };
    const served = pending.served(shown, false);
    const answer = await read.answer(this.#viewOf(token, revision, claim), served);
    if (state.ledger.historyFrom > revision) throw compacted(revision);
    return answer;
  }

  /** Reads from a past state. Throws KeychainError COMPACTED and CORRUPT. */
  readonly past: ReadPast = async (revision, read) => {
    const { history, state, stored } = this.#options;
    await stored();
    const result = await read({
      objectAt: (key) => history.objectAt(key, revision),
      range: (range, options) => history.range(range, revision, options),
    });
    if (state.ledger.historyFrom > revision) throw compacted(revision);
    return result;
  };

  #viewOf(token: Token, revision: number, claim: Claim | undefined): StateView {
    const { history, log, state, wall, tokenTtlMs } = this.#options;
    const historyFrom = (): number => state.ledger.historyFrom;
    const check = (): void => this.#refuseLate(token);
    const range: StateView['range'] = (keys, options) =>
      history.range(keys, revision, { ...options, check });
    return {
      revision,
      clusterId: state.seen?.clusterId ?? new Uint8Array(0),
      auth: {
        users: state.ledger.committedUsers,
        caller: callerOf(claim),
        wall: wall(),
        tokenTtlMs,
      },
      objectAt: (key) => history.objectAt(key, revision),
      range,
      count: async (keys) => {
        const known = await keysAt(log, keys, revision, check);
        if (known !== undefined) return known;
        let count = 0;
        for await (const _ of range(keys)) count += 1;
        return count;
      },
      historyFrom,
      versions: (key, through) =>
        this.#whileWanted(token, history.versions(key, through, historyFrom)),
    };
  }

  async *#whileWanted(
    token: Token,
    versions: AsyncIterable<KeyVersion>,
  ): AsyncIterable<KeyVersion> {
    for await (const version of versions) {
      this.#refuseLate(token);
      yield version;
    }
  }

  /** Ends a long read when nobody waits for the answer any more. */
  #refuseLate(token: Token): void {
    if (this.#asked.has(token)) return;
    throw new KeychainError('DEADLINE', 'nobody waits for this read any more');
  }
}

/** A snapshot replaces the data of this node. Only a local read can meet this: a serving node never gets one (R17). */
export function replaced(): KeychainError {
  return new KeychainError('NOT_SERVING', 'the data of this node is being replaced');
}
