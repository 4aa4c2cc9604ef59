/* npm run bench -- [PART…] [FLAGS]: README.md here explains both. */
import { parseArgs } from 'node:util';
import { comparison, comparisonRows } from './comparison.js';
import { costRows, costs } from './costs.js';
import { large, largeRows } from './large.js';
import { network, networkRows } from './network.js';
import { perf, perfRows } from './perf.js';
import { profile, profileRows } from './profile.js';
import { cleanUp } from './programs.js';
import { attempt, say } from './report.js';
import { scaling, scalingRows } from './scaling.js';
import { chosen, fits, type Settings } from './settings.js';
import { speed, speedRows } from './speed.js';

interface Part {
  readonly rows: readonly string[];
  readonly run: (settings: Settings) => Promise<void>;
}

const parts: Readonly<Record<string, Part>> = {
  compare: { rows: comparisonRows, run: comparison },
  speed: { rows: speedRows, run: speed },
  network: { rows: networkRows, run: network },
  costs: { rows: costRows, run: costs },
  large: { rows: largeRows, run: large },
  scaling: { rows: scalingRows, run: scaling },
  perf: { rows: perfRows, run: perf },
  profile: { rows: profileRows, run: profile },
};

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    rows: { type: 'string' },
    keys: { type: 'string' },
    bytes: { type: 'string' },
    'in-flight': { type: 'string' },
    'memory-mib': { type: 'string', default: '2048' },
    rounds: { type: 'string' },
    seconds: { type: 'string' },
    'warm-up': { type: 'string', default: '12' },
    batch: { type: 'string', default: '20' },
    pods: { type: 'string', default: '150' },
    workers: { type: 'string', default: '2' },
    beside: { type: 'string' },
    together: { type: 'boolean', default: false },
    length: { type: 'string' },
    zones: { type: 'string' },
    share: { type: 'string', default: '0.15' },
    stretch: { type: 'string' },
    'data-mb': { type: 'string', default: '2000' },
    profiles: { type: 'string' },
  },
});

const names = positionals.length > 0 ? positionals : ['compare'];
/** More and shorter rounds give the comparison steadier medians in the same time. */
const defaults = names.includes('compare')
  ? { rounds: '5', seconds: '1' }
  : { rounds: '3', seconds: '1.5' };

const settings: Settings = {
  rows: values.rows?.split(','),
  keys: values.keys
    ?.split(',')
    .map((text) => numberOf('keys', text, 1))
    .sort((a, b) => a - b),
  bytes: values.bytes === undefined ? undefined : numberOf('bytes', values.bytes, 1),
  inFlight:
    values['in-flight'] === undefined ? undefined : numberOf('in-flight', values['in-flight'], 1),
  memoryMib: numberOf('memory-mib', values['memory-mib'], 128),
  rounds: numberOf('rounds', values.rounds ?? defaults.rounds, 1),
  seconds: numberOf('seconds', values.seconds ?? defaults.seconds, 0.1),
  warmUp: numberOf('warm-up', values['warm-up'], 0),
  batch: numberOf('batch', values.batch, 1),
  pods: numberOf('pods', values.pods, 1),
  workers: numberOf('workers', values.workers, 1),
  beside: values.beside,
  together: values.together,
  length: values.length === undefined ? undefined : numberOf('length', values.length, 1),
  zones: values.zones?.split(','),
  share: numberOf('share', values.share, 0.04),
  stretch: numberOf('stretch', values.stretch ?? `${Math.max(1, 1 / Number(values.share))}`, 1),
  dataMb: numberOf('data-mb', values['data-mb'], 1),
  profiles: values.profiles,
};

function refuse(text: string): never {
  say(text);
  process.exit(2);
}

function numberOf(flag: string, text: string | undefined, least: number): number {
  const number = Number(text);
  return number >= least
    ? number
    : refuse(`--${flag} needs a number from ${least} on, not "${text}"`);
}

const wanted = names.map((name) => ({
  name,
  ...(parts[name] ??
    refuse(`there is no part "${name}": there are ${Object.keys(parts).join(', ')}`)),
}));
const known = wanted.flatMap(({ rows }) => rows);
const unknown = settings.rows?.find((word) => !known.some((row) => fits(row, word)));
if (unknown !== undefined) refuse(`there is no row "${unknown}": there are ${known.join(', ')}`);
if (settings.together && (settings.beside === undefined || positionals.join() !== 'speed'))
  refuse('--together compares two builds: use it with `speed --beside CHECKOUT` alone');

for (const signal of ['SIGINT', 'SIGTERM']) {
  process.once(signal, () => void cleanUp().finally(() => process.exit(130)));
}
for (const { name, rows, run } of wanted) {
  if (chosen(rows, settings.rows).length === 0) continue;
  const began = performance.now();
  await attempt(name, () => run(settings));
  await cleanUp();
  say(`${name} took ${Math.round((performance.now() - began) / 1_000)} s`);
}
