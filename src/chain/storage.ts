import { KeychainError } from '../base/errors.js';
import { memoryPressure } from '../base/memory-bounds.js';
import { heapFullShare } from '../base/process-usage.js';
import type { ArchiveVitals, NodeVitals, ProcessHealth } from '../gen/keychaindb/v1/coordinator.js';
import type { OfKind, Subscribers } from '../log/loop/subscribers.js';
import type { NodeContext, SharedOptions } from './context.js';
import { isDamaged } from './protocol/divergence/disputes.js';
import type { ChainEffect } from './protocol/inputs.js';
import type { SpaceReading } from './protocol/state.js';
import { isCopying, type SpaceReport, spaceReport } from './protocol/writes/space.js';
import { builderHeapBytes } from './store/base-builder.js';
import { Compaction } from './store/compaction.js';
import { Installer } from './store/install.js';
import { LogSummaries } from './store/log-summaries.js';
import { CommitChanges } from './store/node-log.js';
import { Scrubber } from './store/scrub.js';
import { type StoredHash, StoreHasher } from './store/state-hash.js';
import { StateScan } from './store/state-scan.js';
import { StoredState } from './store/stored-state.js';

/** Milliseconds between two steps in which the value cache shrinks: the resident size falls only after a collection. */
const fitCacheMs = 1_000;

export interface StorageOptions extends SharedOptions {
  readonly health?: (() => ProcessHealth) | undefined;
  readonly reserveHeap?: ((bytes: number, isRunning: boolean) => void) | undefined;
  /** The size of the store's files. Each heartbeat asks. */
  readonly storeBytes?: () => number | undefined;
  readonly archiveVitals?: () => ArchiveVitals | undefined;
  readonly engineName?: string | undefined;
}

type StorageEffect = OfKind<
  ChainEffect,
  keyof StateScan['effects'] | 'storeChunk' | 'completeInstall'
>;

type StorageReport = SpaceReport &
  Pick<NodeVitals, 'transferShare' | 'storeBytes' | 'archive' | 'engine'>;

/** The part of a node that keeps its store: it writes commits, installs snapshots, frees space, and looks for damage. */
export class Storage {
  readonly changes: CommitChanges;
  readonly compaction: Compaction;
  readonly installer: Installer;
  readonly effects: Subscribers<StorageEffect>;
  readonly #context: NodeContext;
  readonly #options: StorageOptions;
  readonly #scrubber: Scrubber;
  readonly #hasher: StoreHasher;
  #fitCacheAt = 0;

  constructor(context: NodeContext, options: StorageOptions) {
    const { state, clock, records, versions, pace, give } = context;
    const summaries = new LogSummaries(pace);
    const stored = (): Promise<void> => this.changes.stored();
    const parts = { ...context, summaries, stored };
    this.#context = context;
    this.#options = options;
    this.changes = new CommitChanges(records, versions, summaries);
    this.compaction = new Compaction({ ...parts, failed: this.#compactionFailed }, pace);
    this.installer = new Installer({
      ...parts,
      forget: () => this.changes.forgetAll(),
      failed: (why) => context.remove({ wipe: true, why, above: 0 }),
    });
    this.#scrubber = new Scrubber(parts);
    this.#hasher = new StoreHasher(context, versions, stored);
    records.copiesWhile(() => isCopying(state));
    const committed = {
      watermark: () => state.ledger.watermark,
      state: () => new StoredState(versions, state.ledger.committedRevision),
      stored,
    };
    this.effects = {
      ...new StateScan(context, clock, state.comparison.pace, committed, give).effects,
      storeChunk: ({ dial, chunk }) => this.installer.store(dial, chunk),
      completeInstall: ({ dial }) => this.installer.complete(dial),
    };
  }

  /**
   * Stores the commits in a later turn, so that the acknowledgment leaves first. Otherwise the members would store one after the other,
   * while clients wait (decision 63).
   */
  storeSoon(): void {
    const { clock, guarded } = this.#context;
    clock.soon(() => guarded(() => this.changes.look(clock.monotonic())));
  }

  /** Resolves when a restart would find all commits so far, also after a power cut. */
  syncCommits(): Promise<void> {
    this.changes.store();
    this.#context.records.write([], { sync: true });
    return this.#context.log.settled();
  }

  reclaim(): Promise<void> {
    return this.compaction.reclaim().catch((error: unknown) => {
      this.#compactionFailed(error);
      throw error;
    });
  }

  readonly #compactionFailed = (error: unknown): void => {
    const { reason, message: what } = KeychainError.from(error);
    this.#context.notice?.(`the log can't be made shorter: ${what}`);
    if (reason === 'CORRUPT') this.damaged(what);
  };

  damaged(what: string): void {
    this.#context.give({ type: 'DamageFound', what, now: this.#context.now() });
  }

  hash(): Promise<StoredHash> {
    return this.#hasher.hash();
  }

  /** Runs before the core's tick: stores the commits that are due, reports the engine's damage, and measures disk and memory. */
  poll(now: number): SpaceReading {
    const { state, records, versions } = this.#context;
    const { reserveHeap, usage } = this.#options;
    this.changes.look(now);
    if (records.damage !== undefined && !isDamaged(state)) this.damaged(records.damage);
    const { bytes, pastVersions, live, memoryBytes: indexBytes } = versions.index;
    reserveHeap?.(builderHeapBytes(state.ledger.leases), this.compaction.isRunning);
    const health = this.#options.health?.();
    return {
      disk: records.space(),
      dataBytes: state.transferred?.bytes ?? bytes,
      pastVersions,
      pastBytes: bytes - live.bytes,
      keys: live.keys,
      indexBytes,
      isHeapFull: health !== undefined && health.heapBytes >= heapFullShare * health.heapBytesMax,
      memoryBytes: usage?.limitBytes,
    };
  }

  /** Runs after the core's tick, so that background work starts on the new reading. */
  tick(now: number): void {
    this.compaction.tick();
    this.#scrubber.look(now);
    if (now < this.#fitCacheAt) return;
    this.#fitCacheAt = now + fitCacheMs;
    this.#context.versions.fitCache(memoryPressure(this.#options.usage) !== 'ample');
  }

  report(): StorageReport {
    const { state } = this.#context;
    const install = state.up?.install;
    return Object.assign(spaceReport(state), {
      transferShare: install && install.stored / install.chunks,
      storeBytes: this.#options.storeBytes?.(),
      archive: this.#options.archiveVitals?.(),
      engine: this.#options.engineName,
    });
  }

  async close(): Promise<void> {
    this.changes.store();
    await Promise.all([this.compaction.close(), this.installer.close(), this.#scrubber.close()]);
    await this.#context.log.settled();
  }
}
