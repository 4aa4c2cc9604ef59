import { hash } from 'node:crypto';
import { actionsOf, perform, type Scenario } from './actions.js';
import { mustRestore } from './invariants.js';
import { textOf } from './state-text.js';
import { World } from './world.js';

export interface SearchResult {
  readonly name: string;
  readonly states: number;
  readonly transitions: number;
  /** Actions from the start within which everything was searched. */
  readonly depth: number;
  /** Everything within the scenario's budget and depth was searched. */
  readonly isComplete: boolean;
  /** The kinds of action in the budget that were possible in no state. */
  readonly untaken: readonly string[];
  /** The shortest way to a state in which something broke. */
  readonly failure?: { readonly error: unknown; readonly path: readonly string[] };
}

/** One state in this many is checked for liveness. */
const restoredEach = 8;

interface Reached {
  readonly world: World;
  readonly path: Path | undefined;
}

interface Path {
  readonly action: string;
  readonly before: Path | undefined;
}

/**
 * Searches breadth first through everything that the adversary may do: holding and releasing channels, time, crashes,
 * evictions, joins, writes, reads. Between two actions every message that isn't held arrives.
 */
export function search(scenario: Scenario, bounds: { readonly states: number }): SearchResult {
  const { name } = scenario;
  let transitions = 0;
  let depth = 0;
  const start = startOf(scenario);
  const seen = new Set([digest(start)]);
  const untaken = new Set(Object.keys(scenario.budget));
  let frontier: Reached[] = [{ world: start, path: undefined }];
  const end = (rest: Partial<SearchResult>): SearchResult => ({
    name,
    states: seen.size,
    transitions,
    depth,
    isComplete: true,
    untaken: [...untaken],
    ...rest,
  });
  while (frontier.length > 0 && depth < scenario.depth) {
    const next: Reached[] = [];
    for (const { world, path } of frontier) {
      for (const action of actionsOf(world, scenario, path?.action)) {
        const to = world.copy();
        const way = { action, before: path };
        try {
          perform(to, action);
        } catch (error) {
          return end({ failure: { error, path: pathOf(way) } });
        }
        transitions += 1;
        for (const verb of to.spent.keys()) untaken.delete(verb);
        const text = digest(to);
        if (seen.has(text)) continue;
        seen.add(text);
        if (seen.size % restoredEach === 0) {
          try {
            mustRestore(to.copy());
          } catch (error) {
            return end({ failure: { error, path: [...pathOf(way), 'restore'] } });
          }
        }
        if (seen.size >= bounds.states) return end({ isComplete: false });
        next.push({ world: to, path: way });
      }
    }
    frontier = next;
    depth += 1;
  }
  return end({});
}

/** Runs a way through a scenario; throws if something breaks. */
export function follow(scenario: Scenario, path: readonly string[]): World {
  const world = startOf(scenario);
  for (const action of path) perform(world, action);
  return world;
}

function startOf(scenario: Scenario): World {
  const world = World.start(scenario);
  for (const action of scenario.first ?? []) perform(world, action);
  world.spent.clear();
  return world;
}

function digest(world: World): string {
  return hash('sha1', textOf(world), 'base64');
}

function pathOf(way: Path): readonly string[] {
  const actions: string[] = [];
  for (let at: Path | undefined = way; at !== undefined; at = at.before) actions.push(at.action);
  return actions.reverse();
}
