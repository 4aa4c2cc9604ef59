import { decodeRegistry } from '../../../src/coordinator/registry/registry-state.js';
import { replayEntries } from '../../../src/coordinator/registry-machine.js';
import { readIdentity } from '../../../src/log/directory/data-folder.js';
import { BlobEngine } from '../../../src/log/engine/blob-engine.js';
import { decodeHighWater } from '../../../src/log/high-water.js';
import { openLog, type Store } from '../../../src/log/open-log.js';
import { servingOf, sparesOf } from '../../../src/model/view.js';
import { readDurable } from '../../../src/raft/durable-record.js';
import { snapshotId } from '../../../src/raft/state.js';
import { LogFolder } from '../../log/folder.js';
import { verifyFolder } from '../../log/verify.js';
import { check } from '../base/check.js';
import { KeptOutput } from '../base/kept-output.js';
import { replay } from '../chain/replay.js';
import type { SimCluster } from './cluster.js';
import type { Place } from './machine.js';
import { holdsAltered } from './right-findings.js';

/** Checks that the state of every live node and coordinator is the fold of its log, and that serving nodes and spares are equal. */
export async function compareWithReplay(cluster: SimCluster): Promise<void> {
  const hashes = new Set<string>();
  // No other nodes are compared: a node that has just lost its place has only the commits until then.
  const view = cluster.ghost.decided;
  const compared = cluster.nodesOf(view ? [...servingOf(view), ...sparesOf(view)] : []);
  for (const place of cluster.of('node')) {
    const { node } = place;
    // A node may refuse a rotten object, so its state can't be read.
    if (node === undefined || place.rotten === true) continue;
    const { stateHash, hashedAt: watermark } = await node.inspect(true);
    const store = await copyOfStore(place);
    if (store === undefined || watermark === undefined) continue;
    const replayed = await replay(store, watermark);
    check(replayed.hash === stateHash, 'replay', "a node's state is the replay of its log", {
      id: place.id,
      watermark,
    });
    if (compared.includes(place)) hashes.add(`${watermark.index} ${stateHash}`);
  }
  check(hashes.size <= 1, 'replicas', 'serving nodes and spares are equal', {
    hashes: [...hashes],
  });
  for (const place of cluster.of('coordinator')) await compareCoordinator(place);
  await verifyDisks(cluster);
}

/** `keychaindb log verify` finds nothing wrong in the folder of a process, however the process ended. */
async function verifyDisks(cluster: SimCluster): Promise<void> {
  const places = [...cluster.of('node'), ...cluster.of('coordinator')];
  const left = places.flatMap((place) => {
    const { id, disk, hurt, rotten } = place;
    if ((disk?.removedFiles ?? 0) > 0) cluster.coverage.count('blob file collected');
    // A spare that stays dead keeps the wrong value that the simulator has written on its disk.
    const isAltered = cluster.isDown(place) && holdsAltered(cluster, place);
    const isWhole = hurt === undefined && rotten !== true && !isAltered;
    return disk === undefined || !isWhole ? [] : [{ id, disk: disk.copy() }];
  });
  for (const { id, disk } of [...left, ...cluster.remains]) {
    // The process ended before it had written its identity.
    if ((await readIdentity(disk)) === undefined) continue;
    const highWater = decodeHighWater(await disk.readHighWater());
    const folder = await LogFolder.over(id, await BlobEngine.open(disk), highWater);
    const kept = new KeptOutput();
    const flags = { output: 'table', skipDamaged: true } as const;
    const code = await kept.run((io) => verifyFolder(folder, flags, io));
    check(code === 0, 'verify', 'what a process leaves is whole', { id, said: kept.stdout });
  }
}

async function compareCoordinator(place: Place): Promise<void> {
  if (place.raft === undefined) return;
  const store = await copyOfStore(place);
  if (store === undefined) return;
  const durable = await readDurable(store);
  const { state } = place.raft;
  check(
    durable.term === state.durable.term && durable.vote === state.durable.vote,
    'replay',
    "a member's term and vote are those of its disk",
    { id: place.id },
  );
  const { snapshot } = durable;
  const registry = replayEntries(
    durable.log
      .between(snapshotId(snapshot).index + 1, state.applied)
      .flatMap(({ entries }) => entries),
    snapshot === undefined ? undefined : decodeRegistry(snapshot.state),
  );
  check(
    registry.view.epoch === (place.coordinator?.view?.epoch ?? 0),
    'replay',
    "a coordinator's view is the replay of its log",
    { id: place.id },
  );
}

/** The store that a process would find if it started now, on a copy of the disk. */
async function copyOfStore(place: Place): Promise<Store | undefined> {
  const copy = place.disk?.copy();
  if (copy === undefined) return undefined;
  const { damage, ...store } = await openLog({
    engine: await BlobEngine.open(copy),
    fatal: (error) => {
      throw error;
    },
  });
  check(damage === undefined, 'replay', 'a healthy disk is whole', { id: place.id, damage });
  return store;
}
