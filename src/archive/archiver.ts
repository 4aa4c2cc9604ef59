import { type Cancel, type Clock, every } from '../base/clock.js';
import type { Random } from '../base/random.js';
import { RareNotice } from '../base/rare-notice.js';
import { hasReadLease } from '../chain/protocol/read-lease.js';
import type { ArchiveVitals } from '../gen/keychaindb/v1/coordinator.js';
import type { EventLog } from '../log/event-log.js';
import type { Logger } from '../telemetry/log.js';
import type { Metrics, MetricTable } from '../telemetry/metrics.js';
import { timelineOf } from './layout.js';
import { Shipper, type ShipperOptions } from './shipper.js';

export type ArchiveConfig = Pick<ShipperOptions, 'archive' | 'limits'>;

interface ArchiverHost {
  readonly clock: Clock;
  readonly random: Random;
  readonly telemetry: { readonly log: Logger; readonly metrics: Metrics };
}

const tickMs = 100;
/** A stopping server waits this long for its last segment. */
const flushMs = 2_000;

const seconds = (ms: number | undefined): number | undefined => ms && ms / 1_000;

const archiveMetrics: MetricTable<ArchiveVitals & { readonly errors: number }> = {
  archive_shipping: ['1 at the node that writes the archive.', (a) => a.shipping !== undefined],
  archive_lag_seconds: [
    'Age of the oldest commit that the archive lacks.',
    (a) => seconds(a.shipping?.lagMs),
  ],
  archive_newest_timestamp_seconds: [
    'The newest restorable state.',
    (a) => seconds(a.shipping?.newestAt),
  ],
  archive_snapshot_timestamp_seconds: [
    'The newest archived snapshot.',
    (a) => seconds(a.shipping?.snapshotAt),
  ],
  archive_gaps: ['Periods that can’t be restored.', (a) => a.shipping?.gaps],
  archive_errors_total: ['Failed attempts to archive.', (a) => a.errors],
};

/** Runs a shipper whenever its node is the tail (R37). It outlasts the node's incarnations. */
export class Archiver {
  readonly #config: ArchiveConfig | undefined;
  readonly #host: ArchiverHost;
  readonly #notice: RareNotice;
  #shipper: Shipper | undefined;
  #stopped: Promise<unknown> = Promise.resolve();
  #following: { readonly tick: () => void; readonly cancel: Cancel } | undefined;
  #errors = 0;

  /** @param config undefined: the node has no archive, and its metrics have no values */
  constructor(config: ArchiveConfig | undefined, host: ArchiverHost) {
    const { log, metrics } = host.telemetry;
    this.#config = config;
    this.#host = host;
    this.#notice = new RareNotice((text) => log.warn(text));
    metrics.table(archiveMetrics, () => {
      const vitals = this.vitals();
      return vitals && { ...vitals, errors: this.#errors };
    });
  }

  readonly vitals = (): ArchiveVitals | undefined =>
    this.#config && { url: this.#config.archive.url, shipping: this.#shipper?.status };

  /** Follows one incarnation until `release`. */
  follow(node: ShipperOptions['node'], log: EventLog): void {
    const config = this.#config;
    if (config === undefined) return;
    const { clock, random, telemetry } = this.#host;
    const { state, versions } = node;
    const failed = (message: string): void => {
      this.#errors += 1;
      this.#notice.say(message, clock.monotonic());
    };
    const tick = (): void => {
      // A tail that has left the chain ships its last commits: the others may be stopping, too.
      if (!state.authority && !state.removed) this.#stopShipper();
      // Invariant 4: such a node knows every commit, so no archive of this cluster is ahead of it.
      const isTail = state.authority && hasReadLease(state, clock.monotonic());
      if (isTail && state.active !== undefined && this.#shipper === undefined) {
        const timeline = timelineOf(state.active);
        telemetry.log.info({ timeline }, `archives to ${config.archive.url}`);
        this.#shipper = new Shipper({ ...config, timeline, node, log, clock, random, failed });
      }
      this.#shipper?.tick();
    };
    versions.holds.ofArchive = () => this.#shipper?.heldRevision ?? Infinity;
    this.#following = { tick, cancel: every(clock, tickMs, tick) };
  }

  /** Call this before the incarnation closes. `flushes`: the process is stopping. */
  async release({ flushes }: { readonly flushes: boolean }): Promise<void> {
    if (flushes) {
      this.#following?.tick();
      // The flush rejects if another node becomes the tail, which then ships the rest.
      await this.#shipper?.flush(flushMs).catch(() => undefined);
      if (this.#shipper?.status.lagMs)
        this.#host.telemetry.log.warn('this node stops before its last commits are archived');
    }
    this.#following?.cancel();
    this.#stopShipper();
    await this.#stopped;
  }

  #stopShipper(): void {
    const stopping = this.#shipper?.stop();
    if (stopping !== undefined) this.#stopped = this.#stopped.then(() => stopping);
    this.#shipper = undefined;
  }
}
