import { KeychainError } from '../../base/errors.js';
import type { Archive } from './archive.js';
import { markerOf, rootFolder, type Snapshot } from './layout.js';
import { Timeline } from './timeline.js';

/* R42: deletes all that an archive has from before a snapshot. Each function returns what is left, for people. */

export interface Erasure {
  /** It was read back. */
  readonly snapshot: Snapshot;
  /** The segments through this entry were archived before the snapshot began. Later ones may hold entries that a restore needs. */
  readonly archivedIndex: number;
  /** The folders of the snapshots that were complete by then. One may have the same state under a former key. */
  readonly earlier: readonly string[];
}

export async function eraseBefore(
  timeline: Timeline,
  erasure: Erasure,
): Promise<readonly string[]> {
  return [...(await eraseOwn(timeline, erasure)), ...(await eraseOthers(timeline))];
}

async function eraseOwn(
  timeline: Timeline,
  { snapshot, archivedIndex, earlier }: Erasure,
): Promise<string[]> {
  const { archive, name, complete, incomplete } = timeline;
  // Names decide, since another erasure or another shipper may be writing just now.
  const isKept = (object: string): boolean =>
    object === markerOf(name) ||
    Number(/\/log\/.*\/(\d{16})-/.exec(object)?.[1]) > archivedIndex ||
    (Number(/\/snapshots\/(\d{16})-/.exec(object)?.[1]) >= snapshot.index &&
      !earlier.some((folder) => object.startsWith(folder)));
  for (const each of [...incomplete, ...complete])
    if (!isKept(each.folder)) timeline.removeSnapshot(each);
  const left = await deleteTree(archive, `${rootFolder}${name}/`, isKept);
  for (const object of timeline.unreadable.keys())
    if (!isKept(object)) timeline.unreadable.delete(object);
  return left;
}

/**
 * Only the timelines that this one has replaced are deleted. A parent that has seen its child lived on: the child is a drill. Of two
 * children that it has not seen, either may be one.
 */
async function eraseOthers(own: Timeline): Promise<string[]> {
  const { archive } = own;
  const others = new Map((await Timeline.allIn(archive)).map((each) => [each.name, each]));
  others.delete(own.name);
  for (const other of others.values()) other.marker = await other.readMarker();
  const replaced: Timeline[] = [];
  for (let child = own; ;) {
    const parent = others.get(child.marker?.origin?.parent ?? '');
    if (parent === undefined) break;
    const isHeir = ({ name, marker }: Timeline): boolean =>
      marker?.origin?.parent === parent.name && parent.marker?.seen.includes(name) === false;
    if (!isHeir(child) || others.values().some(isHeir)) break;
    others.delete(parent.name);
    replaced.unshift(parent);
    child = parent;
  }
  // The markers go last, and oldest first: they lead the next attempt to what this one has left.
  for (const { name } of replaced) {
    const folder = `${rootFolder}${name}/`;
    const left = await deleteTree(archive, folder, (object) => object === markerOf(name));
    if (left.length > 0) return left;
    await deleteTree(archive, folder, () => false);
  }
  return [...others.keys()].map(
    (name) =>
      `timeline ${name} may belong to another cluster, such as a drill: if nobody needs it, delete the folder ${rootFolder}${name}`,
  );
}

/** In reverse order of the names: snapshots go before the log, and the end marker of each goes first. It stops at a refusal. */
async function deleteTree(
  archive: Archive,
  folder: string,
  isKept: (object: string) => boolean,
): Promise<string[]> {
  const names = (await archive.list(folder)).filter((name) => !isKept(name)).reverse();
  const remove = (name: string): Promise<string[]> =>
    archive.delete(name).then(
      () => [],
      (error: unknown) => [`${name} can't be deleted: ${KeychainError.from(error).message}`],
    );
  const objects = names.filter((name) => !name.endsWith('/'));
  for await (const left of archive.prefetch(objects, remove)) if (left.length > 0) return left;
  for (const inner of names.filter((name) => name.endsWith('/'))) {
    const left = await deleteTree(archive, inner, isKept);
    if (left.length > 0) return left;
  }
  return remove(folder);
}
