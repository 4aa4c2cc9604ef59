import { join } from 'node:path';
import { toHex } from '../../base/bytes.js';
import type { Clock } from '../../base/clock.js';
import { recordLevelKnown } from '../../base/record-level.js';
import { foundLoneGroup, registryOf } from '../../coordinator/lone-group.js';
import { checkMember } from '../../coordinator/registry/member-name.js';
import { emptyRegistry } from '../../coordinator/registry/registry-state.js';
import type { SnapshotEnd } from '../../gen/keychaindb/v1/backup.js';
import { type Member, MemberState, type View } from '../../gen/keychaindb/v1/coordinator.js';
import { type Continuation, continued } from './continuation.js';
import { restoreInto } from './restore-mark.js';
import { type RestoredNodeOptions, type RestoredPart, restoreNode } from './restored-node.js';
import { readSnapshot } from './snapshot-file.js';

export interface RestoreOptions
  extends Pick<RestoredNodeOptions, 'id' | 'random' | 'fatal' | 'progress' | 'metaRecords'> {
  /** Its name, or the parts of a state from an archive. */
  readonly file: string | AsyncIterable<RestoredPart>;
  /** The highest revision that clients may know, if neither file nor log has it. */
  readonly lastRevision?: number;
  /** The folder of the first server of the new cluster. It is empty, or is made. */
  readonly dataDir: string;
  /** host:port at which the other servers will reach this one. */
  readonly address: string;
  /** Absent: the data is that of the file. */
  readonly continuation?: Continuation | undefined;
  /** Added to the newest revision of file and log. Absent: as many as are surely enough. */
  readonly bumpRevision?: number | undefined;
  /** The new cluster is a standby, with the same revision (M1). So is one from the backup of a standby. */
  readonly standby?: boolean | undefined;
  readonly clock: Clock;
}

export interface Restored extends SnapshotEnd {
  /** With which the new cluster begins. */
  readonly newRevision: number;
  readonly isStandby?: boolean;
  readonly clusterId: Uint8Array;
}

/** Revisions that are left out in any case, as after a loss (R27). */
const gap = 2 ** 30;
/** More revisions than any cluster makes in a second. */
const inSecondMax = 1_000_000;

/**
 * Makes the folder of the first server of a new cluster. It has all data of the snapshot, and a coordinator that knows this
 * server as the only member of the chain. So no server with an empty folder can take its place.
 */
export async function restoreSnapshot(options: RestoreOptions): Promise<Restored> {
  const { file, dataDir, id, address, continuation, bumpRevision, clock, random } = options;
  checkMember(id, address);
  return restoreInto(dataDir, ['node', 'coordinator'], async (place) => {
    const clusterId = random.bytes(16);
    const revisionAfter = (end: SnapshotEnd): number => {
      const used = Math.max(options.lastRevision ?? continuation?.lastRevision ?? 0, end.revision);
      if (bumpRevision !== undefined) return used + bumpRevision;
      return revisionAfterRestore(used, clock.wall() - end.at);
    };
    let source = '';
    const saved = (async function* () {
      for await (const part of typeof file === 'string' ? readSnapshot(file) : file) {
        if (part.$case === 'begin') source = toHex(part.value.clusterId);
        yield part;
      }
    })();
    const parts = continuation === undefined ? saved : continued(saved, continuation);
    const node = { ...options, dir: join(place, 'node'), clusterId, revisionAfter };
    const { end, revision, storeId, isStandby } = await restoreNode(parts, node);
    const origin = {
      clusterId,
      restoredFrom: `${source} ${end.revision} ${end.keys}${isStandby ? ' standby' : ''}`,
    };
    const view = restoredView({ id, address, storeId, since: clock.wall() }, origin);
    const group = { id, address, time: clock.wall(), registry: registryOf(view), removed: [] };
    await foundLoneGroup({ ...group, dir: join(place, 'coordinator') });
    return { ...end, newRevision: revision, isStandby, clusterId };
  });
}

/** The first view of a restored cluster. `restoredFrom` is equal for all restores of the same data (R39). */
export function restoredView(
  member: Pick<Member, 'id' | 'address' | 'storeId' | 'since'>,
  origin: Pick<View, 'clusterId' | 'restoredFrom'>,
): View {
  const serving = {
    incarnation: 1,
    state: MemberState.SERVING,
    drained: false,
    spare: false,
    note: '',
  };
  const members = [{ ...member, ...serving }];
  return { ...emptyRegistry.view, ...origin, epoch: 2, records: recordLevelKnown, members };
}

/**
 * The revision with which the restored data begins: higher than each one that the old cluster can have handed out since the
 * backup. So a client that knows a revision of the old cluster gets an error when it goes on from there, and never other data.
 * @param age milliseconds since the backup
 */
export function revisionAfterRestore(saved: number, age: number): number {
  return saved + gap + Math.ceil(Math.max(0, age) / 1_000) * inSecondMax;
}
