import { KeychainError } from '../../base/errors.js';
import { memoryBounds } from '../../base/memory-bounds.js';
import { type ReadAhead, readAhead } from '../../base/sequences.js';
import type { Changes } from '../../client/keychain-client.js';
import type { KeyChange } from '../../gen/keychaindb/v1/kv.js';

/** Bytes of changes that wait here; further ones wait at the cluster. */
const bytesMax = memoryBounds.backupChanges.each;
/** Bytes that a change takes besides its key and value, about. */
const overheadBytes = 200;

/** Reads a watch while its owner does something else. */
export class UnreadChanges {
  readonly #ahead: ReadAhead<Changes>;
  #takenThrough = 0;

  /** @param watch tells of its progress, too, and ends with a signal of the caller */
  constructor(watch: AsyncIterable<Changes>) {
    this.#ahead = readAhead(watch, { bytesMax, bytesOf });
  }

  /** The changes that have come by now, through a revision. Throws the error that has ended the watch. */
  take(through = Number.POSITIVE_INFINITY): readonly KeyChange[] {
    this.#ahead.throwIfFailed();
    const count = this.#ahead.waiting.findLastIndex(({ revision }) => revision <= through) + 1;
    this.#takenThrough = this.through;
    return this.#ahead.take(count).flatMap(({ changes }) => changes);
  }

  /** The watch has brought every change through this revision. */
  get through(): number {
    return this.#ahead.waiting.at(-1)?.revision ?? this.#takenThrough;
  }

  /** Waits until there are changes to take, or the watch has reached a revision. Throws the error of the watch, or DEADLINE if the watch was ended. */
  async more(revision: number): Promise<void> {
    const isEnough = (): boolean =>
      this.through >= revision || this.#ahead.waiting.some(({ changes }) => changes.length > 0);
    if (await this.#ahead.arrived(isEnough)) return;
    const message =
      'the watch of the backup has fallen silent: check `keychaindb status`, and save again';
    throw new KeychainError('DEADLINE', message);
  }

  /** Resolves when the watch has ended. */
  ended(): Promise<void> {
    return this.#ahead.close();
  }
}

function bytesOf({ changes }: Changes): number {
  return changes.reduce(
    (sum, { key, value }) => sum + overheadBytes + key.byteLength + value.byteLength,
    overheadBytes,
  );
}
