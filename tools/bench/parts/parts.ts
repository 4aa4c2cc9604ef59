import type { Found } from '../trials/report.js';
import type { Settings } from '../trials/settings.js';
import { besideEtcd } from './beside-etcd.js';
import { stopAll, withEtcd } from './contenders.js';
import { growth } from './growth.js';
import { leases } from './leases.js';
import { profile } from './profile.js';
import { scaling } from './scaling.js';
import { servers } from './servers.js';
import { watches } from './watches.js';

/** Makes one table, or several that are shown as soon as each is ready. */
type Part = (settings: Settings) => Promise<Found> | AsyncGenerator<Found>;

const parts: Readonly<Record<string, Part>> = {
  etcd: besideEtcd,
  growth,
  profile,
  servers,
  scaling,
  watches: async function* (settings) {
    yield* watches(await withEtcd(settings), settings);
  },
  leases: async (settings) => leases(await withEtcd(settings), settings),
};

export const partNames: readonly string[] = Object.keys(parts);

/** The parts of a run: the named ones, all, or `etcd`. */
export function chosen(names: readonly string[], all: boolean): readonly string[] {
  const unknown = names.find((name) => !partNames.includes(name));
  if (unknown !== undefined) {
    throw new Error(`there is no part "${unknown}": there are ${partNames.join(', ')}`);
  }
  if (all) return partNames;
  return names.length === 0 ? ['etcd'] : partNames.filter((name) => names.includes(name));
}

/** Runs parts one after the other. A failed part doesn't stop the others: its error is printed, and its name returned. */
export async function runParts(
  names: readonly string[],
  settings: Settings,
  show: (found: Found) => void,
): Promise<readonly string[]> {
  const failed: string[] = [];
  for (const [name, part] of Object.entries(parts)) {
    if (!names.includes(name) || settings.signal.aborted) continue;
    try {
      const found = part(settings);
      if (found instanceof Promise) show(await found);
      else for await (const each of found) show(each);
    } catch (error) {
      failed.push(name);
      settings.say(`${name} failed: ${error instanceof Error ? error.stack : String(error)}`);
    }
    await stopAll();
  }
  return failed;
}
