/* The table of faults. */

import { killInTurn, places } from '../processes/kill-in-turn.js';
import type { CheckName } from './checks.js';
import { badLinks, positions } from './faults/bad-links.js';
import { cutEndsOff, freezePairs } from './faults/connections.js';
import { damage } from './faults/damage.js';
import { endings, events, layoutEndings, type Scene, sceneOf } from './faults/days.js';
import { fillDisks } from './faults/full-disks.js';
import { nameFaults } from './faults/names.js';
import {
  kill,
  killLeader,
  killToLast,
  restartOften,
  rollingRestart,
  stall,
  wait,
} from './faults/processes.js';
import { atRandom } from './faults/random.js';
import type { Pace } from './loads/requests.js';
import type { ClusterPlan } from './run/plan.js';
import type { Run } from './run/run.js';

export interface Fault {
  inject(run: Run, place: string): Promise<void>;
  /** With `count` it needs servers. */
  readonly needs?: ClusterPlan;
  readonly checks?: readonly CheckName[];
  /** The loads that `chaos` permits, the default first. Undefined: any, and none by default. */
  readonly loads?: readonly string[];
  readonly pace?: Pace;
  /** Of the demo that `chaos` starts. By default three coordinators, three nodes and two proxies. */
  readonly nodes?: number;
  readonly proxies?: number;
  readonly needsRoles?: boolean;
  /** The servers that it may hit, the default first. */
  readonly places?: readonly string[];
  /** How often it is injected without --rounds. Undefined: always once. */
  readonly rounds?: number;
}

/** The loads whose requests may fail. */
const tolerant = ['mixed', 'ranges', 'locks', 'clients'] as const;
const usual = ['steady', ...tolerant] as const;
const brisk = { reads: 500, writes: 100 };

export const faults: Readonly<Record<string, Fault>> = {
  random: { inject: atRandom, loads: tolerant, nodes: 5 },
  kill: { inject: kill, loads: usual, pace: brisk, nodes: 5, places, rounds: 3 },
  'in-turn': { inject: (run) => killInTurn(run.lab, run), loads: usual, rounds: 1 },
  'to-last': { inject: killToLast, loads: usual, pace: brisk, nodes: 5, needsRoles: true },
  leader: { inject: killLeader, loads: usual, rounds: 5 },
  stall: { inject: stall, loads: usual, pace: brisk, nodes: 5, rounds: 3, checks: ['no-eviction'] },
  restart: { inject: rollingRestart, loads: ['http', ...usual], nodes: 5, rounds: 1 },
  freeze: {
    inject: freezePairs,
    loads: ['steady'],
    pace: { reads: 100, writes: 50, timeoutMs: 4_000 },
    proxies: 1,
  },
  cut: {
    inject: cutEndsOff,
    loads: ['steady'],
    pace: { reads: 100, writes: 50, timeoutMs: 30_000 },
    proxies: 1,
    needsRoles: true,
    needs: { hasNetwork: true },
  },
  none: { inject: wait, checks: ['no-eviction'] },
  'restart-often': { inject: restartOften, needs: { count: 3 } },
  damage: { inject: damage, needs: { count: 3 } },
  'full-disks': {
    inject: fillDisks,
    needs: { count: 3, diskMiB: 150, flags: ['--compare-interval=5s'] },
  },
  ...ofDays({
    ...events,
    ...endings,
    ...layoutEndings,
  }),
  ...ofDays(nameFaults, { needs: { count: 3, hasNetwork: true, hasNames: true } }),
  ...ofDays(badLinks, { places: positions }),
};

function ofDays(
  rows: Readonly<Record<string, (scene: Scene, place: string) => Promise<void>>>,
  more: Partial<Fault> = {},
): Record<string, Fault> {
  const needs = { count: 3, hasNetwork: true };
  return Object.fromEntries(
    Object.entries(rows).map(([name, event]): [string, Fault] => [
      name,
      { inject: async (run, place) => event(await sceneOf(run), place), needs, ...more },
    ]),
  );
}

/** @param text NAME or NAME@PLACE */
export function faultNamed(text: string): Fault & { readonly place: string } {
  const [name = '', given] = text.split('@');
  const fault = faults[name];
  if (fault === undefined) throw new Error(`the faults are ${Object.keys(faults).join(', ')}`);
  const known = [...new Set(fault.places && [...fault.places, ...places])];
  if (given !== undefined && !known.includes(given))
    throw new Error(`the places of ${name} are: ${known.join(', ') || 'none'}`);
  return { ...fault, place: given ?? known[0] ?? '' };
}
