import { assert } from '../base/assert.js';
import { equalBytes, noBytes, toHex } from '../base/bytes.js';
import { readLeaseMaxKey, seenKey } from '../chain/store/node-store.js';
import { registryOf, storeLoneGroup } from '../coordinator/lone-group.js';
import { View } from '../gen/keychaindb/v1/coordinator.js';
import type { RaftGroup } from '../gen/keychaindb/v1/log.js';
import { Succession, Survivor } from '../gen/keychaindb/v1/recovery.js';
import type { DataFolder } from '../log/data-folder.js';
import { putSealed } from '../log/record.js';
import type { CoordinatorConfig } from './config.js';
import type { Host } from './host.js';
import { namedIn } from './place.js';
import { successorIn } from './recovery-plan.js';
import { takeSurvey } from './recovery-survey.js';
import { storedCluster } from './stored-cluster.js';

/*
 * R36: moves the two stores of a server to the successor of its cluster, before any role starts. One record in the node's store
 * decides the move. Every later step can be repeated, and the last one deletes the record, so a crash leaves no store behind.
 */

interface StartingServer {
  readonly id: string;
  /** host:port of this server, and of those that its flags name. */
  readonly address: string;
  readonly named: readonly string[];
  /** Undefined: the node has no store. */
  readonly node: DataFolder | undefined;
  readonly coordinatorDir: string;
}

/** Call this before the process takes its cluster. Returns the flags by which the server then finds its place. */
export async function followRecovery(
  own: Omit<StartingServer, 'named'>,
  flags: CoordinatorConfig,
  host: Host,
): Promise<CoordinatorConfig> {
  const server = { ...own, named: namedIn(flags) };
  await moveToSuccessor(server, host);
  const isFounder =
    flags.initialCluster !== undefined && flags.join === undefined && flags.replace === undefined;
  if (!isFounder || !(await returnsAsFounder(server, host))) return flags;
  return { ...flags, initialCluster: undefined, join: server.named };
}

/** Finishes a move that was decided before, or makes one if the cluster was recovered while this server was down. */
async function moveToSuccessor(server: StartingServer, host: Host): Promise<void> {
  const { node, address, named } = server;
  if (node === undefined) return;
  await finishMove(node, server, host);
  const { clusterId, view, coordinators } = await storedCluster(node);
  if (clusterId.byteLength === 0) return;
  const own = { ...Survivor.decode(noBytes), address, clusterId, view };
  const successor = successorIn(await takeSurvey(own, [...named, ...coordinators], host));
  if (successor === undefined) return;
  await node.beginSuccession(Succession.encode(successor).finish());
  await finishMove(node, server, host);
}

/** Does a server that `--initial-cluster` names have to join, because the group that it founded has ended? */
async function returnsAsFounder(server: StartingServer, host: Host): Promise<boolean> {
  const { id, node, address, named, coordinatorDir } = server;
  if (node !== undefined)
    return (
      node.contact?.isReturning === true ||
      (await storedCluster(node)).view?.recoveredFrom !== undefined
    );
  const { answers } = await takeSurvey({ ...Survivor.decode(noBytes), address }, named, host);
  const isMissed = answers.some(
    ({ view }) =>
      view?.recoveredFrom && view.others.some((m) => m.id === id && m.incarnation === 0),
  );
  // A start before the recovery was refused, and has left a store without a vote.
  if (isMissed && (await host.directories.hasStore(coordinatorDir)))
    await host.directories.dropBlank(coordinatorDir);
  return isMissed;
}

async function finishMove(
  node: DataFolder,
  { coordinatorDir }: StartingServer,
  host: Host,
): Promise<void> {
  if (node.succession === undefined) return;
  const { view, addresses, group } = Succession.decode(node.succession);
  assert(view !== undefined, 'a succession has a view');
  const { log } = host.telemetry;
  if (group !== undefined && !view.members.some((m) => equalBytes(m.storeId, node.storeId))) {
    log.error(`the recovery is cancelled: ${node.id} has given up the copy that was to be kept`);
    return node.endSuccession();
  }
  const clusterId = toHex(view.clusterId);
  await dropCoordinator(coordinatorDir, host);
  if (group === undefined) await emptyNode(node, host);
  else {
    await foundGroup(coordinatorDir, group, view, host);
    await node.engine.write([putSealed(seenKey, View.encode(view).finish())], { sync: true });
  }
  await node.endSuccession({
    clusterId,
    coordinators: addresses,
    isReturning: group === undefined,
  });
  log.warn(
    `${node.id} ${group === undefined ? 'joins' : 'founds'} the recovered cluster ${clusterId}`,
  );
}

/** Its store holds only votes and views of the former cluster. */
async function dropCoordinator(dir: string, { directories }: Host): Promise<void> {
  if (!(await directories.hasStore(dir))) return;
  await directories.emptyAtNextOpen(dir, []);
  await directories.dropBlank(dir);
}

async function emptyNode(node: DataFolder, { directories, telemetry }: Host): Promise<void> {
  // A store without a view has no data (R1). Its copy must not replace the one that was made before a crash.
  if ((await node.engine.get(seenKey)) !== undefined) {
    const copy = await directories.setAside(node.dir, false);
    telemetry.log.warn(
      `the cluster was recovered without the data of ${node.id}, which is now in ${copy}: remove it if nobody misses any write`,
    );
  }
  await node.wipe([readLeaseMaxKey]);
}

async function foundGroup(
  dir: string,
  { members: [own], removed }: RaftGroup,
  view: View,
  { directories, clock }: Host,
): Promise<void> {
  assert(own !== undefined, 'the founder is in its group');
  await storeLoneGroup(await directories.open('coordinator', dir, own.id, false), {
    id: own.id,
    address: own.address,
    registry: registryOf(view),
    time: clock.wall(),
    removed,
  });
}
