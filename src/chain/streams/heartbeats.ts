import { type Cancel, type Clock, every } from '../../base/clock.js';
import { Lateness } from '../../base/lateness.js';
import type { CoordinatorPush, NodeHeartbeat } from '../../gen/keychaindb/v1/coordinator.js';
import type { Dialer } from '../../rpc/streams/channel.js';
import { DialedStreams } from './dialed-streams.js';

/**
 * Sends heartbeats to every coordinator (R13), each on a stream of its own, so that a coordinator that hangs delays no other. A
 * heartbeat is skipped while earlier ones haven't left. Views come back on the same streams.
 */
export class Heartbeats {
  readonly #addresses: () => readonly string[];
  readonly #streams: DialedStreams<NodeHeartbeat, CoordinatorPush>;
  readonly #beat: (lateMs: number) => NodeHeartbeat;
  readonly #cancel: Cancel;
  readonly #lateness: Lateness;

  /** @param beat makes a heartbeat; `lateMs`: how late the timers of this process are */
  constructor(
    addresses: () => readonly string[],
    dialer: Dialer<NodeHeartbeat, CoordinatorPush>,
    clock: Clock,
    intervalMs: number,
    beat: (lateMs: number) => NodeHeartbeat,
    onPush: (push: CoordinatorPush) => void,
  ) {
    this.#addresses = addresses;
    this.#streams = new DialedStreams(dialer, onPush);
    this.#beat = beat;
    this.#lateness = new Lateness(clock, intervalMs);
    this.#cancel = every(clock, intervalMs, () => {
      this.#lateness.ticked();
      this.now();
    });
    this.now();
  }

  /** Sends a heartbeat at once. */
  now(): void {
    if (this.#streams.isClosed) return;
    const beat = this.#beat(Math.round(this.#lateness.ms));
    const addresses = this.#addresses();
    this.#streams.keepOnly(addresses, 'it is no coordinator of this node any more');
    for (const address of addresses) {
      const channel = this.#streams.to(address);
      if (channel.queued < 2) channel.send(beat);
    }
  }

  close(): void {
    this.#cancel();
    this.#streams.close();
  }
}
