import type { View } from '../gen/keychaindb/v1/coordinator.js';
import { kindOf, listedIn, nodesOf, removedIn } from './view.js';

/* Which coordinator belongs to which server. The coordinators of the server s2 are called s2, s2-2, s2-3 and so on. */

interface Placed {
  readonly id: string;
  readonly address: string;
}

/** Undefined if the name fits no server. */
export function serverOf(
  coordinator: string,
  servers: Pick<ReadonlySet<string>, 'has'>,
): string | undefined {
  return [coordinator, coordinator.replace(/-\d+$/, '')].find((id) => servers.has(id));
}

/** The ids that the name of a coordinator may stem from. */
export function serverIds(view: View, ...more: readonly string[]): ReadonlySet<string> {
  return new Set([...[...listedIn(view), ...removedIn(view)].map(({ id }) => id), ...more]);
}

/** A coordinator that was restored, or ran as a separate process, may have any name. Then its address decides. */
export function voteOf<Vote extends Placed>(
  server: { readonly id: string; readonly address: string | undefined },
  votes: readonly Vote[],
  servers: ReadonlySet<string>,
): Vote | undefined {
  return votes.find(({ id, address }) => {
    const owner = serverOf(id, servers);
    return owner === undefined ? address === server.address : owner === server.id;
  });
}

/** S4: a coordinator that the group must lose, because its server is removed, a replica or a learner. */
export function strayVote(view: View, votes: readonly Placed[]): Placed | undefined {
  const removed = removedIn(view);
  const voteless = [...removed, ...nodesOf(view).filter((node) => kindOf(node) !== 'full')];
  if (voteless.length === 0) return undefined;
  const servers = serverIds(view);
  return votes.find(
    ({ id, address }) =>
      removed.some(({ coordinator }) => coordinator === id) ||
      voteless.some((each) => each.address === address && each.id === serverOf(id, servers)),
  );
}
