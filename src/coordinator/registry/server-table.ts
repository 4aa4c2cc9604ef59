import type { RetiredServer, ServerEntry, View } from '../../gen/keychaindb/v1/coordinator.js';
import { newNumber, numberOfName } from '../../model/etcd-numbers.js';
import { hasMemberIds, retiredIn, serverNamed, serversOf } from '../../model/servers.js';
import { listedIn } from '../../model/view.js';

/* S6: the changes of the table of servers. Each leaves a view below record level 6 as it is. */

/** Removed ids that stay out, and retired member ids. Every view carries them; an older one can join like a new one. */
export const keptOutMax = 256;

function withTable(
  view: View,
  current: readonly ServerEntry[],
  retires: readonly RetiredServer[] = [],
): View {
  const retired = [...retiredIn(view), ...retires].slice(-keptOutMax);
  return hasMemberIds(view) ? { ...view, servers: { current, retired } } : view;
}

/** Gives a name its data directory. A name that the view lists keeps its number in etcd's API. */
export function withServer(view: View, name: string, memberId: string): View {
  const isListed = listedIn(view).some(({ id }) => id === name);
  const etcdId =
    serverNamed(view, name)?.etcdId ?? (isListed ? numberOfName(name) : newNumber(view, name));
  const others = serversOf(view).filter((server) => server.name !== name);
  return withTable(view, [...others, { name, memberId, etcdId }]);
}

/** A new cluster has had no other directories, so the names of its founders are their member ids. */
export function withFounders(view: View, founders: readonly { readonly id: string }[]): View {
  return founders.reduce((next, { id }) => withServer(next, id, id), view);
}

export function withRetired(view: View, retired: RetiredServer): View {
  return withTable(view, serversOf(view), [retired]);
}

export function withoutServer(view: View, retired: RetiredServer): View {
  const others = serversOf(view).filter(({ name }) => name !== retired.name);
  return withTable(view, others, [retired]);
}

/** For a new Raft group: each server has to say hello again. */
export function withoutMemberIds(view: View): View {
  if (view.servers === undefined) return view;
  const names = new Set(listedIn(view).map(({ id }) => id));
  const listed = serversOf(view).filter(({ name }) => names.has(name));
  return withTable(
    view,
    listed.map((server) => ({ ...server, memberId: '' })),
  );
}
