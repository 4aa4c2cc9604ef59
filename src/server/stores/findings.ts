import type { KeychainError } from '../../base/errors.js';
import type { NodeState } from '../../chain/protocol/state.js';
import type { Removal } from '../../chain/runtime.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import type { DataFolder } from '../../log/directory/data-folder.js';
import { origin } from '../../log/event-log.js';
import { decodeHighWater } from '../../log/high-water.js';
import { holdsPlace, servingOf } from '../../model/view.js';
import type { ClusterVerbs } from '../../rpc/retry/cluster-verbs.js';
import { storedCluster } from '../stored-cluster.js';
import type { Finding } from './keeper.js';
import { originOf, type Peer } from './policy.js';

/* Collects the facts about a faulty store, for each moment at which a fault can show. Nothing here decides. */

/** Milliseconds that the coordinators may take to answer. */
const askMs = 5_000;

/** The core has ended an incarnation, and can't go on with its store. */
export function findingOfRemoval({ why, cause }: Removal, state: NodeState): Finding {
  const { seen, ledger, space } = state;
  return {
    fault: faultOf(cause, state),
    why,
    origin: originOf(seen, ledger.last),
    view: seen,
    index: ledger.last.index,
    isEmpty: ledger.last.index === 0,
    dataBytes: space.reading.dataBytes,
  };
}

function faultOf(cause: Removal['cause'], { incomplete, findings }: NodeState): Finding['fault'] {
  if (incomplete || cause === 'noSpace') return 'redundant';
  if (findings.damage !== undefined) return findings.damage.outlier === '' ? 'damaged' : 'diverged';
  return cause === 'outdated' ? 'outdated' : 'diverged';
}

/** For a store on which no node runs. It is not scanned, because a damaged table may abort the process. */
export async function findingAtRest(
  folder: DataFolder,
  fault: Finding['fault'],
  why: string,
): Promise<Finding> {
  const { view } = await storedCluster(folder);
  const synced = decodeHighWater(await folder.engine.readHighWater())?.entry;
  const known = { clusterId: folder.contact?.clusterId, ...originOf(view, synced ?? origin) };
  return { fault, why, origin: known, view, index: synced?.index };
}

/** A start has found damage in an open store. */
export async function findingOfDamage(
  folder: DataFolder,
  { why, isUsable }: { readonly why: string; readonly isUsable: boolean },
  admin: ClusterVerbs,
): Promise<Finding> {
  const finding = await findingAtRest(folder, 'damaged', why);
  const knowsOthers = finding.view !== undefined && namesOtherCopy(finding.view, folder.id);
  const peer = knowsOthers && !isUsable ? 'unknown' : await askForPeer(folder.id, admin);
  return { ...finding, isUsable, knowsOthers, peer };
}

/**
 * The engine refuses the store, so its origin is unknown.
 * @param knowsOthers other coordinators are known. They may need the vote of this server for a leader, and it does not listen yet.
 */
export async function findingOfUnopened(
  { id, knowsOthers }: { readonly id: string; readonly knowsOthers: boolean },
  error: KeychainError,
  admin: ClusterVerbs,
): Promise<Finding> {
  const peer = await askForPeer(id, admin);
  const fault = isUnreadable(error) ? 'unreadable' : 'damaged';
  return { fault, why: error.message, origin: {}, view: undefined, knowsOthers, peer };
}

/** The store may be intact, but its engine does not run on this machine. */
export function isUnreadable({ metadata }: KeychainError): boolean {
  return 'missingEngine' in metadata;
}

function namesOtherCopy({ members, eligible }: View, own: string): boolean {
  const copies = [...members.filter(holdsPlace), ...(eligible?.stores ?? [])];
  return copies.some(({ id }) => id !== own);
}

/** Never rejects. */
export async function askForPeer(own: string, admin: ClusterVerbs): Promise<Peer> {
  try {
    const view = await admin.members(askMs);
    if (!namesOtherCopy(view, own)) return 'none';
    const { nodes } = await admin.chainStatus(askMs);
    const serving = servingOf(view).flatMap(({ id }) => (id === own ? [] : id));
    return nodes.some(({ id, damage }) => serving.includes(id) && damage === '')
      ? 'healthy'
      : 'unwell';
  } catch {
    return 'unknown';
  }
}
