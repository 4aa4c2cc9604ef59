import type { Name } from '../../../model/view.js';
import type { WipeCause } from '../inputs.js';
import type { Turn } from '../turn.js';

/** Ends this incarnation and empties its store, which is no part of the chain. */
export function startOver(turn: Turn, why: string, cause?: WipeCause): void {
  turn.effect({ type: 'stop', wipe: true, why, cause });
  turn.emit({ type: 'Removed' });
}

export function closeUp(turn: Turn, why: string): void {
  const { up } = turn.state;
  if (up === undefined) return;
  turn.effect({ type: 'hangUpPredecessor', dial: up.dial, why });
  turn.emit({ type: 'UpClosed' });
}

export function closeDown(turn: Turn, why: string): void {
  const { down } = turn.state;
  if (down === undefined) return;
  turn.effect({ type: 'hangUpFollower', link: down.link, why });
  turn.emit({ type: 'DownClosed' });
}

export function dropSpares(turn: Turn, isMeant: (spare: Name) => boolean, why: string): void {
  for (const [link, { from }] of turn.state.spares) {
    if (!isMeant(from)) continue;
    turn.emit({ type: 'SpareClosed', link });
    turn.effect({ type: 'hangUpFollower', link, why });
  }
}
