import { exhaustMap, filter, merge, type Observable, startWith } from 'rxjs';
import { KeychainError } from '../../base/errors.js';
import { isFedSlowly } from '../../chain/protocol/links/catch-up.js';
import type { NodeState } from '../../chain/protocol/state.js';
import type { Removal } from '../../chain/runtime.js';
import { openStore, type StoreFault } from '../../chain/store/open-store.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import type { DataFolder } from '../../log/directory/data-folder.js';
import type { QuarantinedCopy } from '../../log/directory/set-aside.js';
import type { Store } from '../../log/open-log.js';
import { migrationOf } from '../../migrate/node-store/format-3.js';
import { isSurvivor } from '../../model/view.js';
import type { ClusterVerbs } from '../../rpc/retry/cluster-verbs.js';
import { type Host, ticks } from '../host.js';
import { findingAtRest, findingOfDamage, findingOfRemoval } from './findings.js';
import type { StoreKeeper } from './keeper.js';
import {
  formerStore,
  mayHoldLostWrites,
  originOf,
  type StoreInUse,
  type Upkeep,
  type UpkeepStep,
} from './policy.js';

const pollMs = 3_000;
/** Free bytes below which a start may fail at its first write. */
const startBytesMin = 1 << 20;

export interface StoreUser {
  readonly folder: DataFolder;
  readonly keeper: StoreKeeper;
  readonly detectionMs: number;
  /** Of the present incarnation. */
  state(): NodeState | undefined;
  /** The node serves, or is a current replica. */
  readonly ready$: Observable<boolean>;
  admin(): ClusterVerbs;
}

/** The store of a node through all its incarnations: opens it, and reports its condition to the keeper. */
export class NodeStore {
  readonly #node: StoreUser;
  readonly #host: Host;
  #copies: readonly QuarantinedCopy[] = [];
  #isReady = false;
  #isRefill = false;
  /** Monotonic milliseconds; undefined while the condition does not hold. */
  #healthySince: number | undefined;
  #strandedSince: number | undefined;

  constructor(node: StoreUser, host: Host) {
    this.#node = node;
    this.#host = host;
    node.ready$.subscribe((isReady) => {
      this.#isReady = isReady;
      this.#isRefill &&= !isReady;
      if (isReady) node.keeper.nodeIsReady();
      else this.#healthySince = undefined;
    });
  }

  /** The store has no data, and the node goes back to its former one unless a member feeds it. */
  get hasFallback(): boolean {
    const state = this.#node.state();
    return state !== undefined && hasNoData(state) && this.#hasFormerStore(state);
  }

  /** Rejects with CORRUPT if the node must halt. A store that can't be read for another reason, such as too many open files, is not changed. */
  async open(): Promise<Store> {
    const { folder, keeper, admin } = this.#node;
    const { engine } = folder;
    if ((engine.space?.()?.freeBytes ?? Infinity) < startBytesMin) await this.#tidy(true);
    // Before any scan, which a damaged table may abort.
    if (engine.damage !== undefined) {
      const damage = { why: engine.damage, isUsable: true };
      await keeper.resolve(folder, await findingOfDamage(folder, damage, admin()));
    }
    return this.#openLog();
  }

  /** Replaces a store that the node can't start on. Its log must be released. */
  async repair({ fault, why }: StoreFault): Promise<Store> {
    const { folder, keeper, admin } = this.#node;
    this.#host.life$.next({ type: 'StoreRefused', role: 'node', fault });
    const finding = await (fault === 'incomplete'
      ? findingAtRest(folder, 'redundant', why)
      : findingOfDamage(folder, { why, isUsable: false }, admin()));
    await keeper.resolve(folder, finding);
    return this.#openLog();
  }

  /** Replaces the store of an incarnation that has asked for that. Its log must be released. */
  async replace(removal: Removal, state: NodeState): Promise<Store> {
    const { folder, keeper } = this.#node;
    await keeper.resolve(folder, findingOfRemoval(removal, state));
    this.#isRefill ||= removal.cause === 'noSpace';
    this.#strandedSince = undefined;
    await this.#listCopies(state.seen);
    return this.#openLog();
  }

