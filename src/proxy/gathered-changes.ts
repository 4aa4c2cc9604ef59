import type { Cancel, Clock } from '../base/clock.js';
import type { KeyChange } from '../gen/keychaindb/v1/kv.js';
import { bytesOfChange, type WatchPart } from '../rpc/streams/watch-parts.js';

/** Milliseconds that a change waits for later changes. */
export const gatherMs = 100;
/** Bytes of changes that wait for one stream; one message of a node may exceed this. */
export const gatheredBytesMax = 64 << 10;
/** Watches of one stream that gather at a time. Each needs its own message, while other watches can share a message. */
export const gatheringMax = 16;

/** Joins the messages of watches that are in no hurry (`WatchStart.gather`), because a message costs more than a change. */
export class GatheredChanges {
  readonly #clock: Pick<Clock, 'after'>;
  readonly #send: (id: number, part: WatchPart) => void;
  /** By the id of the watch. */
  readonly #parts = new Map<number, { readonly changes: KeyChange[]; readonly revision: number }>();
  #bytes = 0;
  #cancelTimer: Cancel | undefined;

  constructor(clock: Pick<Clock, 'after'>, send: (id: number, part: WatchPart) => void) {
    this.#clock = clock;
    this.#send = send;
  }

  /** A part without changes does not wait: the reader learns from that part that the watch has begun, or how far the watch has come. */
  tell(id: number, part: WatchPart): void {
    const hasRoom = this.#parts.has(id) || this.#parts.size < gatheringMax;
    if (part.changes.length === 0 || !hasRoom) {
      this.send(id);
      this.#send(id, part);
      return;
    }
    const changes = this.#parts.get(id)?.changes ?? [];
    for (const change of part.changes) {
      changes.push(change);
      this.#bytes += bytesOfChange(change);
    }
    this.#parts.set(id, { changes, revision: part.revision });
    if (this.#bytes >= gatheredBytesMax) this.#sendAll();
    else this.#cancelTimer ??= this.#clock.after(gatherMs, () => this.#sendAll());
  }

  /** Call this before any other message to the watch, which must not overtake its changes. */
  send(id: number): void {
    const part = this.#parts.get(id);
    this.drop(id);
    if (part !== undefined) this.#send(id, part);
  }

  drop(id: number): void {
    if (!this.#parts.delete(id) || this.#parts.size > 0) return;
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    this.#bytes = 0;
  }

  #sendAll(): void {
    for (const id of this.#parts.keys()) this.send(id);
  }
}
