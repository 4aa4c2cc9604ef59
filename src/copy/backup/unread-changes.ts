import { KeychainError } from '../../base/errors.js';
import { memoryBounds } from '../../base/memory-bounds.js';
import type { Changes } from '../../client/keychain-client.js';
import type { KeyChange } from '../../gen/keychaindb/v1/kv.js';

/** Bytes of changes that wait here; further ones wait at the cluster. */
const bytesMax = memoryBounds.backupChanges.each;
/** Bytes that a change takes besides its key and value, about. */
const overheadBytes = 200;

/** Reads a watch while its owner does something else. */
export class UnreadChanges {
  #told: Changes[] = [];
  #bytes = 0;
  #through = 0;
  #error: unknown;
  #isOver = false;
  #wake: () => void = () => undefined;
  #room: () => void = () => undefined;
  readonly #read: Promise<void>;

  /** @param watch tells of its progress, too, and ends with a signal of the caller */
  constructor(watch: AsyncIterable<Changes>) {
    this.#read = this.#follow(watch);
  }

  async #follow(watch: AsyncIterable<Changes>): Promise<void> {
    try {
      for await (const told of watch) {
        if (this.#isOver) break;
        this.#through = told.revision;
        if (told.changes.length > 0) this.#told.push(told);
        for (const { key, value } of told.changes) {
          this.#bytes += overheadBytes + key.byteLength + value.byteLength;
        }
        this.#wake();
        if (this.#bytes < bytesMax) continue;
        await new Promise<void>((resolve) => {
          this.#room = resolve;
        });
      }
    } catch (error) {
      this.#error = error;
    }
    this.#isOver = true;
    this.#wake();
  }

  /** The changes that have come by now, through a revision. Throws the error that has ended the watch. */
  take(through = Number.POSITIVE_INFINITY): readonly KeyChange[] {
    if (this.#error !== undefined) throw this.#error;
    const taken = this.#told.filter(({ revision }) => revision <= through);
    this.#told = this.#told.filter(({ revision }) => revision > through);
    this.#bytes = 0;
    this.#room();
    return taken.flatMap(({ changes }) => changes);
  }

  /** The watch has brought every change through this revision. */
  get through(): number {
    return this.#through;
  }

  /** Waits until there are changes to take, or the watch has reached a revision. Throws the error of the watch, or DEADLINE if the watch was ended. */
  async more(revision: number): Promise<void> {
    while (this.#told.length === 0 && this.#through < revision) {
      if (this.#isOver) {
        const message =
          'the watch of the backup has fallen silent: check `keychaindb status`, and save again';
        throw this.#error ?? new KeychainError('DEADLINE', message);
      }
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }

  /** Resolves when the watch has ended. */
  async ended(): Promise<void> {
    this.#isOver = true;
    this.#bytes = 0;
    this.#room();
    await this.#read;
  }
}
