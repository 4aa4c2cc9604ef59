import { toHex } from '../base/bytes.js';
import type { DataFolder, Founding } from '../log/data-folder.js';
import { isBlankStore } from './admission.js';
import type { ProxyConfig } from './config.js';
import type { CoordinatorPlan } from './coordinator.js';
import { type Arrival, EmptyServer } from './empty-server.js';
import { inOrder } from './founding.js';
import { serverOf } from './joining.js';
import type { ListedServer } from './joining-server.js';
import { coordinatorsMax, type Place, storedAddresses } from './place.js';

/** R35: a server with `--cluster` starts from its data, without asking anybody. An empty one first founds or joins a cluster. */
export async function placeInList(
  server: ListedServer,
  clients: ProxyConfig | undefined,
  arrival?: Arrival,
): Promise<Place | 'restored'> {
  const { id, address, dataDir, stored } = server;
  const { directories, handshake } = server.host;
  const coordinators = arrival?.coordinators ?? addressesToAsk(server);
  const hasStore = await directories.hasStore(dataDir);
  let founding: Founding | undefined;
  if (hasStore) {
    const folder = await directories.open('coordinator', dataDir, id, true);
    if (await isMember(folder))
      return { coordinator: planOf(server, folder), coordinators: [address, ...coordinators] };
    founding = folder.founding;
    await folder.engine.close();
  }
  if (handshake.cluster.hex === '') {
    const arrived = await new EmptyServer(server, founding).arrive(clients);
    return arrived === 'restored' ? arrived : placeInList(server, clients, arrived);
  }
  // `--join` would take an unused store for a coordinator.
  if (hasStore) await directories.dropBlank(dataDir);
  return { coordinator: undefined, coordinators, isSpare: (arrival ?? stored)?.isSpare ?? false };
}

/** Has a group ever had the coordinator of this store? Damage is left to the start of the coordinator. */
async function isMember(folder: DataFolder): Promise<boolean> {
  return folder.clusterId.byteLength > 0 || !(await isBlankStore(folder.engine).catch(() => false));
}

function planOf(
  { id, address, dataDir, cluster }: ListedServer,
  folder: DataFolder,
): CoordinatorPlan {
  const { pledge, voters } = folder.founding ?? {};
  return {
    address,
    folder,
    founders: new Map(pledge === toHex(folder.clusterId) ? voters : []),
    remedy: `Remove ${dataDir}, and start ${id} again`,
    listed: (coordinator) => {
      const listed = cluster.get(serverOf(coordinator, cluster) ?? '');
      return listed === undefined ? [...cluster.values()] : [listed];
    },
  };
}

/** One coordinator names the others. Of a long list all are asked only if the stored addresses may be outdated. */
function addressesToAsk({ address, cluster, stored }: ListedServer): readonly string[] {
  const listed = inOrder(cluster).map(([, at]) => at);
  const known = storedAddresses(stored);
  const isCurrent = known.length > 0 && known.every((at) => listed.includes(at));
  const all = new Set([...(isCurrent ? listed.slice(0, coordinatorsMax) : listed), ...known]);
  return [...all].filter((at) => at !== address);
}
