import { of } from 'rxjs';
import { noBytes, toHex } from '../base/bytes.js';
import type { Cancel } from '../base/clock.js';
import { KeychainError, leaveDamage } from '../base/errors.js';
import { rememberSeen } from '../chain/store/node-store.js';
import type { View } from '../gen/keychaindb/v1/coordinator.js';
import type { Contact, DataFolder } from '../log/directory/data-folder.js';
import { getChecked } from '../log/engine/record.js';
import { everyoneIn, isFullMember, listedIn, removedIn } from '../model/view.js';
import type { OwnCluster } from '../rpc/own-cluster.js';
import type { Dialer } from '../rpc/streams/channel.js';
import type { Host } from './host.js';

/* R34: what a process stores about its cluster, and how it starts from that without asking anybody. */

/** What the data directory of a node or witness says about its cluster. */
export interface StoredCluster {
  /** Empty if the node has never reached a coordinator. */
  readonly clusterId: Uint8Array;
  /** host:port of the coordinators that the node heard of last. */
  readonly coordinators: readonly string[];
  /** host:port of the other full members. Among servers these include the coordinators, which may not be stored. */
  readonly members: readonly string[];
  readonly view: View | undefined;
  /** host:port at which the cluster knows this server. */
  readonly address: string | undefined;
}

/** A damaged view counts as absent: the node deals with the damage when it opens its store. */
export async function storedCluster({ engine, id, contact }: DataFolder): Promise<StoredCluster> {
  const seen = await rememberSeen({ get: (key) => getChecked(engine, key) }).catch(leaveDamage);
  return clusterIn(seen, id, contact);
}

export function clusterIn(
  seen: View | undefined,
  id: string,
  contact: Contact | undefined,
): StoredCluster {
  const all = seen === undefined ? [] : everyoneIn(seen);
  return {
    clusterId: seen?.clusterId ?? (contact ? Buffer.from(contact.clusterId, 'hex') : noBytes),
    coordinators: contact?.coordinators ?? [],
    members: all.flatMap((each) => (isFullMember(each) && each.id !== id ? each.address : [])),
    view: seen,
    address:
      (seen &&
        [...removedIn(seen), ...listedIn(seen)].findLast((each) => each.id === id)?.address) ||
      undefined,
  };
}

/** host:port of the removed servers that the node has seen a group without. */
export function retiredVoters(stored: StoredCluster | undefined): readonly string[] {
  if (stored?.view === undefined || stored.coordinators.length === 0) return [];
  const removed = removedIn(stored.view).map(({ address }) => address);
  return removed.filter((address) => !stored.coordinators.includes(address));
}

/** Takes the cluster of a data directory. Throws BAD_REQUEST if another directory of this process belongs to another cluster. */
export function adoptStored(cluster: OwnCluster, clusterId: Uint8Array, dir: string): void {
  if (clusterId.byteLength === 0 || cluster.adopt(clusterId)) return;
  const message = `the data directory ${dir} belongs to cluster ${toHex(clusterId)}, and the node of this server to cluster ${cluster.hex}: bring back both directories of one cluster, or start with an empty --data-dir`;
  throw new KeychainError('BAD_REQUEST', message, { dir });
}

/** N6: keeps the addresses that have worked in this directory, for the next start. Cancel that before its store closes. */
export function keepAddresses(folder: DataFolder, { handshake: { peers }, fatal }: Host): Cancel {
  const store = (): void => void folder.storeAddresses(peers.working).catch(fatal);
  if (JSON.stringify(peers.working) !== JSON.stringify(folder.addresses)) store();
  return peers.whenChanged(store);
}

/** K1: keeps the cluster key in this directory. A process whose peers need certificates deletes it. Cancel that before its store closes. */
export function keepKey(folder: DataFolder, { handshake: { keys }, fatal }: Host): Cancel {
  const keeping = (keys?.own$ ?? of(undefined)).subscribe((key) => {
    if (key?.secret !== folder.key?.secret) folder.storeKey(key).catch(fatal);
  });
  return () => keeping.unsubscribe();
}

/** May node and proxy follow the coordinator at this address, which shows a view of this cluster? */
export type AcceptsCluster = (clusterId: Uint8Array, address: string) => boolean;

/**
 * Streams to coordinators that close when the coordinator shows a view that is not accepted. The handshake can't
 * decide that while this process knows no cluster.
 * @param viewIn undefined: the message has no view
 */
export function ownCoordinators<Out, In>(
  dialer: Dialer<Out, In>,
  accepts: AcceptsCluster,
  viewIn: (message: In) => View | undefined,
  heard?: (message: In) => void,
): Dialer<Out, In> {
  return {
    dial(address, handler) {
      const channel = dialer.dial(address, {
        message: (message) => {
          const clusterId = viewIn(message)?.clusterId ?? noBytes;
          if (clusterId.byteLength > 0 && !accepts(clusterId, address)) {
            channel.close('it is not known to belong to this cluster');
            return;
          }
          heard?.(message);
          handler.message(message);
        },
        closed: (...how) => handler.closed(...how),
      });
      return channel;
    },
  };
}
