import { badRequest, type KeychainError } from '../../base/errors.js';
import type { WatchRequest, WatchResponse, WatchStart } from '../../gen/keychaindb/v1/kv.js';
import type { OperationLimits } from '../../model/operations/limits.js';
import { checkWatch, watchedKeys } from '../../model/operations/watch.js';
import type { Channel, ChannelHandler } from '../../rpc/streams/channel.js';
import type { WatchMemory } from '../../rpc/streams/send-window.js';
import { noChanges, type WatchPart } from '../../rpc/streams/watch-parts.js';
import { WatchSender } from '../../rpc/streams/watch-sender.js';
import type { ClientWatch, Reader } from './feed.js';

export interface WatchStreamOptions {
  readonly limits: OperationLimits;
  /** The other end is known to be a proxy of this cluster. */
  readonly isOfProxy: boolean;
  /** Of all streams of the node. */
  readonly memory: WatchMemory;
  /** Why one more watch can't be taken. Undefined: it can be, and is counted until `forget` is called for it. */
  open(): KeychainError | undefined;
  /** A watch begins, or goes on from its next revision; 0: from now on. */
  begin(watch: ClientWatch): void;
  forget(watch: ClientWatch): void;
  /** The client asks how far a watch has come. */
  ask(watch: ClientWatch): void;
  /** The stream has room again. */
  onDrain(): void;
  closed(stream: WatchStream): void;
}

/** The watches of one client. */
export class WatchStream implements ChannelHandler<WatchRequest>, Reader {
  readonly #options: WatchStreamOptions;
  readonly #channel: Channel<WatchResponse>;
  readonly #sender: WatchSender;
  readonly #watches = new Map<number, ClientWatch>();
  readonly #postponed = new Set<ClientWatch>();
  /** A user has lost the right to watch. */
  #hasRefused = false;
  #hasStarted = false;

  constructor(channel: Channel<WatchResponse>, options: WatchStreamOptions) {
    this.#options = options;
    this.#channel = channel;
    this.#sender = new WatchSender(channel, options.memory, () => this.#onDrain());
  }

  get watches(): Iterable<ClientWatch> {
    return this.#watches.values();
  }

  get isFull(): boolean {
    return this.#sender.isFull;
  }

  /** Watches that go on when the client has caught up. */
  get postponed(): number {
    return this.#postponed.size;
  }

  /** Has the client asked for watches, and been sent all that they lack? */
  isDone(isBehind: (watch: ClientWatch) => boolean): boolean {
    if (!this.#hasStarted || this.#channel.queued > 0 || this.#postponed.size > 0) return false;
    return ![...this.#watches.values()].some(isBehind);
  }

  mark(id: number, revision: number): void {
    this.#sender.tell(id, { changes: noChanges, revision });
  }

  send(ids: readonly number[], part: WatchPart): void {
    // A feed may have found changes for a watch before it was ended.
    const left = this.#hasRefused ? ids.filter((id) => this.#watches.has(id)) : ids;
    if (left.length > 0) this.#sender.send(left, part);
  }

  postpone(watch: ClientWatch): void {
    // The client may have ended the watch while its feed was reading.
    if (this.#watches.get(watch.id) === watch) this.#postponed.add(watch);
  }

  message({ start, cancel, progress }: WatchRequest): void {
    for (const id of cancel) this.#forget(id);
    for (const each of start) this.#start(each);
    for (const id of progress) {
      const watch = this.#watches.get(id);
      if (watch !== undefined) this.#options.ask(watch);
    }
  }

  closed(): void {
    for (const id of [...this.#watches.keys()]) this.#forget(id);
    this.#options.closed(this);
  }

  /** Ends one watch, and tells the client why. */
  refuse(id: number, error: KeychainError): void {
    this.#forget(id);
    this.#sender.refuse([id], error);
  }

  /** Ends the watches for which there is a reason. */
  refuseSome(why: (watch: ClientWatch) => KeychainError | undefined): void {
    for (const [id, watch] of this.#watches) {
      const error = why(watch);
      if (error === undefined) continue;
      this.#hasRefused = true;
      this.refuse(id, error);
    }
  }

  /** Ends all watches: the client goes to another node. */
  close(error: KeychainError): void {
    for (const id of [...this.#watches.keys()]) this.#forget(id);
    this.#channel.close(error.message, error);
  }

  #start(start: WatchStart): void {
    const { id, revision: next, previous, deferPrevious, noPuts, noDeletions, token } = start;
    this.#hasStarted = true;
    const isUsed = this.#watches.has(id);
    const error = isUsed
      ? badRequest('id', `watch ${id} is open already`)
      : (checkWatch(start, this.#options.limits) ?? this.#options.open());
    if (error !== undefined) {
      this.refuse(id, error);
      return;
    }
    const keys = watchedKeys(start);
    const isResumed = start.resumed === true && this.#options.isOfProxy;
    const wanted = { keys, previous, deferPrevious, noPuts, noDeletions, token, isResumed };
    const { withAuthor } = start;
    const watch = { id, reader: this, ...wanted, withAuthor, next, hasBegun: false };
    this.#watches.set(id, watch);
    // Each watch that begins is answered.
    if (this.isFull) this.#postponed.add(watch);
    else this.#options.begin(watch);
  }

  #forget(id: number): void {
    const watch = this.#watches.get(id);
    if (watch === undefined) return;
    this.#watches.delete(id);
    this.#postponed.delete(watch);
    this.#options.forget(watch);
  }

  #onDrain(): void {
    this.#options.onDrain();
    for (const watch of this.#postponed) {
      if (this.isFull) return;
      this.#postponed.delete(watch);
      this.#options.begin(watch);
    }
  }
}
