import { noBytes } from '../base/bytes.js';
import type { RaftMessage } from '../gen/keychaindb/v1/raft.js';
import type { Decision } from '../log/loop/loop.js';
import type { Moment, RaftEffect, Refusal } from './inputs.js';
import { aloneSince } from './lone-voter.js';
import { evolve, keepsLog, type Proposer, type RaftEvent, type RaftState } from './state.js';

/** One step in the making: events are applied at once, effects are collected. */
export class Turn {
  readonly state: RaftState;
  readonly events: RaftEvent[] = [];
  readonly effects: RaftEffect[] = [];
  readonly #then: RaftEffect[] = [];
  readonly now: number;
  readonly chance: number;
  readonly wall: number;

  constructor(state: RaftState, { now, chance, wall }: Moment) {
    this.state = state;
    this.now = now;
    this.chance = chance;
    this.wall = wall;
  }

  emit(event: RaftEvent): void {
    const { state } = this;
    if (event.type === 'SuffixCut') this.#forgetWrites(event.after);
    if (event.type === 'SnapshotInstalled' && !keepsLog(state.durable, event.snapshot)) {
      this.#forgetWrites(0);
    }
    evolve(state.durable, event);
    this.events.push(event);
  }

  /** Writes under way of entries that are cut prove nothing about the entries that take their place (B8). */
  #forgetWrites(after: number): void {
    const { state } = this;
    state.synced = Math.min(state.synced, after);
    for (const storing of state.storing) storing.through = Math.min(storing.through, after);
  }

  effect(effect: RaftEffect): void {
    this.effects.push(effect);
  }

  /** `term`: of the message; default: the own term. `afterSync`: send it when all that was stored so far is on the disk. */
  send(
    to: string,
    message: NonNullable<RaftMessage['message']>,
    options: { readonly term?: number; readonly afterSync: boolean },
  ): void {
    const { id, durable } = this.state;
    const term = options.term ?? durable.term;
    const since = aloneSince(this.state);
    const alone = since && { aloneSince: since };
    const effect: RaftEffect = {
      type: 'send',
      // The shell fills in the cluster id and the address, which are the same in all messages.
      message: { from: id, to, term, clusterId: noBytes, address: '', message, ...alone },
    };
    (options.afterSync ? this.#then : this.effects).push(effect);
  }

  /** Ends the step. Effects that wait for the events of this step, or of an earlier one, are in `state.storing`. */
  finish(): Decision<RaftEvent, RaftEffect> {
    const { state, events } = this;
    if (events.length === 0) {
      // This step stores nothing, so its effects wait only for the newest write under way.
      const newest = state.storing.at(-1);
      if (newest === undefined) this.effects.push(...this.#then);
      else newest.effects = joined(newest.effects, this.#then);
      return this;
    }
    const id = state.nextStore;
    state.nextStore += 1;
    const { term, log } = state.durable;
    state.storing.push({ id, through: log.last.index, term, effects: this.#then });
    return { events, effects: [{ type: 'reportStored', id }, ...this.effects] };
  }
}

/** While a disk hangs, every heartbeat adds an answer that waits for it: keep only the newest answer for each member. */
function joined(waiting: readonly RaftEffect[], more: readonly RaftEffect[]): RaftEffect[] {
  const newer = new Set(more.map(answerOf));
  const isOld = (effect: RaftEffect): boolean => {
    const answer = answerOf(effect);
    return answer !== '' && newer.has(answer);
  };
  return [...waiting.filter((effect) => !isOld(effect)), ...more];
}

/** The kind and the receiver of an answer that would be asked for again if it were lost; '' for effects that must stay. */
function answerOf(effect: RaftEffect): string {
  if (effect.type !== 'send') return '';
  const { to, message } = effect.message;
  if (message?.$case === 'appendResponse') return `append ${to}`;
  return message?.$case === 'voteResponse' && message.value.preVote ? `pre-vote ${to}` : '';
}

export function refuse(turn: Turn, proposer: Proposer, reason: Refusal): void {
  if (proposer.type === 'local') {
    turn.effect({ type: 'refuse', token: proposer.token, reason });
    return;
  }
  const value = { id: proposer.id, reason, index: 0, result: noBytes };
  turn.send(proposer.from, { $case: 'proposalResult', value }, { afterSync: false });
}

/** The request is done: the log has it through the entry at `index`. */
export function settle(
  turn: Turn,
  proposer: Proposer,
  index: number,
  result: Uint8Array = noBytes,
): void {
  if (proposer.type === 'local') {
    turn.effect({ type: 'resolve', token: proposer.token, index, result });
    return;
  }
  const value = { id: proposer.id, reason: '', index, result };
  turn.send(proposer.from, { $case: 'proposalResult', value }, { afterSync: false });
}
