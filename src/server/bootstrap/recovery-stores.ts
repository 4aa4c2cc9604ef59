import { assert } from '../../base/assert.js';
import { equalBytes, noBytes, toHex } from '../../base/bytes.js';
import { leaveDamage } from '../../base/errors.js';
import type { Ledger } from '../../chain/ledger/ledger.js';
import { wallOf } from '../../chain/ledger/log-time.js';
import { incompleteKey } from '../../chain/store/base.js';
import { rememberLedger, seenKey } from '../../chain/store/node-store.js';
import { registryOf, storeLoneGroup } from '../../coordinator/lone-group.js';
import { View } from '../../gen/keychaindb/v1/coordinator.js';
import type { RaftGroup } from '../../gen/keychaindb/v1/log.js';
import { Succession, SurvivingCopy, Survivor } from '../../gen/keychaindb/v1/recovery.js';
import { type DataFolder, newIdentity, recordIdentity } from '../../log/directory/data-folder.js';
import { putSealed } from '../../log/engine/record.js';
import { openLog } from '../../log/open-log.js';
import type { Host } from '../host.js';
import { successorIn } from '../recovery-plan.js';
import { takeSurvey } from '../recovery-survey.js';
import type { StoredCluster } from '../stored-cluster.js';
import { findingAtRest } from '../stores/findings.js';
import type { StoreKeeper } from '../stores/keeper.js';
import type { Found, Starting } from './inspect.js';

/*
 * R36, R39: moves the two stores of a server to the successor of its cluster, before any role starts. One record in the node's store
 * decides the move. Every later step can be repeated, and the last one deletes the record, so a crash leaves no store behind.
 */

/** The cluster that has replaced this server's own while it was down, if the server must join it. */
export async function successorOf(
  { address, named, host }: Starting,
  { clusterId, view, coordinators }: StoredCluster,
  node: DataFolder | undefined,
): Promise<Succession | undefined> {
  if (clusterId.byteLength === 0) return undefined;
  const own = { ...Survivor.decode(noBytes), address, clusterId, view, wallMs: host.clock.wall() };
  const survey = await takeSurvey(own, [...named, ...coordinators], host);
  if (successorIn(survey) === undefined) return undefined;
  const answers = [...survey.answers, { ...own, copy: node && (await copyAtRest(node, host)) }];
  return successorIn({ clusterId, answers });
}

/** The store of the coordinator must be closed. It holds only votes and views of the former cluster. */
export async function finishMove(
  { dirs, keeper, host }: Starting,
  node: DataFolder,
): Promise<void> {
  if (node.succession === undefined) return;
  const { view, addresses, group, memberId } = Succession.decode(node.succession);
  assert(view !== undefined, 'a succession has a view');
  if (group !== undefined && !view.members.some((m) => equalBytes(m.storeId, node.storeId))) {
    host.life$.next({ type: 'RecoveryCancelled' });
    return node.endSuccession();
  }
  const clusterId = toHex(view.clusterId);
  if (await host.directories.hasStore(dirs.coordinator)) await keeper.resetVote(dirs.coordinator);
  await keeper.dropUnusedVote(dirs.coordinator);
  if (group === undefined) await emptyNode(node, keeper);
  else {
    await foundGroup(dirs.coordinator, group, view, host);
    await node.engine.write([putSealed(seenKey, View.encode(view).finish())], { sync: true });
  }
  if (memberId !== undefined) {
    const vote = await host.directories.open('coordinator', dirs.coordinator, memberId, false);
    await vote.joinAs(memberId, clusterId).finally(() => vote.engine.close());
  }
  await node.endSuccession({ clusterId, coordinators: addresses });
  host.life$.next({ type: 'MovedToSuccessor', clusterId, isFounder: group !== undefined });
}

/** V1: in one step the closed store of a witness loses its vote, and gets the way to the successor. It needs no record of the move. */
export async function moveWitness(
  { id, dirs, keeper, host }: Starting,
  { view, addresses }: Succession,
): Promise<void> {
  assert(view !== undefined, 'a succession has a view');
  const contact = { clusterId: toHex(view.clusterId), coordinators: addresses };
  const identity = {
    ...newIdentity('coordinator', id, host.random),
    contact,
    key: host.handshake.keys?.own,
  };
  await keeper.resetVote(dirs.coordinator, [recordIdentity(identity)]);
  host.life$.next({ type: 'MovedToSuccessor', clusterId: contact.clusterId, isFounder: false });
}

/**
 * S10: a server that has taken itself for the only voter may have made views and writes of its own, under the numbers of real ones. So its
 * data is quarantined before it joins. Returns whether the node's store was emptied.
 */
export async function emptyOutgrownNode(own: Starting, found: Found): Promise<boolean> {
  const { node, stored, vote } = found;
  const caller = vote.state === 'damaged' ? vote.error.metadata['outgrownBy'] : undefined;
  if (caller === undefined || node === undefined || stored?.view === undefined) return false;
  await node.storeContact({ clusterId: toHex(stored.clusterId), coordinators: [caller] });
  const why = `the data directory of ${node.id} is a copy from before its cluster grew`;
  await own.keeper.resolve(node, await findingAtRest(node, 'diverged', why));
  return true;
}

/** Of a store on which no node runs yet. Undefined if the store is damaged. */
export async function ledgerAtRest(
  { engine }: DataFolder,
  { fatal }: Host,
): Promise<Ledger | undefined> {
  if (engine.damage !== undefined) return undefined;
  const { damage, ...store } = await openLog({ engine, fatal });
  const ledger = damage === undefined ? await rememberLedger(store).catch(leaveDamage) : undefined;
  await store.log.release();
  return ledger;
}

async function copyAtRest(node: DataFolder, host: Host): Promise<SurvivingCopy | undefined> {
  const ledger = await ledgerAtRest(node, host);
  if (ledger === undefined) return undefined;
  const { last, lastAt: at, clockOffsetMs } = ledger;
  return { ...SurvivingCopy.decode(noBytes), last, lastAt: wallOf({ at, clockOffsetMs }) };
}

async function emptyNode(node: DataFolder, keeper: StoreKeeper): Promise<void> {
  const why = `the cluster has gone on without the data of ${node.id}`;
  // A store without a view has taken no entry (R1). It may hold the backup that the other cluster has begun with.
  const hasView = (await node.engine.get(seenKey)) !== undefined;
  const isEmpty = !hasView || (await node.engine.get(incompleteKey)) !== undefined;
  await keeper.resolve(node, { ...(await findingAtRest(node, 'recovered', why)), isEmpty });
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
