import { isDeepStrictEqual } from 'node:util';
import { noBytes, toHex, toMapKey } from '../../../src/base/bytes.js';
import { systemClock } from '../../../src/base/clock.js';
import { KeychainError } from '../../../src/base/errors.js';
import { emptyRevision } from '../../../src/chain/ledger/fold.js';
import {
  Archive,
  markerMissing,
  type ObjectStore,
  objectRefused,
  type StoreCall,
} from '../../../src/copy/archive/archive.js';
import type { ArchiveConfig } from '../../../src/copy/archive/archiver.js';
import { parseSegment, timelineOf } from '../../../src/copy/archive/layout.js';
import { listTimelines, locate, type Target } from '../../../src/copy/archive/locate.js';
import { type ArchiveKeys, parseKeys } from '../../../src/copy/archive/object-format.js';
import { readState } from '../../../src/copy/archive/reader.js';
import { type ShippingLimits, shippingLimits } from '../../../src/copy/archive/shipping.js';
import { Verification } from '../../../src/copy/archive/verify.js';
import type { RestoredPart } from '../../../src/copy/backup/restored-node.js';
import { AuthState } from '../../../src/gen/keychaindb/v1/auth.js';
import type { ArchiveVitals } from '../../../src/gen/keychaindb/v1/coordinator.js';
import { ChainRecord } from '../../../src/gen/keychaindb/v1/log.js';
import { afterChange, noUsers, toState } from '../../../src/model/auth/users.js';
import { isIn, namesOf } from '../../../src/model/operations/key-range.js';
import { servingOf } from '../../../src/model/view.js';
import { CheckFailure, check } from '../base/check.js';
import type { SeededRandom } from '../base/seeded-random.js';
import { CommittedChanges, type LeasedObject } from './committed-changes.js';
import type { Coverage } from './coverage.js';
import type { Ghost } from './ghost.js';
import type { Place } from './machine.js';
import type { SimProcess } from './process.js';
import type { Schedule } from './schedule.js';

/* R37: a store that fails, hangs, loses responses and objects, and is unmounted; and the comparison of its restores with the committed log. */

/** After 'loses its response' the call has taken effect. After 'is late' it takes effect when its caller has given up. */
const faults = ['fails', 'hangs', 'loses its response', 'is late'] as const;
type Fault = (typeof faults)[number];
type Method = Exclude<keyof ObjectStore, 'close'>;
type Perform = <Result>(method: Method, name: string, effect: () => Result) => Promise<Result>;

interface World {
  readonly schedule: Schedule;
  readonly coverage: Coverage;
  readonly ghost: Ghost;
  readonly places: readonly Place[];
  failure: unknown;
}

type Objects = Map<string, Uint8Array>;

const timeoutMs = 600;

export class SimArchive {
  readonly objects = new Map<string, Uint8Array>();
  /** Decides the fate of each call. Undefined: it succeeds. */
  faultOf: (method: Method, name: string, now: number) => Fault | undefined = () => undefined;
  /** For the processes that start from now on. */
  keys: ArchiveKeys;
  /** What a process finds in place of the archive while its mount is missing. */
  readonly beneathMount: Objects = new Map();
  isMounted: (process: string) => boolean = () => true;
  /** False: a process that starts has no --archive. */
  isConfigured: (process: string) => boolean = () => true;
  /** A read of such an object fails, as on a bad sector. */
  isRefused: (name: string) => boolean = () => false;
  /** Simulated time at which an object was last lost or damaged. */
  #harmedAt = Number.NEGATIVE_INFINITY;
  readonly #damaged = new Set<Uint8Array>();
  #isHealed = false;
  readonly #limits: ShippingLimits;
  readonly #random: SeededRandom;

  constructor(random: SeededRandom, limits: Partial<ShippingLimits> = {}) {
    this.#random = random;
    this.#limits = { ...shippingLimits(), ...limits };
    this.keys = parseKeys(toHex(random.bytes(32)), 'of the simulator');
  }

  /** With small limits, single faults, and one outage. */
  static faulty(random: SeededRandom): SimArchive {
    const archive = new SimArchive(random, {
      keepMs: random.pick([2_000, 3_600_000]),
      segmentMs: random.pick([100, 1_000]),
      objectBytes: random.pick([400, 1 << 20]),
      snapshotMs: random.pick([1_500, 3_600_000]),
      retentionMs: random.pick([3_000, 10_000]),
      readBackMs: random.pick([1_000, 2_000]),
    });
    const chance = random.pick([0, 0.05, 0.2]);
    const [from, lasts] = [random.between(0, 12_000), random.between(0, 4_000)];
    archive.faultOf = (_method, _name, now) =>
      (now >= from && now < from + lasts) || random.chance(chance)
        ? random.pick(faults)
        : undefined;
    return archive;
  }

