import { toHex } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import type { EventLog } from '../../log/event-log.js';
import type { NodeState } from '../protocol/state.js';
import { servesIn } from '../protocol/views.js';
import { recordSeen, recordServed } from './node-store.js';

/** Stores each newer view before it has any effect (R1). */
export class SeenViews {
  readonly #state: NodeState;
  readonly #log: EventLog;
  readonly #stored: (view: View) => void;
  /** Of the newest view that was handed to the log. */
  #epoch: number;

  /** @param stored called when a view is on the disk */
  constructor(state: NodeState, log: EventLog, stored: (view: View) => void) {
    this.#state = state;
    this.#log = log;
    this.#stored = stored;
    this.#epoch = state.seen?.epoch ?? 0;
  }

  /** Throws BAD_REQUEST if the view belongs to another cluster than this node's data. */
  show(view: View): void {
    const { seen, chainId, self } = this.#state;
    if (view.chainId !== chainId) return;
    if (seen !== undefined && Buffer.compare(seen.clusterId, view.clusterId) !== 0) {
      throw new KeychainError(
        'BAD_REQUEST',
        `this node's data directory belongs to cluster ${toHex(seen.clusterId)}; the coordinators are of cluster ${toHex(view.clusterId)}: use another --data-dir or other --coordinators`,
      );
    }
    if (view.epoch <= this.#epoch) return;
    this.#epoch = view.epoch;
    const served = servesIn(view, self) ? recordServed(view.epoch) : [];
    this.#log.record([...recordSeen(view), ...served], { sync: true });
    void this.#log.settled().then(() => this.#stored(view));
  }
}
