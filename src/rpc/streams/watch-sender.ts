import { KeychainError } from '../../base/errors.js';
import type { WatchResponse } from '../../gen/keychaindb/v1/kv.js';
import type { Channel } from './channel.js';
import { toOperationError } from './operation-error.js';
import { SendWindow, type WatchMemory } from './send-window.js';
import { bytesOfChanges, partsOf, type WatchPart } from './watch-parts.js';

/** Sends changes on a stream of our own API. */
export class WatchSender {
  readonly #channel: Channel<WatchResponse>;
  readonly #window: SendWindow;
  /** Watches that were told the same in this turn: they share a message. */
  #told: { readonly ids: number[]; readonly part: WatchPart } | undefined;
  /** Undefined once the stream has named its cluster. */
  #clusterId: (() => Uint8Array | undefined) | undefined;

  /**
   * @param onDrain called when everything was sent
   * @param clusterId of a proxy
   */
  constructor(
    channel: Channel<WatchResponse>,
    memory: WatchMemory,
    onDrain: () => void,
    clusterId?: () => Uint8Array | undefined,
  ) {
    this.#clusterId = clusterId;
    this.#channel = channel;
    this.#window = new SendWindow(channel, memory, onDrain);
  }

  /** Send no more changes until `onDrain` is called: the reader gets them from the log later. */
  get isFull(): boolean {
    return this.#window.isFull;
  }

  /** Tells one watch. Messages of one turn with the very same changes become one. */
  tell(id: number, part: WatchPart): void {
    const told = this.#told;
    const isSame = told?.part.changes === part.changes && told.part.revision === part.revision;
    if (isSame && told.part.progress === part.progress) {
      told.ids.push(id);
      return;
    }
    this.#flush();
    this.#told = { ids: [id], part };
    queueMicrotask(() => this.#flush());
  }

  #flush(): void {
    const told = this.#told;
    this.#told = undefined;
    if (told !== undefined) this.#sendParts(told.ids, told.part);
  }

  send(ids: readonly number[], whole: WatchPart): void {
    this.#flush();
    this.#sendParts(ids, whole);
  }

  #sendParts(ids: readonly number[], whole: WatchPart): void {
    for (const part of partsOf(whole)) this.#write({ ids, error: undefined, ...part });
  }

  /** These watches are over. */
  refuse(ids: readonly number[], error: KeychainError): void {
    this.#flush();
    this.#write({ ids, changes: [], revision: 0, error: toOperationError(error) });
  }

  #write(message: WatchResponse): void {
    const clusterId = this.#clusterId?.();
    if (clusterId !== undefined) this.#clusterId = undefined;
    if (!this.#channel.send(clusterId === undefined ? message : { ...message, clusterId })) {
      // A change that is lost must not go unnoticed.
      const error = new KeychainError('OVERLOADED', 'the messages of this stream are not read');
      this.#channel.close(error.message, error);
      return;
    }
    this.#window.sent(bytesOfChanges(message.changes));
  }
}
