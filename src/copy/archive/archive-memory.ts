import { equalBytes, noBytes } from '../../base/bytes.js';
import { leaveDamage } from '../../base/errors.js';
import { wallOf } from '../../chain/ledger/log-time.js';
import type { NodeState } from '../../chain/protocol/state.js';
import { ArchiveUse, type TimelineOrigin } from '../../gen/keychaindb/v1/archive.js';
import { put, type WriteOp } from '../../log/engine/engine.js';
import { metaKey } from '../../log/engine/keys.js';
import type { Store } from '../../log/open-log.js';

const archiveUseKey = metaKey('archive');

export function recordUse(use: ArchiveUse): WriteOp {
  return put(archiveUseKey, ArchiveUse.encode(use).finish());
}

/** R37: where the cluster has archived, as the store of one node remembers it. Members learn it from the shipper. */
export class ArchiveMemory {
  readonly #state: NodeState;
  readonly #store: Store;
  readonly #askMembers: () => Promise<ArchiveUse | undefined>;
  #bytes: Uint8Array | undefined;

  constructor(state: NodeState, store: Store, askMembers: () => Promise<ArchiveUse | undefined>) {
    this.#state = state;
    this.#store = store;
    this.#askMembers = askMembers;
  }

  async own(): Promise<ArchiveUse | undefined> {
    const stored = this.#bytes ?? (await this.#store.records.get(archiveUseKey).catch(leaveDamage));
    this.#bytes ??= stored ?? noBytes;
    return this.#bytes.length > 0 ? ArchiveUse.decode(this.#bytes) : undefined;
  }

  /** A new member may be the shipper before it has asked the former one. */
  async recall(): Promise<ArchiveUse | undefined> {
    return (await this.own()) ?? this.#askMembers();
  }

  remember(use: ArchiveUse): void {
    const bytes = ArchiveUse.encode(use).finish();
    const { incomplete, removed } = this.#state;
    if (incomplete || removed || equalBytes(bytes, this.#bytes ?? noBytes)) return;
    this.#bytes = bytes;
    this.#store.records.write([recordUse(use)], { sync: true });
  }

  /** A restore has stored the origin. After a recovery (R27, R36) the fork is the last entry before the new lineage. */
  async originOf(timeline: string): Promise<TimelineOrigin | undefined> {
    const use = await this.recall();
    if (use === undefined || [timeline, use.origin?.parent].includes(use.timeline))
      return use?.origin;
    const { ledger, active } = this.#state;
    const epoch = active?.recoveredEpoch ?? 0;
    const index = ledger.epochRanges.findLast(({ generation }) => generation < epoch)?.last ?? 0;
    const last = (await this.#store.log.blockOf(index).catch(leaveDamage))?.entries.at(-1);
    const revision = last?.revision ?? 0;
    const fork = { index, revision, time: last ? wallOf(last) : 0 };
    return { parent: use.timeline, fork, restoredAt: 0, flags: '' };
  }
}