  heal(): void {
    this.faultOf = () => undefined;
    this.isMounted = () => true;
    this.#isHealed = true;
  }

  /** The "minute" within which `status` must tell the truth, at this archive's pace. */
  get promiseMs(): number {
    return 3 * this.#limits.readBackMs + 1_000;
  }

  /** Puts a new key first. @param keepsOld the former keys stay in the file */
  rotateKey({ keepsOld }: { readonly keepsOld: boolean }): void {
    const added = parseKeys(toHex(this.#random.bytes(32)), 'of the simulator');
    this.keys = new Map([...added, ...(keepsOld ? this.keys : [])]);
  }

  /** Deletes an object, or changes one of its bytes. */
  harm(name: string, how: 'lost' | 'damaged', now: number): void {
    const bytes = Buffer.from(this.objects.get(name) ?? []);
    this.#harmedAt = now;
    if (how === 'lost' || bytes.length === 0) return void this.objects.delete(name);
    bytes.writeUInt8((bytes.readUInt8(bytes.length - 1) + 1) % 256, bytes.length - 1);
    this.objects.set(name, bytes);
    this.#damaged.add(bytes);
  }

  /** Plans a lost or damaged object, a missing mount and a new key, and checks the promise of `status` until `heal`. */
  begin(world: World): void {
    const { schedule, coverage } = world;
    const random = this.#random;
    const plan = (fault: string, begin: () => void): void => {
      if (!random.chance(0.4)) return;
      schedule.after(random.between(1_000, 9_000), () => {
        // Before its first use, an empty mount point is a new archive.
        if (this.#isHealed || promiseIn(world) === undefined) return;
        coverage.count(`fault: the archive ${fault}`);
        begin();
      });
    };
    const recent = (): string => random.pick([...this.objects.keys()].slice(-6));
    plan('loses an object', () => this.harm(recent(), 'lost', schedule.now));
    plan('has a damaged object', () => this.harm(recent(), 'damaged', schedule.now));
    plan('gets a new key', () => this.rotateKey({ keepsOld: true }));
    plan('is unmounted', () => {
      const until = schedule.now + random.between(100, 4_000);
      this.isMounted = () => schedule.now >= until;
    });
    this.#watchPromise(world);
  }

  #watchPromise(world: World, last?: { readonly by: string; readonly since: number }): void {
    if (this.#isHealed) return;
    const { schedule } = world;
    const promise = promiseIn(world);
    const held =
      promise && (promise.by === last?.by ? last : { by: promise.by, since: schedule.now });
    const isOld = held && schedule.now - Math.max(held.since, this.#harmedAt) > this.promiseMs;
    if (isOld && this.#random.chance(0.2))
      this.#checkPromise(promise.revision, world).catch(
        (error: unknown) => (world.failure ??= error),
      );
    schedule.after(200, () => this.#watchPromise(world, held));
  }

  async #checkPromise(revision: number, { ghost, coverage }: World): Promise<void> {
    let index = 0;
    const reached = (point: { readonly index: number }): void => {
      index = point.index;
    };
    const restore = async () =>
      readState(locate(await listTimelines(this.reader()), { revision }), stateIn, { reached });
    const found = await restore().catch(String);
    const wanted = { ...committedState(ghost, index), revision };
    check(isDeepStrictEqual(found, wanted), 'archive', 'what status promises is restored', {
      found,
      wanted,
    });
    coverage.count('promise of the archive restored');
  }

  /** A call that a process has sent takes effect even if the process dies. */
  configOf(process: SimProcess, world: World): ArchiveConfig | undefined {
    if (!this.isConfigured(process.name)) return undefined;
    const { schedule, coverage, ghost } = world;
    const random = this.#random;
    const perform: Perform = (method, name, effect) =>
      new Promise((resolve, reject) => {
        // The process may have founded a successor of its cluster since its start.
        const committed = Math.max(ghost.committed.length, world.ghost.committed.length);
        if (method === 'put' && (parseSegment(name)?.last.index ?? 0) > committed)
          world.failure ??= new CheckFailure('archive', `${name} has uncommitted entries`);
        const fault = this.faultOf(method, name, schedule.now);
        if (fault !== undefined) coverage.count(`fault: the archive ${fault}`);
        if (fault === 'hangs') return;
        const lateMs = fault === 'is late' ? timeoutMs * random.between(1, 4) : 0;
        const fail = (): void => reject(new KeychainError('NOT_SERVING', `the archive ${fault}`));
        schedule.after(lateMs + random.between(1, 10), () => {
          if (fault === 'fails') return process.run(fail);
          try {
            const result = this.#unlessRefused(method, name, effect);
            process.run(fault === undefined ? () => resolve(result) : fail);
          } catch (error) {
            process.run(() => reject(error));
          }
        });
      });
    const store = storeOver(
      () => (this.isMounted(process.name) ? this.objects : this.beneathMount),
      perform,
    );
    const options = { url: 'sim', store, keys: this.keys, clock: process.clock, random, timeoutMs };
    return { archive: new Archive(options), limits: this.#limits };
  }

  /** A copy of the objects as they are now. It responds without a fault, and without simulated time. */
  reader(objects = new Map(this.objects)): Archive {
    const store = storeOver(
      () => objects,
      async (method, name, effect) => this.#unlessRefused(method, name, effect),
    );
    const { keys } = this;
    return new Archive({ url: 'sim', store, keys, clock: systemClock, random: this.#random });
  }

  #unlessRefused<Result>(method: Method, name: string, effect: () => Result): Result {
    if (method !== 'get' || !this.isRefused(name)) return effect();
    throw objectRefused(new KeychainError('NOT_PERMITTED', 'the archive refuses the read'));
  }

  #withoutDamage(): Archive {
    return this.reader(new Map([...this.objects].filter(([, bytes]) => !this.#damaged.has(bytes))));
  }

  /** Resolves when all that is committed by now can be restored. The schedule must run meanwhile. */
  async caughtUp(world: World): Promise<void> {
    const { ghost, schedule } = world;
    const through = ghost.committed.length;
    for (;;) {
      const all = await listTimelines(this.#withoutDamage()).catch(() => []);
      const timeline = all.find(({ name }) => ghost.decided && name === timelineOf(ghost.decided));
      if ((timeline?.spans.at(-1)?.to.index ?? -1) >= through) return;
      if (reportsLostRecord(world)) return;
      await new Promise<void>((resolve) => schedule.after(200, resolve));
    }
  }

  /** Restores a random entry of each span, and its end, from a random snapshot. */
  async checkRestores({ ghost, coverage }: World): Promise<void> {
    const all = await listTimelines(this.#withoutDamage());
    const random = this.#random;
    const spans = all.flatMap((timeline) => timeline.spans.map((span) => ({ timeline, ...span })));
    for (const { timeline, from, to } of spans) {
      for (const index of [from.index + random.int(to.index - from.index + 1), to.index]) {
        const located = locate([timeline], { index });
        const snapshot = random.pick(located.snapshots);
        const found = await readState({ ...located, snapshots: [snapshot] }, stateIn);
        const wanted = committedState(ghost, index);
        const facts = { index, snapshot, found, wanted };
        check(isDeepStrictEqual(found, wanted), 'archive', 'a restore equals the log', facts);
        if (index > snapshot.index) coverage.count('restored from the archived log');
      }
    }
    if (all.some(({ gaps }) => gaps.length > 0)) coverage.count('gap in the archive');
  }

  /** What `archive verify` finds. */
  async damage(): Promise<readonly string[]> {
    const checks = (await listTimelines(this.reader())).map((each) => new Verification(each));
    for (const each of checks) {
      await each.checkSnapshots(() => undefined);
      await each.checkLog(() => undefined);
    }
    return checks.flatMap((each) => each.damage);
  }

  async restore(target: Target = {}): Promise<State> {
    return readState(locate(await listTimelines(this.reader()), target), stateIn);
  }
}

/** The vitals of a node's archive, as the leader has just heard them. */
export function archiveVitalsIn(
  { places }: Pick<World, 'places'>,
  id: string | undefined,
): (ArchiveVitals & { readonly incarnation: number }) | undefined {
  const leader = places.find(({ raft, process }) => raft?.status.isCurrent && !process?.isPaused);
  const heard = leader?.coordinator?.nodes().find((node) => node.id === id && node.silentMs < 500);
  return heard?.vitals?.archive && { ...heard.vitals.archive, incarnation: heard.incarnation };
}

/** The revision that `status` calls restorable, and the shipper that says so. */
function promiseIn(world: World): { readonly revision: number; readonly by: string } | undefined {
  const id = servingOf(world.ghost.decided ?? { members: [] }).at(-1)?.id;
  const { shipping, incarnation } = archiveVitalsIn(world, id) ?? {};
  return shipping?.revision === undefined
    ? undefined
    : { revision: shipping.revision, by: `${id} ${incarnation}` };
}

/** No snapshot can close a gap if the only copy of a record is damaged. The node must then name that record as the archive's error. */
function reportsLostRecord(world: World): boolean {
  const [only, ...more] = world.places.filter(({ node }) => node !== undefined);
  const damage = only?.rotten === true ? only.node?.state.findings.damage : undefined;
  if (damage === undefined || more.length > 0) return false;
  const error = archiveVitalsIn(world, only?.id)?.shipping?.error ?? '';
  // The node keeps only its first finding, and a snapshot may meet another record.
  const isRotten = only?.rottenRecords?.some((name) => error.includes(`record ${name}:`)) === true;
  return isRotten || error.includes(damage.what);
}

/** Like a folder, it fails while the marker of a call is absent. */
function storeOver(mounted: () => Objects, perform: Perform): ObjectStore {
  const objectsFor = ({ marker }: StoreCall): Objects => {
    if (marker !== undefined && !mounted().has(marker)) throw markerMissing('sim');
    return mounted();
  };
  const listing = (folder: string, call: StoreCall): Map<string, string> => {
    const found = new Map<string, string>();
    for (const [name, bytes] of objectsFor(call))
      if (name.startsWith(folder))
        found.set(
          name.slice(folder.length).replace(/\/.*/, '/'),
          `${bytes.length} ${bytes.at(-1)}`,
        );
    return found;
  };
  return {
    put: (name, bytes, call) => perform('put', name, () => void objectsFor(call).set(name, bytes)),
    get: (name, call) => perform('get', name, () => objectsFor(call).get(name)),
    list: (folder, call) => perform('list', folder, () => listing(folder, call)),
    delete: (name) => perform('delete', name, () => void mounted().delete(name)),
    close: () => undefined,
  };
}

interface State {
  revision: number;
  /** A restore refuses parts that miscount their keys. */
  count: number;
  readonly keys: Record<string, LeasedObject>;
  /** Seconds to live, by id. */
  readonly leases: Record<string, number>;
  users: string;
}

async function stateIn(parts: AsyncIterable<RestoredPart>): Promise<State> {
  const state: State = { revision: 0, count: 0, keys: {}, leases: {}, users: '' };
  const { keys, leases } = state;
  for await (const { $case, value } of parts) {
    if ($case === 'keys') {
      for (const { key, value: bytes, revision, createRevision, version, lease } of value.put)
        keys[toMapKey(key)] = {
          value: toMapKey(bytes),
          revision,
          createRevision,
          version,
          lease,
        };
      for (const key of value.deleted) delete keys[toMapKey(key)];
    } else if ($case === 'deletedRange') {
      for (const name of Object.keys(keys)) if (isIn(namesOf(value), name)) delete keys[name];
    } else if ($case === 'others') {
      for (const { id, ttlSeconds } of value.leases) leases[id] = ttlSeconds;
      state.users = value.users === undefined ? '' : usersText(value.users);
    } else if ($case === 'end') [state.revision, state.count] = [value.revision, value.keys];
  }
  return state;
}

function committedState(ghost: Ghost, index: number): State {
  const [keys, leases]: [State['keys'], State['leases']] = [{}, {}];
  const changes = new CommittedChanges(() => ghost.log().slice(0, index));
  for (const { key, object } of changes.between(0, Infinity)) {
    if (object === undefined) delete keys[key];
    else keys[key] = object;
  }
  let users = noUsers;
  for (const { payload } of ghost.committed.slice(0, index)) {
    const { record } = ChainRecord.decode(payload);
    if (record?.$case === 'leaseGranted') leases[record.value.id] = record.value.ttlSeconds;
    if (record?.$case === 'leaseEnded') delete leases[record.value.id];
    if (record?.$case === 'authChanged') users = afterChange(users, record.value);
  }
  const revision = ghost.committed[index - 1]?.revision ?? emptyRevision;
  const count = Object.keys(keys).length;
  return { revision, count, keys, leases, users: usersText(toState(users)) };
}

/** A restored cluster draws a new key for its tokens. */
function usersText(users: AuthState): string {
  return toHex(AuthState.encode({ ...users, tokenKey: noBytes }).finish());
}
