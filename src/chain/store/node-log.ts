import type { EventStore } from '../../flow/loop.js';
import type { EventLog } from '../../log/event-log.js';
import { beginsAt } from '../ledger/epoch-ranges.js';
import type { ChainEvent } from '../protocol/events.js';
import type { ChainEffect } from '../protocol/inputs.js';
import type { NodeState } from '../protocol/state.js';
import { recordReadLeaseMax, recordSpans } from './node-store.js';
import { putVersion, versionRecordsOf } from './version-record.js';

/** Stores the events of a node that a restart needs. */
export class NodeLog implements EventStore<ChainEvent, ChainEffect> {
  readonly #state: NodeState;
  readonly #log: EventLog;

  constructor(state: NodeState, log: EventLog) {
    this.#state = state;
    this.#log = log;
  }

  store(event: ChainEvent): boolean {
    const { ledger } = this.#state;
    switch (event.type) {
      case 'BlockAppended': {
        const { block, stored } = event;
        const newSpan = beginsAt(ledger.epochRanges, block.previous.index + 1);
        const ops = newSpan ? recordSpans(ledger) : [];
        if (!stored) this.#log.append([block], ops, versionRecordsOf);
        else this.#log.record([...ops, ...versionRecordsOf(block).map(putVersion)], { sync: true });
        return false;
      }
      case 'SuffixCut':
        this.#log.cut(event.after);
        this.#log.record(recordSpans(ledger), { sync: true });
        return false;
      case 'LogDropped':
        this.#log.drop(event.through.id, 0);
        return false;
      case 'ReadLeaseLimitRaised':
        this.#log.record(recordReadLeaseMax(event.readLeaseMs), { sync: true });
        return true;
      default:
        return false;
    }
  }

  settled(): Promise<void> {
    return this.#log.settled();
  }

  /** Messages to peers: a promise may rest on a read lease limit that an earlier step raised and that is not on the disk yet (R5). */
  keepsOrder({ type }: ChainEffect): boolean {
    return type === 'say';
  }
}
