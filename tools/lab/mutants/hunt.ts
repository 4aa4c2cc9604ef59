/*
 * Hunts the defect of a build: runs scripts, walks and the search if they touch its room, then seeds of the simulator
 * until one fails. After each of these, prints all findings so far as one JSON object a line.
 * node dist/tools/lab/mutants/hunt.js ROOM SEEDS SECONDS STATES
 */

import { CheckFailure } from '../base/check.js';
import { bugs } from '../raft/bugs.js';
import { scripts } from '../raft/scenarios.js';
import { walk } from '../raft/walk.js';
import { scenarios } from '../search/scenarios.js';
import { search } from '../search/search.js';
import { watchScenarios } from '../sim/etcd-streams.js';
import { keepsPlaces } from '../sim/failover.js';
import { runSeed } from '../sim/run.js';
import { missesTheEmptying } from '../sim/sick-members.js';

/** The findings of one hunt. */
export interface Catch {
  /** Seeds of the simulator until one failed, and the checker that noticed. */
  readonly seeds?: number;
  readonly checker?: string;
  /** Walks of a Raft group. */
  readonly walks?: number;
  readonly walkChecker?: string;
  /** The script that failed. */
  readonly script?: string;
  readonly scriptChecker?: string;
  /** Actions on the shortest way that the search found. */
  readonly actions?: number;
  readonly searchChecker?: string;
}

const walksMax = 2_000;
const room = process.argv[2] ?? '';
const [seedsMax = 200, secondsMax = 60, states = 20_000] = process.argv.slice(3).map(Number);

/** With the rooms' assertions off, a run may also end with a crash of the defect itself. */
const checkerOf = (error: unknown): string => {
  if (error instanceof CheckFailure) return error.checker;
  return error instanceof Error && error.name === 'AssertionError' ? 'assertion' : 'crash';
};

function byScripts(): Catch {
  for (const { name, run } of [...scripts, ...bugs]) {
    try {
      run();
    } catch (error) {
      return { script: name, scriptChecker: checkerOf(error) };
    }
  }
  return {};
}

function byWalks(): Catch {
  for (let seed = 1; seed <= walksMax; seed += 1) {
    try {
      walk(seed);
    } catch (error) {
      return { walks: seed, walkChecker: checkerOf(error) };
    }
  }
  return {};
}

function bySearch(): Catch {
  for (const scenario of scenarios) {
    try {
      const { failure } = search(scenario, { states });
      if (failure === undefined) continue;
      return { actions: failure.path.length, searchChecker: checkerOf(failure.error) };
    } catch (error) {
      return { actions: 0, searchChecker: checkerOf(error) };
    }
  }
  return {};
}

async function bySeeds(): Promise<Catch> {
  // If another way has found the defect, the seeds only add a figure to the table.
  const seconds = Object.keys(found).length > 0 ? secondsMax / 4 : secondsMax;
  const until = performance.now() + seconds * 1_000;
  for (let seed = 1; seed <= seedsMax && performance.now() < until; seed += 1) {
    const { failure } = await runSeed(seed);
    if (failure !== undefined) return { seeds: seed, checker: checkerOf(failure.error) };
  }
  return {};
}

/** Situations in which no node may lose its place. */
async function byPlaces(): Promise<Catch> {
  try {
    for (let seed = 1; seed <= 3; seed += 1) await keepsPlaces(seed);
    return {};
  } catch (error) {
    return { script: 'a cut, a death of all', scriptChecker: checkerOf(error) };
  }
}

/** Clients like etcd's, with many watches on a stream. */
async function byStreams(): Promise<Catch> {
  for (let seed = 1; seed <= 5; seed += 1) {
    for (const scenario of watchScenarios) {
      try {
        await scenario(seed);
      } catch (error) {
        return { script: scenario.name, scriptChecker: checkerOf(error) };
      }
    }
  }
  return {};
}

/** Small clusters in which clients of etcd write, and servers stop and are replaced. */
async function bySituations(): Promise<Catch> {
  const situations = [
    'server stopped in order',
    'server replaced',
    'dirty read',
    'two removed at once',
  ] as const;
  for (let seeds = 1; seeds <= 24; seeds += 1) {
    const { failure } = await runSeed(seeds, { provoke: situations[seeds % situations.length] });
    if (failure !== undefined) return { seeds, checker: checkerOf(failure.error) };
  }
  return {};
}

/** A member that must free its disk before it can return. */
async function bySpace(): Promise<Catch> {
  try {
    await missesTheEmptying(1);
    return {};
  } catch (error) {
    return { script: missesTheEmptying.name, scriptChecker: checkerOf(error) };
  }
}

let found: Catch = {};
// The search runs the cores of the chain and of the coordinator only.
const waysOf: Readonly<Record<string, readonly (() => Catch | Promise<Catch>)[]>> = {
  streams: [byStreams],
  api: [bySituations],
  server: [bySpace, bySituations],
  raft: [byScripts, byWalks],
  chain: [bySearch],
  coordinator: [byPlaces, bySearch],
};
for (const way of [...(waysOf[room] ?? []), bySeeds]) {
  found = { ...found, ...(await way()) };
  // A defect may hang this process until it is killed: so each finding is printed at once.
  process.stdout.write(`${JSON.stringify(found)}\n`);
  // With HUNT_ONCE one way that finds the defect is enough.
  if (process.env['HUNT_ONCE'] !== undefined && Object.keys(found).length > 0) break;
}
process.exit(0);
