import { type Cancel, type Clock, every } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import type { Random } from '../../base/random.js';
import { RareNotice } from '../../base/rare-notice.js';
import {
  type ArchiveProgressResponse,
  ArchiveService,
  type ArchiveUse,
  type TimelineSummary,
} from '../../gen/keychaindb/v1/archive.js';
import type { ArchiveVitals, Member, View } from '../../gen/keychaindb/v1/coordinator.js';
import { ServerService } from '../../gen/keychaindb/v1/server.js';
import type { Store } from '../../log/open-log.js';
import { servingOf } from '../../model/view.js';
import { type Method, unary } from '../../rpc/method.js';
import type { Network } from '../../rpc/network.js';
import type { Logger } from '../../telemetry/log.js';
import type { Metrics, MetricTable } from '../../telemetry/metrics.js';
import { ArchiveMemory } from './archive-memory.js';
import { HeldHistory } from './held-history.js';
import { timelineOf } from './layout.js';
import { Roster } from './roster.js';
import { Shipper } from './shipper.js';
import { mayShip, type ShippingParts } from './shipping.js';
import { Standby } from './standby.js';
import { Timeline } from './timeline.js';

export type ArchiveConfig = Pick<ShippingParts, 'archive' | 'limits'>;

interface ArchiverHost {
  readonly clock: Clock;
  readonly random: Random;
  readonly network: Network;
  readonly telemetry: { readonly log: Logger; readonly metrics: Metrics };
}

const tickMs = 100;
/** A stopping server waits this long for its last segment. */
const flushMs = 2_000;
const askTimeoutMs = 1_000;
/** Listing the timelines of other clusters may take thousands of requests, so the result is kept for this long. */
const othersMs = 600_000;

interface Following {
  readonly parts: ShippingParts;
  readonly standby: Standby;
  readonly held: HeldHistory;
  readonly cancel: Cancel;
}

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
  archive_unreadable: [
    '1 if this node can’t find or read the archive, or lacks one of its keys.',
    (a) => (a.unreadable ?? a.shipping?.missingKey) !== undefined,
  ],
  archive_errors_total: ['Failed attempts to archive.', (a) => a.errors],
};

/** Runs a shipper whenever it is its node's turn (R37). It outlasts the node's incarnations. */
export class Archiver {
  readonly #config: ArchiveConfig | undefined;
  readonly #host: ArchiverHost;
  readonly #notice: RareNotice;
  #shipper: Shipper | undefined;
  #stopped: Promise<unknown> = Promise.resolve();
  #following: Following | undefined;
  #others:
    | { readonly names: string; readonly at: number; readonly listed: Promise<TimelineSummary[]> }
    | undefined;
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
    this.#config && {
      url: this.#config.archive.url,
      shipping: this.#shipper?.status,
      unreadable: (this.#shipper ?? this.#following?.standby)?.unreadable,
    };

