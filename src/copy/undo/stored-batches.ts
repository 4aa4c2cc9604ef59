import type { FileHandle } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { deserialize, serialize } from 'node:v8';
import { assert } from '../../base/assert.js';
import { KeychainError } from '../../base/errors.js';
import { namelessFile } from '../../base/nameless-file.js';
import type { Batch } from './undo.js';

/** Keeps batches in memory, and those beyond a bound in a file. The file has no name, so no value outlives the process. */
export class StoredBatches implements AsyncIterable<Batch> {
  readonly #inMemory: Buffer[] = [];
  readonly #lengthsInFile: number[] = [];
  #freeBytes: number;
  #file: FileHandle | undefined;

  constructor(memoryBytesMax = 32 << 20) {
    this.#freeBytes = memoryBytesMax;
  }

  async add(batch: Batch): Promise<void> {
    const bytes = serialize(batch);
    this.#freeBytes -= bytes.length;
    if (this.#freeBytes >= 0) return void this.#inMemory.push(bytes);
    try {
      this.#file ??= await namelessFile();
      await this.#file.appendFile(bytes);
      this.#lengthsInFile.push(bytes.length);
    } catch (error) {
      const message = `the past values cannot be kept in ${tmpdir()} (${Object(error).code}): set TMPDIR to a writable folder with room, or undo smaller prefixes; nothing was written`;
      throw new KeychainError('DISK_FULL', message, {}, error);
    }
  }

  async *[Symbol.asyncIterator](): AsyncIterator<Batch> {
    for (const bytes of this.#inMemory) yield deserialize(bytes);
    let position = 0;
    for (const length of this.#lengthsInFile) {
      const read = await this.#file?.read(Buffer.alloc(length), 0, length, position);
      assert(read?.bytesRead === length, 'a stored batch is read whole');
      position += length;
      yield deserialize(read.buffer);
    }
  }

  async close(): Promise<void> {
    await this.#file?.close();
  }
}
