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
  #named: readonly string[];
  /** Those that are dialed: the coordinators that were named at the start, and those that the group says it has. */
  #addresses: readonly string[];
  readonly #streams: DialedStreams<NodeHeartbeat, CoordinatorPush>;
  readonly #beat: (lateMs: number) => NodeHeartbeat;
  readonly #cancel: Cancel;
  readonly #lateness: Lateness;
  /** Of the newest view that was stored, or that came with addresses. */
  #epoch: number;

  /** @param beat makes a heartbeat; `lateMs`: how late the timers of this process are */
  constructor(
    { addresses, epoch }: { readonly addresses: readonly string[]; readonly epoch: number },
    dialer: Dialer<NodeHeartbeat, CoordinatorPush>,
    clock: Clock,
    intervalMs: number,
    beat: (lateMs: number) => NodeHeartbeat,
    onPush: (push: CoordinatorPush) => void,
  ) {
    this.#named = addresses;
    this.#addresses = addresses;
    this.#epoch = epoch;
    this.#streams = new DialedStreams(dialer, (push) => {
      if (push.coordinators.length > 0) this.#follow(push);
      onPush(push);
    });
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
    // Only a coordinator keeps such a stream open. One that replays its log may not name itself yet.
    for (const address of new Set([...this.#addresses, ...this.#streams.addresses])) {
      const channel = this.#streams.to(address);
      if (channel.queued < 2) channel.send(beat);
    }
  }

  /** A list may name spares, which run no coordinator. */
  #follow({ coordinators, view }: CoordinatorPush): void {
    // A new coordinator replays its log, and so names groups whose members may all be retired.
    const { epoch = this.#epoch } = view ?? {};
    if (epoch < this.#epoch) return;
    this.#epoch = epoch;
    const spares = view?.others.filter(({ spare }) => spare).map(({ address }) => address);
    this.#named = this.#named.filter((address) => spares?.includes(address) !== true);
    this.#addresses = [...new Set([...this.#named, ...coordinators])];
  }

  close(): void {
    this.#cancel();
    this.#streams.close();
  }
}
