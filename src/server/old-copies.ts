import { type Cancel, every } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { roomOf } from '../chain/protocol/space.js';
import type { NodeState } from '../chain/protocol/state.js';
import { countsIn, servingOf } from '../chain/protocol/views.js';
import type { NodeStatus } from '../gen/keychaindb/v1/coordinator.js';
import type { ClusterVerbs } from '../retry/cluster-verbs.js';
import type { Host } from './host.js';

/*
 * Frees the space of data that a role no longer needs:
 *
 * - A damaged store that was set aside is deleted when its replacement is whole.
 * - A node that stays out of the chain for lack of room (R31) gets no deletions, so it can't shrink by itself. It deletes its damaged
 *   copies, and then its outdated store if the chain's data would then fit. Both need a serving member that has checked its own store.
 * - A node whose damaged copies have left no room for its start deletes them before it writes.
 */

const pollMs = 3_000;
/** Polls in a row in which the role must be whole. A replacement that is damaged too shows that at once, mostly. */
const wholePolls = 5;

/** Deletes the damaged copies in a data directory once its role has been whole for some time. */
export function dropCopiesWhenWhole(dir: string, isWhole: () => boolean, host: Host): Cancel {
  let polls = 0;
  return every(host.clock, pollMs, () => {
    polls = isWhole() ? polls + 1 : 0;
    if (polls < wholePolls) return;
    // A store may be set aside and replaced between two polls.
    polls = 0;
    void dropCopies(dir, 'its replacement is whole', host);
  });
}

/** False: there was none, or it could not be deleted. */
async function dropCopies(
  dir: string,
  why: string,
  { directories, telemetry }: Host,
): Promise<boolean> {
  try {
    const copies = await directories.dropDamagedCopies(dir);
    for (const copy of copies)
      telemetry.log.warn(`the damaged store in ${copy} is deleted: ${why}`);
    return copies.length > 0;
  } catch (error) {
    telemetry.log.warn(
      `a damaged store in ${dir} can't be deleted: ${KeychainError.from(error).message}`,
    );
    return false;
  }
}

export interface CrampedNode {
  readonly dir: string;
  /** Of the present incarnation. */
  state(): NodeState | undefined;
  /** It serves, or is a current replica. */
  isReady(): boolean;
  /** After `chain recover` a damaged copy may hold writes that no member has. */
  isRecovered(): boolean;
  verbs(): ClusterVerbs;
  /** Ends the incarnation, and empties the store without setting it aside. */
  discard(why: string): void;
}

/** Makes room on the disk of a node that the chain does not admit for lack of it. */
export function makeRoomWhenOut(node: CrampedNode, host: Host): Cancel {
  let isBusy = false;
  /** If the first resync has filled the disk again, a second one would, too. */
  let mayDiscard = true;
  const discard = (why: string): void => {
    if (mayDiscard) node.discard(why);
    mayDiscard = false;
  };
  return every(host.clock, pollMs, () => {
    mayDiscard ||= node.isReady();
    if (isBusy || !isOutForRoom(node.state())) return;
    isBusy = true;
    makeRoom({ ...node, discard }, host)
      // No coordinator has answered: the next poll asks again.
      .catch(() => undefined)
      .finally(() => {
        isBusy = false;
      });
  });
}

/** Free bytes below which a start may fail at its first write. */
export const startBytesMin = 1 << 20;

/** Call this on a full disk, before a node writes to its store. Never rejects: if nothing may be deleted, the start goes on as it would have. */
export async function makeRoomToStart(
  node: { readonly id: string } & Pick<CrampedNode, 'dir' | 'verbs'>,
  host: Host,
): Promise<void> {
  try {
    if ((await host.directories.copiesIn(node.dir)).length === 0) return;
    const { view, nodes } = await node.verbs().chainStatus(pollMs);
    // This process can't tell whether a copy is older than a recovery.
    if (view === undefined || (view.recoveredEpoch ?? 0) > 0) return;
    const serving = servingOf(view).map(({ id }) => id);
    const peer = nodes.find((each) => serving.includes(each.id) && hasCheckedItself(each));
    if (peer === undefined || serving.includes(node.id)) return;
    await dropCopies(node.dir, `the disk is full, and ${peer.id} has checked its own store`, host);
  } catch {
    // No coordinator has answered: the next start asks again.
  }
}

/** Every start checks a store. A later doubt is open until a self-check or an operator has settled it (R18). */
function hasCheckedItself({ damage, store }: NodeStatus): boolean {
  if (damage !== '' || store === undefined) return false;
  return store.checkedAt > 0 && store.suspicion === '' && store.disputes.length === 0;
}

function isOutForRoom(state: NodeState | undefined): state is NodeState {
  if (state?.seen === undefined || state.replica.isCurrent) return false;
  const { seen, self, space } = state;
  // Also under a former incarnation: that store may have to go on alone (R10).
  if (seen.members.some((member) => member.id === self.id && countsIn(seen, member))) return false;
  const freeBytes = space.reading.disk?.freeBytes ?? 0;
  return (space.diskRoomBytes ?? Infinity) <= freeBytes / 8;
}

async function makeRoom(node: CrampedNode, host: Host): Promise<void> {
  const { view, nodes } = await node.verbs().chainStatus(pollMs);
  const state = node.state();
  if (view === undefined || !isOutForRoom(state)) return;
  const serving = servingOf(view).map(({ id }) => id);
  const peer = nodes.find((each) => serving.includes(each.id) && hasCheckedItself(each));
  // While too few members serve, the coordinators admit it again and again.
  const outside = [...view.others, ...view.members.filter((member) => !countsIn(view, member))];
  const isWanted = outside.some(({ id, drained }) => id === state.self.id && !drained);
  if (peer === undefined || !isWanted) return;
  const reason = `the disk has no room, and ${peer.id} has checked its own store`;
  if (!node.isRecovered() && (await dropCopies(node.dir, reason, host))) return;
  // A SYNCING store that has served is fed, and so gets the deletions.
  if (state.servedEpoch > 0 && view.members.some(({ id }) => id === state.self.id)) return;
  const { disk, dataBytes: own } = state.space.reading;
  const dataBytes = peer.vitals?.dataBytes;
  if (disk === undefined || dataBytes === undefined) return;
  const freeBytes =
    disk.freeBytes + Math.max(own, host.directories.storeBytes(node.dir)) - dataBytes;
  const room = roomOf({ disk: { ...disk, freeBytes }, dataBytes }) ?? 0;
  if (room <= freeBytes / 4 || state !== node.state() || !isOutForRoom(state)) return;
  // One side of a tie is never deleted. That does not hold for the damaged copy: outside the chain no dispute ends.
  if (state.findings.disputes.length > 0) return;
  node.discard(`this store holds ${own} bytes of outdated data, the chain ${dataBytes}; ${reason}`);
}
