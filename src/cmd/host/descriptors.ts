import { readdir, readFile } from 'node:fs/promises';
import { type Cancel, type Clock, every } from '../../base/clock.js';
import { RareNotice } from '../../base/rare-notice.js';

/** Milliseconds between two looks. */
const lookMs = 10_000;
/** If more than this part of the descriptors is open, a warning is logged. */
const highPart = 0.8;

/** The warning about open file descriptors; '' if enough are free. `open` undefined: none is left to count them with. */
export function descriptorsNotice(open: number | undefined, most: number): string {
  if (open !== undefined && open < highPart * most) return '';
  const count = open === undefined ? 'all' : String(open);
  return `${count} of ${most} file descriptors are open, and without one this process takes no connection and opens no file: raise the limit (ulimit -n, LimitNOFILE), or look for clients that leave connections open`;
}

/** Warns at most once a minute while few descriptors are left. A system without /proc is not watched. */
export function watchDescriptors(clock: Clock, warn: (text: string) => void): Cancel {
  const notice = new RareNotice(warn);
  let most: number | undefined;
  let isLooking = false;
  const look = async (): Promise<void> => {
    most ??= mostOf(await readFile('/proc/self/limits', 'utf8'));
    const text = descriptorsNotice(await openNow(), most);
    if (text !== '') notice.say(text, clock.monotonic());
  };
  return every(clock, lookMs, () => {
    if (isLooking) return;
    isLooking = true;
    look()
      .catch(() => undefined)
      .finally(() => {
        isLooking = false;
      });
  });
}

/** The soft limit, as /proc/PID/limits names it. */
function mostOf(limits: string): number {
  const found = /^Max open files +(\d+)/m.exec(limits)?.[1];
  return found === undefined ? Number.POSITIVE_INFINITY : Number(found);
}

async function openNow(): Promise<number | undefined> {
  try {
    return (await readdir('/proc/self/fd')).length;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EMFILE') return undefined;
    throw error;
  }
}
