import type { CopiesReport } from './copies.js';

/** For the terminal and the console. The page's bundle takes this file, so it imports no code. */
export function copiesText({ count, minimum, mayStop, survives }: CopiesReport): string {
  const copies = count === 1 ? '1 copy' : `${count} copies`;
  if (count < minimum) return `Writes wait: the chain has ${copies}, and needs ${minimum}.`;
  const which = mayStop.length === 1 ? mayStop.join() : `any one of ${mayStop.join(', ')}`;
  const advice = mayStop.length === 0 ? 'Do not stop a server now' : `You may stop ${which}`;
  const more = survives > 1 ? ` The cluster survives any ${survives} failures.` : '';
  return `A write has ${copies}, and needs ${minimum}. ${advice}.${more}`;
}
