import { firstValueFrom, ReplaySubject } from 'rxjs';
import { systemRandom } from '../base/random.js';
import { formatOfRecords } from '../base/record-level.js';
import type { View } from '../gen/keychaindb/v1/coordinator.js';
import type { RaftSnapshot } from '../gen/keychaindb/v1/log.js';
import { DataFolder, makeFolder } from '../log/directory/data-folder.js';
import { RocksEngine } from '../log/engine/rocks-engine.js';
import { openLog } from '../log/open-log.js';
import { persist } from '../raft/durable-record.js';
import { emptyDurable, evolve } from '../raft/state.js';
import { emptyRegistry, encodeRegistry, type RegistryState } from './registry/registry-state.js';

export interface LoneGroup {
  readonly dir: string;
  readonly id: string;
  /** host:port at which the others reach this coordinator. */
  readonly address: string;
  /** The registry that the group begins with, and the entry that it stands for: by default the first. */
  readonly registry: RegistryState;
  readonly at?: NonNullable<RaftSnapshot['at']>;
  readonly time: number;
  /** Ids that no coordinator may have any more. */
  readonly removed: readonly string[];
  /** Higher than every term in which a member of this id has voted; by default 1. */
  readonly term?: number;
}

/** The registry of a group that knows nothing but this view. */
export function registryOf(view: View): RegistryState {
  const incarnations = new Map([...view.members, ...view.others].map((m) => [m.id, m.incarnation]));
  return { ...emptyRegistry, clusterId: view.clusterId, view, incarnations };
}

/** Makes the data folder of a coordinator that forms a group alone, and knows a registry from the beginning. */
export async function foundLoneGroup(group: LoneGroup): Promise<void> {
  const { dir, id } = group;
  await makeFolder(dir);
  const folder = await DataFolder.open({
    ...{ dir, kind: 'coordinator', id, random: systemRandom },
    openEngine: (at) => RocksEngine.open(at),
  });
  await storeLoneGroup(folder, group);
}

/** The same in an empty store, which is closed afterwards. */
export async function storeLoneGroup(
  folder: DataFolder,
  group: Omit<LoneGroup, 'dir'>,
): Promise<void> {
  const {
    id,
    address,
    registry,
    at = { generation: 1, index: 1 },
    time,
    removed,
    term = 1,
  } = group;
  const { clusterId, view } = registry;
  await folder.bindCluster(clusterId);
  await folder.raiseFormat(formatOfRecords(view.records));
  const failure$ = new ReplaySubject<never>();
  const store = await openLog({ engine: folder.engine, fatal: (error) => failure$.error(error) });
  const members = [{ id, address, learner: false, seen: true }];
  const snapshot = { at, time, group: { members, removed }, state: encodeRegistry(registry) };
  const durable = emptyDurable();
  for (const event of [
    { type: 'TermVoted', term, vote: '' },
    { type: 'SnapshotInstalled', snapshot },
  ] as const) {
    evolve(durable, event);
    persist(store, event, durable);
  }
  // A log whose write has failed never closes.
  await Promise.race([firstValueFrom(failure$), store.log.close()]);
}

export function rethrow(error: unknown): never {
  throw error;
}