  /** Tidies the data directory while it is subscribed, and emits each step. */
  get upkeep$(): Observable<UpkeepStep> {
    return merge(ticks(this.#host.clock, pollMs), this.#node.ready$.pipe(filter(Boolean))).pipe(
      startWith(undefined),
      exhaustMap(() => this.#tidy(!this.#isReady && isLowOnSpace(this.#node.state()))),
    );
  }

  async #openLog(): Promise<Store> {
    const { folder } = this.#node;
    const { directories, telemetry, fatal } = this.#host;
    const opened = await openStore({
      folder,
      fatal,
      notice: (text) => telemetry.log.warn(text),
      migration: migrationOf(folder, async () => {
        await directories.checkRoomForCopy(folder.dir);
        telemetry.log.warn(
          `converting the store in ${folder.dir}; older programs can't open it afterwards`,
        );
      }),
    });
    return 'fault' in opened ? this.repair(opened) : opened;
  }

  /** Never rejects: the next poll tries again. */
  async #tidy(isLowOnSpace: boolean): Promise<UpkeepStep> {
    const { folder, keeper } = this.#node;
    const { id, dir, engine } = folder;
    const state = this.#node.state();
    try {
      await this.#listCopies(state?.seen);
      if (this.#copies.length === 0 && !(isLowOnSpace && state)) return { type: 'keep' };
      const isAsked = isLowOnSpace || (state !== undefined && this.#isStranded(state));
      const { view = state?.seen, peers = [] } = isAsked ? await this.#askCoordinators() : {};
      // The facts are of one incarnation, on the store that is in the directory now.
      if (state !== this.#node.state() || state?.removed) return { type: 'keep' };
      const store = state && this.#condition(state, view);
      const disk = engine.space?.();
      const step = await keeper.tidy({
        id,
        store,
        copies: this.#copies,
        view,
        peers,
        disk,
        isLowOnSpace,
      });
      if (step.type === 'deleteCopy') await this.#listCopies(view);
      return step;
    } catch (error) {
      this.#host.life$.next({ type: 'UpkeepFailed', dir, why: KeychainError.from(error).message });
      return { type: 'keep' };
    }
  }

  /** Any coordinator answers, also without a leader or a commit. */
  async #askCoordinators(): Promise<Partial<Pick<Upkeep, 'view' | 'peers'>>> {
    const { admin, detectionMs, state } = this.#node;
    const status = await admin()
      .chainStatus(pollMs)
      .catch(() => undefined);
    if (status?.view === undefined || status.view.epoch < (state()?.seen?.epoch ?? 0)) return {};
    return {
      view: status.view,
      peers: status.nodes.filter(({ silentMs }) => silentMs < detectionMs),
    };
  }

  async #listCopies(view: View | undefined): Promise<void> {
    const { directories, life$ } = this.#host;
    const before = this.#copies;
    this.#copies = await directories.copiesIn(this.#node.folder.dir);
    if (before.length + this.#copies.length === 0) return;
    const copies = this.#copies.map((copy) => {
      const { dir, reason, at, bytes, clusterId = '', lineage = 0 } = copy;
      return {
        dir,
        reason,
        at,
        bytes,
        clusterId,
        lineage,
        mayHoldLostWrites: mayHoldLostWrites(copy, view),
      };
    });
    life$.next({ type: 'CopiesListed', copies });
  }

  /** Without a view, only the process knows its cluster. */
  #hasFormerStore({ seen }: NodeState): boolean {
    return formerStore(this.#copies, seen)?.clusterId === this.#host.handshake.cluster.hex;
  }

  #isStranded(state: NodeState): boolean {
    const now = this.#host.clock.monotonic();
    const isSilent = now - state.upHeardAt > pollMs && !isFedSlowly(state, now);
    return this.hasFallback && (state.up?.heard !== true || isSilent);
  }

  #condition(state: NodeState, view: View | undefined): StoreInUse {
    const { clock, directories } = this.#host;
    const { seen, ledger, findings, self, space } = state;
    const now = clock.monotonic();
    const isDisputed = findings.disputes.length > 0;
    const isSound = findings.damage === undefined && !isDisputed;
    this.#healthySince = this.#isReady && isSound ? (this.#healthySince ?? now) : undefined;
    this.#strandedSince = this.#isStranded(state) ? (this.#strandedSince ?? now) : undefined;
    return {
      origin: originOf(seen, ledger.last),
      index:
        isSound && !state.incomplete ? Math.min(ledger.synced.index, ledger.watermark.index) : 0,
      hasServed: state.servedEpoch > 0,
      isFed: state.up?.heard === true,
      isSurvivor: view !== undefined && isSurvivor(view, self),
      isDisputed,
      isRefill: this.#isRefill,
      healthyMs: now - (this.#healthySince ?? now),
      strandedMs: now - (this.#strandedSince ?? now),
      bytes: Math.max(space.reading.dataBytes, directories.storeBytes(this.#node.folder.dir)),
    };
  }
}

function hasNoData({ incomplete, ledger, servedEpoch }: NodeState): boolean {
  return incomplete || (ledger.last.index === 0 && servedEpoch === 0);
}

/** By the rule with which the coordinators keep a node out (R31). */
function isLowOnSpace(state: NodeState | undefined): boolean {
  if (state?.seen === undefined) return false;
  const { reading, diskRoomBytes = Infinity } = state.space;
  return diskRoomBytes <= (reading.disk?.freeBytes ?? 0) / 8;
}
