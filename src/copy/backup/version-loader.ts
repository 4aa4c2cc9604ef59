import { noBytes, unpooled } from '../../base/bytes.js';
import { bytesOf, del, put, type WriteOp } from '../../log/engine/engine.js';
import type { Records } from '../../log/records.js';

/** The memory of the changes that wait for the end of the run, and that of one change besides its bytes. */
const lateBytesMax = 16 << 20;
const changeBytes = 512;

/**
 * Writes the versions of a restore. Rising keys go to the engine as one run (`Records.load`). A backup also has the changes that
 * clients made to earlier keys: these wait for the end of the run, and end it if they become too many.
 */
export class VersionLoader {
  readonly #records: Pick<Records, 'load' | 'write' | 'settled'>;
  #highest: Uint8Array = noBytes;
  /** Undefined: the run has ended. */
  #late: WriteOp[] | undefined = [];
  #lateBytes = 0;

  constructor(records: Pick<Records, 'load' | 'write' | 'settled'>) {
    this.#records = records;
  }

  /** Waits only for the changes before these, so the engine writes while the caller reads on. */
  async add(ops: readonly WriteOp[]): Promise<void> {
    await (this.#lateBytes > lateBytesMax ? this.endRun() : this.#records.settled());
    if (this.#late === undefined) return this.#records.write(ops, { sync: false });
    const rising: WriteOp[] = [];
    for (const op of ops) {
      if (Buffer.compare(op.key, this.#highest) > 0) {
        rising.push(op);
        this.#highest = op.key;
      } else {
        const key = unpooled(op.key);
        this.#late.push(op.type === 'put' ? put(key, unpooled(op.value)) : del(key));
        this.#lateBytes += bytesOf([op]) + changeBytes;
      }
    }
    if (rising.length > 0) this.#records.load(rising);
  }

  /** Resolves when the store has all changes. More may follow. */
  endRun(): Promise<void> {
    if (this.#late !== undefined) this.#records.write(this.#late, { sync: false });
    this.#late = undefined;
    return this.#records.settled();
  }
}
