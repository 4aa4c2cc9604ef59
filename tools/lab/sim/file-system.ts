import type { QuarantinedCopy } from '../../../src/log/directory/set-aside.js';
import type { DiskSpace } from '../../../src/log/engine/engine.js';
import { writeError } from '../../../src/log/engine/rocks-status.js';
import type { MemoryEngine, Volume } from '../base/memory-engine.js';

/** As in production, the reserve of a store holds its views and some deletions, but not the data of a chain. */
const reserveBytes = 8 << 10;
/** A copy links the files of its store, and needs only its directories. */
const directoryBytes = 512;

export interface Copy extends QuarantinedCopy {
  readonly rotten: boolean;
  readonly store: MemoryEngine | undefined;
}

/** The file system of one store, which outlives processes: its size, the files of other programs, and the copies that were set aside. */
export class FileSystem implements Volume {
  totalBytes = 2 ** 30;
  /** The errors of its writes, as the real engine words them. */
  readonly errors: { readonly full: Error; readonly failing: Error };
  /** Faults that make every write fail, and are not over. */
  failures = 0;
  /** Overrides `fillsDisk` for every copy. */
  hasLargeStore: boolean | undefined;
  readonly #storeBytes: () => number;
  #takenBytes = 0;
  #reserveBytes = reserveBytes;
  copies: readonly Copy[] = [];
  #copiesMade = 0;
  /** A copy takes space only when its store is emptied. */
  #linked: { readonly copy: Copy; readonly bytes: number } | undefined;

  constructor(dir: string, storeBytes: () => number) {
    this.#storeBytes = storeBytes;
    const errorOf = (why: string): Error => writeError(dir, new Error(`IO error: ${why}`));
    this.errors = {
      full: errorOf('No space left on device'),
      failing: errorOf('Input/output error'),
    };
  }

  space(): DiskSpace {
    return { freeBytes: this.#freeBytes, totalBytes: this.totalBytes };
  }

  get #freeBytes(): number {
    let used = this.#storeBytes() + this.#takenBytes + this.#reserveBytes;
    for (const { bytes } of this.copies) used += bytes;
    return Math.max(0, this.totalBytes - used);
  }

  /** The reserve is freed just before a write would fail, and grows back when the disk has room (src/log/engine/disk-space.ts). */
  refusalOf(bytes: number): Error | undefined {
    if (this.failures > 0) return this.errors.failing;
    if (this.#freeBytes > this.totalBytes / 5) this.#reserveBytes = reserveBytes;
    if (this.#freeBytes < bytes) this.#reserveBytes = 0;
    return this.#freeBytes < bytes ? this.errors.full : undefined;
  }

  isCauseOf(error: unknown): boolean {
    return error === this.errors.full || error === this.errors.failing;
  }

  /** Another program takes all free space. `takesReserve`: it also gets the space that the store frees for itself. */
  fill({ takesReserve }: { readonly takesReserve: boolean }): void {
    if (takesReserve) this.#reserveBytes = 0;
    this.#takenBytes += this.#freeBytes;
  }

  /** Other programs delete their own files, and no others. */
  freeTaken(): void {
    this.#takenBytes = 0;
  }

  /** Throws as a write does. `fillsDisk`: the store stands for a real one that takes most of its disk. */
  setAside(made: Omit<Copy, 'bytes'>, fillsDisk: boolean): Copy {
    const refusal = this.refusalOf(directoryBytes);
    if (refusal !== undefined) throw refusal;
    this.#copiesMade += 1;
    const copy = { ...made, dir: `${made.dir}/set-aside-${this.#copiesMade}`, bytes: 0 };
    this.copies = [...this.copies, copy];
    this.#linked = {
      copy,
      bytes: (this.hasLargeStore ?? fillsDisk) ? Infinity : this.#storeBytes(),
    };
    return copy;
  }

  storeEmptied(): void {
    if (this.#linked === undefined) return;
    const { copy } = this.#linked;
    const bytes = Math.min(this.#linked.bytes, this.#freeBytes);
    this.copies = this.copies.map((each) => (each === copy ? { ...copy, bytes } : each));
    this.#linked = undefined;
  }

  takeCopy(dir: string): Copy | undefined {
    const copy = this.copies.find((each) => each.dir === dir);
    this.copies = this.copies.filter((each) => each !== copy);
    return copy;
  }

  /** As an operator does, or the loss of the disk. */
  dropCopies(which: 'damaged' | 'all'): void {
    this.copies = this.copies.filter(({ reason }) => which === 'damaged' && reason !== 'damaged');
  }
}
