import { isDeepStrictEqual } from 'node:util';
import { Archive, type ObjectStore } from '../../../src/archive/archive.js';
import type { ArchiveConfig } from '../../../src/archive/archiver.js';
import { parseSegment } from '../../../src/archive/layout.js';
import { type ArchiveKeys, parseKeys } from '../../../src/archive/object-format.js';
import { listTimelines, locate, readState, type Target } from '../../../src/archive/reader.js';
import { type ShippingLimits, shippingLimits } from '../../../src/archive/shipper.js';
import { Verification } from '../../../src/archive/verify.js';
import { afterChange, noUsers, toState } from '../../../src/auth/users.js';
import type { RestoredPart } from '../../../src/backup/restored-node.js';
import { noBytes, toHex, toMapKey } from '../../../src/base/bytes.js';
import { systemClock } from '../../../src/base/clock.js';
import { KeychainError } from '../../../src/base/errors.js';
import { emptyRevision } from '../../../src/chain/ledger/fold.js';
import { isIn, namesOf } from '../../../src/data/key-range.js';
import { AuthState } from '../../../src/gen/keychaindb/v1/auth.js';
import { ChainRecord } from '../../../src/gen/keychaindb/v1/log.js';
import { CheckFailure, check } from '../base/check.js';
import type { SeededRandom } from '../base/seeded-random.js';
import { CommittedChanges, type LeasedObject } from './committed-changes.js';
import type { Coverage } from './coverage.js';
import type { Ghost } from './ghost.js';
import type { SimProcess } from './process.js';
import type { Schedule } from './schedule.js';

/* R37: a bucket that fails, hangs and loses responses, and the comparison of its restores with the committed log. */

/** After 'loses its response' the call has taken effect. After 'is late' it takes effect when its caller has given up. */
const faults = ['fails', 'hangs', 'loses its response', 'is late'] as const;
type Fault = (typeof faults)[number];
type Method = Exclude<keyof ObjectStore, 'close'>;
type Perform = <Result>(method: Method, name: string, effect: () => Result) => Promise<Result>;

interface World {
  readonly schedule: Schedule;
  readonly coverage: Coverage;
  readonly ghost: Ghost;
  failure: unknown;
}

const timeoutMs = 600;

export class SimArchive {
  readonly objects = new Map<string, Uint8Array>();
  /** Decides the fate of each call. Undefined: it succeeds. */
  faultOf: (method: Method, name: string, now: number) => Fault | undefined = () => undefined;
  keys: ArchiveKeys;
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
  }

  /** A call that a process has sent takes effect even if the process dies. */
  configOf(process: SimProcess, world: World): ArchiveConfig {
    const { schedule, coverage, ghost } = world;
    const random = this.#random;
    const perform: Perform = (method, name, effect) =>
      new Promise((resolve, reject) => {
        if (method === 'put' && (parseSegment(name)?.last.index ?? 0) > ghost.committed.length)
          world.failure ??= new CheckFailure('archive', `${name} has uncommitted entries`);
        const fault = this.faultOf(method, name, schedule.now);
        if (fault !== undefined) coverage.count(`fault: the archive ${fault}`);
        if (fault === 'hangs') return;
        const lateMs = fault === 'is late' ? timeoutMs * random.between(1, 4) : 0;
        const fail = (): void => reject(new KeychainError('NOT_SERVING', `the archive ${fault}`));
        schedule.after(lateMs + random.between(1, 10), () => {
          if (fault === 'fails') return process.run(fail);
          const result = effect();
          process.run(fault === undefined ? () => resolve(result) : fail);
        });
      });
    const store = storeOver(this.objects, perform);
    const options = { url: 'sim', store, keys: this.keys, clock: process.clock, random, timeoutMs };
    return { archive: new Archive(options), limits: this.#limits };
  }

  /** A copy of the objects as they are now. It responds without a fault, and without simulated time. */
  reader(objects = new Map(this.objects)): Archive {
    const store = storeOver(objects, async (_method, _name, effect) => effect());
    const { keys } = this;
    return new Archive({ url: 'sim', store, keys, clock: systemClock, random: this.#random });
  }

  /** Resolves when all that is committed by now can be restored. The schedule must run meanwhile. */
  async caughtUp({ ghost, schedule }: World): Promise<void> {
    const through = ghost.committed.length;
    for (;;) {
      const [timeline] = await listTimelines(this.reader()).catch(() => []);
      if ((timeline?.spans.at(-1)?.to.index ?? -1) >= through) return;
      await new Promise<void>((resolve) => schedule.after(200, resolve));
    }
  }

  /** Restores a random entry of each span, and its end, from a random snapshot. */
  async checkRestores({ ghost, coverage }: World): Promise<void> {
    const all = await listTimelines(this.reader());
    const random = this.#random;
    for (const { from, to } of all.flatMap(({ spans }) => spans)) {
      for (const index of [from.index + random.int(to.index - from.index + 1), to.index]) {
        const located = locate(all, { index });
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

function storeOver(objects: Map<string, Uint8Array>, perform: Perform): ObjectStore {
  const namesIn = (folder: string): string[] =>
    [...objects.keys()]
      .filter((name) => name.startsWith(folder))
      .map((name) => name.slice(folder.length).replace(/\/.*/, '/'));
  return {
    put: (name, bytes) => perform('put', name, () => void objects.set(name, bytes)),
    get: (name) => perform('get', name, () => objects.get(name)),
    list: (folder) => perform('list', folder, () => [...new Set(namesIn(folder))]),
    delete: (name) => perform('delete', name, () => void objects.delete(name)),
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
