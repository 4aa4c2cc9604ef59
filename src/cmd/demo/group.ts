import { access } from 'node:fs/promises';
import { join } from 'node:path';
import { directories } from '../host/directories.js';

/**
 * The flags that tell each server of a demo about its group: --initial-cluster for the first servers, and --join for a
 * server that is new to a cluster which has run before.
 */
export async function groupFlags(
  servers: readonly { readonly id: string; readonly peer: string }[],
  dir: string,
): Promise<readonly (readonly string[])[]> {
  const hasRun = await access(join(dir, 'cluster.json')).then(
    () => true,
    () => false,
  );
  const places = await Promise.all(
    servers.map(async ({ id, peer }) => {
      // The coordinator of a former demo has a name of its own.
      const name = (await directories.ownerOf(join(dir, id, 'coordinator')))?.id;
      return { name: name ?? id, peer, isFirst: name !== undefined || !hasRun };
    }),
  );
  const first = places.filter(({ isFirst }) => isFirst);
  const founding = ['--initial-cluster', first.map(({ name, peer }) => `${name}=${peer}`).join()];
  const joining = ['--join', first.map(({ peer }) => peer).join()];
  return places.map(({ isFirst }) => (isFirst ? founding : joining));
}
