/* The flags that every selection takes. A selection adds its own, and may set other defaults. */
import { Command, InvalidArgumentError } from 'commander';
import type { Product } from '../processes/command-lines.js';
import { greedyKinds } from './loads/greedy-clients.js';
import type { Settings } from './run/plan.js';

export interface Flags extends Settings {
  readonly seed: number;
  readonly fault?: readonly string[];
  readonly load?: readonly string[];
  readonly products: readonly Product[];
  readonly checkout?: string;
  readonly servers?: number;
}

export const list = (text: string): readonly string[] => text.split(',');

function listOf(known: readonly string[]): typeof list {
  return (text) => {
    if (list(text).every((name) => known.includes(name))) return list(text);
    throw new InvalidArgumentError(`It takes ${known.join(', ')}.`);
  };
}

function whole(text: string): number {
  if (/^\d+$/.test(text)) return Number(text);
  throw new InvalidArgumentError('It must be a whole number.');
}

export function positive(text: string): number {
  if (Number(text) > 0) return Number(text);
  throw new InvalidArgumentError('It must be a number above 0.');
}

export function count(text: string): number {
  return positive(String(whole(text)));
}

export const products: readonly Product[] = ['keychaindb', 'etcd'];

/** A wrong flag ends the process with 2, since 1 means that a run has failed. */
export function commandOf(name: string, description: string, defaults: Partial<Flags>): Command {
  const command = new Command(name)
    .description(`${description} tools/lab/README.md has the tables.`)
    .exitOverride(({ exitCode }) => process.exit(exitCode === 0 ? 0 : 2))
    .option('--seed <n>', 'of the first run; fixes choices, but not timing', whole)
    .option('--fault <names>', 'NAME or NAME@PLACE, from the table of faults', list)
    .option('--load <names>', 'from the table of loads', list)
    .option('--products <names>', 'keychaindb, etcd ($ETCD, or on the PATH)', listOf(products))
    .option('--checkout <dir>', 'another built checkout, whose servers run in place of ours')
    .option('--servers <n>', 'of each cluster', count)
    .option('--jobs <n>', 'clusters that run at once', count)
    .option('--heal-seconds <n>', 'that a cluster gets to recover by itself', positive)
    .option('--no-limits', 'prints delays and growth beyond a limit, but does not fail for them')
    .option('--verbose', 'prints what happens in runs that pass, too')
    .option('--seconds <n>', 'of a fault that has no end of its own', positive)
    .option('--rounds <n>', 'repetitions of a kill, a stall, a change or a filling', count)
    .option('--only <names>', 'the clients of `clients`, or the processes of `freeze`', list)
    .option('--reads <n>', 'a second, of `steady` and `http`', positive)
    .option('--writes <n>', 'a second, of `steady` and `http`', positive)
    .option('--between <n>', 'pages, lock holders or puts between two faults', positive)
    .option('--sizes <keys>', 'of `ranges`', (text) => list(text).map(positive))
    .option('--ttl <seconds>', 'of the leases of `locks`', positive)
    .option('--kinds <names>', 'of the clients of `greedy`', listOf(Object.keys(greedyKinds)))
    .option('--writers <n>', 'of `full-disks`', count);
  const all = { seed: 1 + (Date.now() % 1e9), products: ['keychaindb'], ...defaults };
  for (const [key, value] of Object.entries(all))
    command.setOptionValueWithSource(key, value, 'default');
  return command;
}
