import { type Cancel, every } from '../../base/clock.js';
import { isDamage, KeychainError } from '../../base/errors.js';
import type { DataFolder } from '../../log/directory/data-folder.js';
import { everything } from '../../log/engine/engine.js';
import type { EventLog } from '../../log/event-log.js';
import { damageOf, openLog } from '../../log/open-log.js';
import type { Records } from '../../log/records.js';
import { readDurable } from '../../raft/durable-record.js';
import { isAlone } from '../../raft/group.js';
import type { RaftHandle } from '../../raft/runtime.js';
import type { DurableState } from '../../raft/state.js';
import type { Host } from '../host.js';
import type { StoreKeeper } from './keeper.js';
import { healthyMsMin } from './policy.js';

/** Milliseconds between two checks of a running coordinator's tables, which are small. */
const checkMs = 60_000;

/** The open and checked store of a coordinator. */
export interface VoteStore {
  readonly folder: DataFolder;
  readonly log: EventLog;
  readonly records: Records;
  readonly durable: DurableState;
}

/** Closes the store if it rejects. */
export async function readVoteStore(folder: DataFolder, { fatal }: Host): Promise<VoteStore> {
  const { engine, dir, notes } = folder;
  try {
    if (notes.isRolledBack)
      throw new KeychainError('CORRUPT', 'it is an older copy, which may lack votes');
    await engine.verify?.(everything);
    const { damage, ...store } = await openLog({ engine, fatal });
    if (damage !== undefined) throw new KeychainError('CORRUPT', damage.message);
    return { folder, ...store, durable: await readDurable(store) };
  } catch (error) {
    await engine.close();
    const { message } = damageOf(error);
    const { outgrownBy } = notes;
    const why = engine.damage ?? `the store in ${dir} is damaged: ${message}`;
    throw new KeychainError('CORRUPT', why, outgrownBy === undefined ? {} : { outgrownBy });
  }
}

/**
 * Checks the tables of a running coordinator, which reads them only at its start. With damage it exits, and its next start replaces
 * the store. A sole coordinator goes on from memory. Also deletes the damaged copy when the coordinator has caught up again.
 */
export function watchCoordinatorStore(
  { engine, dir }: DataFolder,
  raft: RaftHandle,
  keeper: StoreKeeper,
  host: Host,
): Cancel {
  const isHealthy = (): boolean => raft.status.leader !== undefined && raft.status.isCaughtUp;
  const stopDropping = every(host.clock, healthyMsMin, () => {
    if (!isHealthy()) return;
    keeper
      .deleteVoteCopies(dir)
      .catch(({ message: why }: Error) => host.life$.next({ type: 'UpkeepFailed', dir, why }));
  });
  const stopChecking = every(host.clock, checkMs, () => {
    engine.verify?.(everything).catch((error: Error) => {
      if (!isDamage(error)) return;
      if (!isAlone(raft.status.group, raft.id) && isHealthy()) {
        host.fatal(
          new KeychainError(
            'CORRUPT',
            `${error.message}: start ${raft.id} again, and the other coordinators refill it`,
          ),
        );
        return;
      }
      const way =
        'while it runs, add a coordinator, or save its state with `keychaindb cluster snapshot`';
      host.telemetry.log.error(
        { reason: 'CORRUPT' },
        `${error.message}. ${raft.id} can't start with it again: ${way}`,
      );
    });
  });
  return () => {
    stopDropping();
    stopChecking();
  };
}
