import { access } from 'node:fs/promises';
import { join } from 'node:path';
import { coordinatorsMax } from '../../server/place.js';
import { directories } from '../host/directories.js';

/** The members of a demo with more servers than coordinators. The others are spares. */
const membersOfMany = 3;

/**
 * The flags that tell each server of a demo about its group: --initial-cluster for the first servers, and --join for a
 * server that is new to a cluster which has run before. A server that the cluster knows stays the spare or member that it is.
 */
export async function groupFlags(
  servers: readonly { readonly id: string; readonly peer: string }[],
  dir: string,
): Promise<readonly (readonly string[])[]> {
  const hasRun = await access(join(dir, 'cluster.json')).then(
    () => true,
    () => false,
  );
  const members = servers.length > coordinatorsMax ? membersOfMany : servers.length;
  const places = await Promise.all(
    servers.map(async ({ id, peer }, index) => {
      // The coordinator of a former demo has a name of its own.
      const name = (await directories.ownerOf(join(dir, id, 'coordinator')))?.id;
      const isSpare = index >= members;
      return {
        name: name ?? id,
        peer,
        isSpare,
        isFirst: name !== undefined || (!hasRun && !isSpare),
      };
    }),
  );
  const first = places.filter(({ isFirst }) => isFirst);
  const founding = ['--initial-cluster', first.map(({ name, peer }) => `${name}=${peer}`).join()];
  const joining = ['--join', first.map(({ peer }) => peer).join()];
  return places.map(({ isFirst, isSpare }) =>
    isFirst ? founding : [...joining, ...(isSpare ? ['--spare'] : [])],
  );
}
