import { type Stats, statSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import { type Cancel, type Clock, every } from '../../base/clock.js';
import { isBeingEmptied } from '../engine/open-database.js';

/** Milliseconds between two looks. */
const lookMs = 5_000;

/**
 * Looks now and then whether the files of an open store are still in their folder, and calls `gone` once if they are not: a
 * process can go on with deleted files until it ends, and then all of its data is lost. The store must be there when this is
 * called.
 */
export function watchFolder(dir: string, clock: Clock, gone: () => void): Cancel {
  const store = join(dir, 'store');
  const before = nameOf(statSync(store));
  let isLooking = false;
  const cancel = every(clock, lookMs, () => {
    if (isLooking) return;
    isLooking = true;
    void Promise.all([inodeOf(store), inodeOf(join(store, 'CURRENT'))])
      .then(([now, current]) => {
        if (now === before && (current !== '' || isBeingEmptied(dir))) return;
        cancel();
        gone();
      })
      // Not known, e.g. for want of a file handle: the next look may tell.
      .catch(() => undefined)
      .finally(() => {
        isLooking = false;
      });
  });
  return cancel;
}

/** The identity of the file with this name; '' if there is none. */
async function inodeOf(file: string): Promise<string> {
  try {
    return nameOf(await stat(file));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return '';
    throw error;
  }
}

function nameOf({ dev, ino }: Stats): string {
  return `${dev}/${ino}`;
}