  readonly methods: readonly Method[] = [
    unary(ServerService.archiveProgress, () => this.#progress()),
    unary(ArchiveService.takeSnapshot, async (_call, { init, timeoutMs }) =>
      this.#working().takeSnapshot(init, timeoutMs),
    ),
    unary(ServerService.eraseArchive, async (_call, { timeoutMs }) => {
      const left = await this.#working().erase(timeoutMs);
      this.#others = undefined;
      return { left, needsCompaction: 0 };
    }),
    unary(ArchiveService.listTimelines, async () => {
      const { timeline, summary, unreadable } = this.#working();
      // An archive that was emptied has lost the other timelines, too.
      if (unreadable !== undefined) this.#others = undefined;
      const others = unreadable === undefined ? await this.#othersOf(timeline) : [];
      return { timelines: [...others, summary] };
    }),
  ];

  /** Where the cluster has archived, as the store of this node remembers it. */
  async use(): Promise<ArchiveUse | undefined> {
    return this.#following?.parts.memory.own();
  }

  /** Follows one incarnation until `release`. */
  follow(node: ShippingParts['node'], store: Store): void {
    if (this.#config === undefined) return;
    const { clock, random } = this.#host;
    const failed = (message: string): void => {
      this.#errors += 1;
      this.#notice.say(message, clock.monotonic());
    };
    const memory = new ArchiveMemory(node.state, store, () =>
      this.#useAt(node.state.seen, node.state.self.id),
    );
    const roster = new Roster(node.state);
    const parts = { ...this.#config, node, log: store.log, memory, roster, clock, random, failed };
    const standby = new Standby(parts, this.#ask);
    const held = new HeldHistory(node);
    this.#following = { parts, standby, held, cancel: every(clock, tickMs, () => this.tick()) };
    node.versions.holds.ofArchive = () => {
      const needed = this.#neededRevision(parts, standby);
      // Entries that change no key share the revision of the one before.
      return held.mayHold(needed) ? needed - 1 : Infinity;
    };
  }

  /** Call this before the incarnation closes. `flushes`: the process is stopping. */
  async release({ flushes }: { readonly flushes: boolean }): Promise<void> {
    if (flushes) {
      this.tick();
      // The flush rejects if another node takes over, which then ships the rest.
      await this.#shipper?.flush(flushMs).catch(() => undefined);
      if (this.#shipper?.status.lagMs)
        this.#host.telemetry.log.warn('this node stops before its last commits are archived');
    }
    const { cancel, standby } = this.#following ?? {};
    this.#following = undefined;
    cancel?.();
    this.#stopShipper();
    await Promise.all([this.#stopped, standby?.loops.stop()]);
  }

  /** Also call this when the node begins to serve: a new timeline must begin before the first write, or the archive lacks that one. */
  tick(): void {
    if (this.#following === undefined) return;
    const { parts, standby, held } = this.#following;
    held.tick();
    const { state } = parts.node;
    // A shipper that has left the chain ships its last commits: the others may be stopping, too.
    if (!parts.roster.isOwnTurn && !state.removed) this.#stopShipper();
    if (mayShip(parts) && state.active !== undefined && this.#shipper === undefined) {
      const timeline = timelineOf(state.active);
      this.#host.telemetry.log.info({ timeline }, `archives to ${parts.archive.url}`);
      this.#shipper = new Shipper(parts, timeline);
      standby.progress = undefined;
    }
    this.#shipper?.tick();
    standby.loops.tick();
  }

  /** The archive needs the states from this revision on. */
  #neededRevision({ node: { state }, roster }: ShippingParts, { progress }: Standby): number {
    const shipper = this.#shipper;
    if (shipper === undefined && roster.isVacant) return Infinity;
    const { index = -1, revision = 0 } = (shipper ?? progress)?.archived ?? {};
    const ofLog = index < state.ledger.watermark.index ? revision : Infinity;
    return Math.min(ofLog, shipper?.snapshotRevision ?? Infinity);
  }

  async #progress(): Promise<ArchiveProgressResponse> {
    const use = await this.use();
    const { archived, newestObject = '' } = this.#shipper ?? {};
    return {
      hasArchive: this.#config !== undefined,
      use,
      archived: archived && { ...archived, time: 0 },
      newestObject,
    };
  }

  readonly #ask = ({ address }: Member): Promise<ArchiveProgressResponse | undefined> =>
    this.#host.network
      .call(address, ServerService.archiveProgress, {}, { timeoutMs: askTimeoutMs })
      .catch(() => undefined);

  /** What the other members remember. Rejects if only a silent one may know. */
  async #useAt(view: View | undefined, self: string): Promise<ArchiveUse | undefined> {
    if (view === undefined) return undefined;
    const answers = await Promise.all(
      servingOf(view)
        .filter(({ id }) => id !== self)
        .map(this.#ask),
    );
    const use = answers.find((answer) => answer?.use)?.use;
    if (use !== undefined || !answers.includes(undefined)) return use;
    throw new KeychainError(
      'NOT_SERVING',
      'a member has not said yet whether this cluster has archived before',
    );
  }

  #working(): Shipper {
    if (this.#shipper !== undefined) return this.#shipper;
    if (this.#config === undefined)
      throw new KeychainError(
        'BAD_REQUEST',
        'no serving member has an archive: start all servers with --archive',
        { archive: 'none' },
      );
    throw new KeychainError(
      'NOT_SERVING',
      'the server that writes the archive is changing: try again',
    );
  }

  #othersOf({ archive, name, marker }: Timeline): Promise<TimelineSummary[]> {
    const others = marker?.seen.filter((each) => each !== name) ?? [];
    const [names, at] = [others.join(), this.#host.clock.monotonic()];
    if (this.#others?.names === names && at - this.#others.at < othersMs)
      return this.#others.listed;
    const list = async (): Promise<TimelineSummary[]> => {
      const timelines = others.map((each) => new Timeline(archive, each));
      for (const timeline of timelines) await timeline.listAll({ skipsDamaged: true });
      return timelines.map(({ summary }) => summary);
    };
    this.#others = { names, at, listed: list() };
    return this.#others.listed.catch((error: unknown) => {
      this.#others = undefined;
      throw error;
    });
  }

  #stopShipper(): void {
    const stopping = this.#shipper?.stop();
    if (stopping !== undefined) this.#stopped = this.#stopped.then(() => stopping);
    this.#shipper = undefined;
  }
}
