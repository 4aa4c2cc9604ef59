import { KeychainError } from '../../base/errors.js';
import { StandbyMode } from '../../gen/keychaindb/v1/auth.js';
import { compareAccounts, compareKeys, revisionsIn } from './compare.js';
import { Fences } from './fences.js';
import { directionIn, type MoveOptions, stateOfMove } from './stores.js';
import { reaches } from './switch.js';

/** `keychaindb move status -o json`. Revisions are text, as in `status`. */
export interface MoveStatus {
  /** The store that takes writes. `neither`: a switch runs, or was interrupted. */
  readonly active: 'etcd' | 'keychaindb' | 'neither';
  /** etcd has refused a write. */
  readonly etcdFenced: boolean;
  readonly etcdRevision: string;
  readonly keychaindbRevision: string;
  /** The time that the copy took to get the newest revision; null: longer than `lagWaitMs`. */
  readonly lagMs: number | null;
  /** Null: the keys differ, or could not be compared. */
  readonly equalKeys: number | null;
  /** What stands in the way of a switch. */
  readonly problems: readonly string[];
}

const lagWaitMs = 3_000;

export async function moveStatus(options: MoveOptions): Promise<MoveStatus> {
  const { ours, etcd, clock } = options;
  const { mode, revision } = await stateOfMove(options);
  const etcdRevision = await etcd.newestRevision();
  const isListed = (await (await Fences.of(options)).terms()).length > 0;
  const etcdFenced = await etcd.refusesWrites();
  const isEtcdActive = mode === StandbyMode.FOLLOWING && !etcdFenced;
  const active = mode === StandbyMode.ACTIVE ? 'keychaindb' : isEtcdActive ? 'etcd' : 'neither';
  const problems =
    active === 'neither' ? ['a switch has not finished: run `move switch` again'] : [];
  if (active === 'keychaindb' && !etcdFenced && (isListed || !(await etcd.isLocked())))
    problems.push(
      `both stores take writes${isListed ? ': etcd lists its fence, but no longer obeys it' : ', and nothing is copied to etcd'}. \`move follow\` raises the fence again; with --etcd-is-closed it copies to etcd`,
    );
  const note = (thrown: unknown): null => {
    const { reason, message } = KeychainError.from(thrown);
    if (!['COPIES_DIFFER', 'COMPACTED', 'CONDITION_FAILED'].includes(reason)) throw thrown;
    problems.push(message);
    return null;
  };

  const direction = directionIn(mode, options);
  const newest = await direction.source.newestRevision();
  const askedAt = clock.monotonic();
  const follows = await reaches(options, direction, { revision: newest, withinMs: lagWaitMs });
  const lagMs = follows ? Math.round(clock.monotonic() - askedAt) : null;
  if (!follows) {
    const command = direction.copy === ours ? 'move follow' : 'move follow --etcd-is-closed';
    problems.push(
      `${direction.copy.name} is more than ${lagWaitMs / 1_000} s behind: does \`${command}\` run?`,
    );
  }
  const equalKeys = await revisionsIn(direction)
    .then(({ copied }) => compareKeys(options, copied))
    .catch(note);
  await compareAccounts(options).catch(note);
  return {
    active,
    etcdFenced,
    etcdRevision: `${etcdRevision}`,
    keychaindbRevision: `${revision}`,
    lagMs,
    equalKeys,
    problems,
  };
}
