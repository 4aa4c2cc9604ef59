import type { KeyChange } from '../gen/keychaindb/v1/kv.js';
import { byRevision, bytesOfChange } from '../wire/watch-parts.js';

/** Revisions in one answer, as in etcd. */
const revisionsMax = 1_000;
/** Bytes of changes in one answer; one revision may exceed this. Many clients take at most 4 MiB. */
const bytesMax = 3 << 20;

/** Gathers the changes from before a watch began, so that they go out in few answers. */
export class PastChanges {
  #changes: KeyChange[] = [];
  #revisions = 0;
  #bytes = 0;

  get isEmpty(): boolean {
    return this.#changes.length === 0;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Adds whole revisions. Returns the answers that are full now. */
  add(changes: readonly KeyChange[]): readonly (readonly KeyChange[])[] {
    const full: (readonly KeyChange[])[] = [];
    for (const group of byRevision(changes)) {
      const bytes = group.changes.reduce((sum, change) => sum + bytesOfChange(change), 0);
      const isFull = this.#revisions === revisionsMax || this.#bytes + bytes > bytesMax;
      if (isFull && !this.isEmpty) full.push(this.take());
      for (const change of group.changes) this.#changes.push(change);
      this.#revisions += 1;
      this.#bytes += bytes;
    }
    return full;
  }

  take(): readonly KeyChange[] {
    const changes = this.#changes;
    [this.#changes, this.#revisions, this.#bytes] = [[], 0, 0];
    return changes;
  }
}
