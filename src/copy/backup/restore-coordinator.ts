import { existsSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import { toHex } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { commandLine, option } from '../../base/shell-command.js';
import { rememberSeen } from '../../chain/store/node-store.js';
import { foundLoneGroup, registryOf, rethrow } from '../../coordinator/lone-group.js';
import { checkMember } from '../../coordinator/registry/member-name.js';
import { decodeRegistry, encodeRegistry } from '../../coordinator/registry/registry-state.js';
import { withoutMemberIds } from '../../coordinator/registry/server-table.js';
import { storedRegistry } from '../../coordinator/registry-machine.js';
import type { SnapshotClusterResponse } from '../../gen/keychaindb/v1/coordinator.js';
import { readIdentity, refuseNewer } from '../../log/directory/data-folder.js';
import { everything, type StorageEngine } from '../../log/engine/engine.js';
import { getChecked } from '../../log/engine/record.js';
import { RocksEngine } from '../../log/engine/rocks-engine.js';
import { origin } from '../../log/event-log.js';
import { openLog } from '../../log/open-log.js';
import { serversOf } from '../../model/servers.js';
import { readDurable } from '../../raft/durable-record.js';
import { currentGroup, snapshotId } from '../../raft/state.js';
import { readClusterSnapshot } from './cluster-snapshot.js';
import { restoreInto } from './restore-mark.js';

export interface RestoreFlags {
  readonly from: string;
  readonly dataDir: string;
  readonly id: string;
  readonly listen: string;
  readonly lossy: boolean;
}

/** Added to the epoch, so that no node has seen a newer view than the restored one, even if views were lost. */
export const epochsAhead = 1_000_000;
/** Added to the term, so that no term of the old group is used again. */
const termsAhead = 1_000;

/**
 * Makes the data folder of a coordinator that forms a new group alone, with the knowledge of a lost group. Decisions that
 * aren't in `from` are lost. Returns what to do next.
 */
export async function restoreCluster(flags: RestoreFlags): Promise<string> {
  const { from, dataDir, id, listen } = flags;
  checkMember(id, listen);
  if (!flags.lossy) {
    throw new KeychainError(
      'BAD_REQUEST',
      'what the lost coordinators decided after --from was saved is lost: say --lossy, and only when no old coordinator runs any more',
    );
  }
  const isFolder = (await stat(from).catch(() => undefined))?.isDirectory() === true;
  const { snapshot, clusterId } = await (isFolder ? ofFolder : readClusterSnapshot)(from);
  const registry = decodeRegistry(snapshot?.state ?? new Uint8Array());
  const group = snapshot?.group ?? { members: [], removed: [] };
  if (snapshot === undefined || clusterId.byteLength === 0) {
    throw new KeychainError('BAD_REQUEST', `${from} knows of no cluster`);
  }
  const { view } = registry;
  const ofServers = serversOf(view).flatMap(({ memberId }) => memberId || []);
  const old = [...new Set([...group.members.map((m) => m.id), ...ofServers])];
  if (old.includes(id) || group.removed.includes(id)) {
    throw new KeychainError(
      'MEMBER_REMOVED',
      `${id} was a coordinator before: choose another --id`,
    );
  }
  const epoch = view.epoch + epochsAhead;
  // C4: a chain that was new then may have taken writes since.
  const eligible = view.eligible && { ...view.eligible, isNewChain: false };
  const { generation, index } = snapshotId(snapshot);
  const lone = {
    ...{ id, address: listen, time: snapshot.time, at: { generation, index } },
    registry: { ...registry, clusterId, view: { ...withoutMemberIds(view), epoch, eligible } },
    removed: [...group.removed, ...old],
    term: generation + termsAhead,
  };
  await restoreInto(dataDir, ['store', 'high-water'], (dir) => foundLoneGroup({ ...lone, dir }));
  const start = commandLine([
    'coordinator',
    ...option('--id', id),
    ...option('--listen', listen),
    ...option('--initial-cluster', `${id}=${listen}`),
    ...option('--data-dir', dataDir),
  ]);
  return `${id} knows cluster ${toHex(clusterId)} as of entry ${index}, at epoch ${epoch}. Start it: ${start} …; then point nodes and proxies at it, and add more coordinators with --join`;
}

/** Reads the state of a remaining coordinator, including uncommitted entries: they may have been committed. */
async function ofFolder(dir: string): Promise<SnapshotClusterResponse> {
  if (!existsSync(join(dir, 'store', 'CURRENT'))) throw foreign(dir, 'it has no store');
  const engine = await RocksEngine.open(dir, { readOnly: true });
  try {
    const identity = await readIdentity(engine);
    if (identity === undefined) throw foreign(dir, 'its store holds no identity');
    refuseNewer(identity, dir);
    if (identity.kind === 'node') return await ofNode(engine, dir);
    await engine.verify(everything);
    const { damage, ...store } = await openLog({ engine, fatal: rethrow });
    if (damage !== undefined) {
      throw new KeychainError('CORRUPT', `the log in ${dir} is damaged: ${damage.message}`);
    }
    const durable = await readDurable(store);
    const registry = storedRegistry(durable);
    const { group } = currentGroup(durable);
    const at = durable.log.last.index === 0 ? origin : durable.log.last;
    const state = encodeRegistry(registry);
    return { snapshot: { at, time: 0, group, state }, clusterId: registry.clusterId };
  } finally {
    await engine.close();
  }
}

/** A node knows the newest view that it has seen, and nothing of the coordinators. */
async function ofNode(engine: StorageEngine, dir: string): Promise<SnapshotClusterResponse> {
  const view = await rememberSeen({ get: (key) => getChecked(engine, key) });
  if (view === undefined) throw foreign(dir, 'its node has never seen a view');
  const { clusterId } = view;
  const state = encodeRegistry(registryOf(view));
  const group = { members: [], removed: [] };
  return { snapshot: { at: { generation: 1, index: 1 }, time: 0, group, state }, clusterId };
}

function foreign(dir: string, why: string): KeychainError {
  const message = `--from: ${dir} is not the data directory of a coordinator or a member: ${why}`;
  return new KeychainError('BAD_REQUEST', message, { dir });
}
