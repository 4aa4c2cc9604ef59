/*
 * Benchmarks: our cluster beside etcd, in turn within one run.
 * npm run bench -- [PART…|--all] [--rounds 3] [--seconds 3] [--node PATH] [--json FILE] …: README.md here.
 */
import { writeFile } from 'node:fs/promises';
import { cpus } from 'node:os';
import { parseArgs } from 'node:util';
import { endCommanded } from './generators/commanded.js';
import { endDrivers } from './generators/driver.js';
import { endTools } from './generators/tool.js';
import { stopAll } from './parts/contenders.js';
import { chosen, runParts } from './parts/parts.js';
import { endCaps } from './systems/cpu-cap.js';
import { etcdVersion } from './systems/etcd.js';
import { type Found, markdown } from './trials/report.js';
import type { Settings } from './trials/settings.js';

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    rounds: { type: 'string', default: '3' },
    'warm-ups': { type: 'string', default: '5' },
    seconds: { type: 'string', default: '2' },
    connections: { type: 'string', default: '6' },
    streams: { type: 'string', default: '16' },
    'value-bytes': { type: 'string', default: '500' },
    keys: { type: 'string', default: '20000' },
    workers: { type: 'string', default: '2' },
    node: { type: 'string', default: process.execPath },
    share: { type: 'string', default: '0.15' },
    'data-mb': { type: 'string', default: '1000' },
    only: { type: 'string' },
    chart: { type: 'string' },
    watchers: { type: 'string', default: '10000' },
    leases: { type: 'string', default: '100000' },
    'growth-keys': { type: 'string', default: '1000000' },
    loads: { type: 'string' },
    all: { type: 'boolean', default: false },
    json: { type: 'string' },
    profiles: { type: 'string' },
  },
});

const stopping = new AbortController();
const settings: Settings = {
  rounds: Number(values.rounds),
  warmUps: Number(values['warm-ups']),
  seconds: Number(values.seconds),
  connections: Number(values.connections),
  streams: Number(values.streams),
  valueBytes: Number(values['value-bytes']),
  keys: Number(values.keys),
  workers: Number(values.workers),
  node: values.node,
  share: Number(values.share),
  dataMb: Number(values['data-mb']),
  only: values.only?.split(','),
  chart: values.chart,
  watchers: Number(values.watchers),
  leases: Number(values.leases),
  growthKeys: Number(values['growth-keys']),
  loads: values.loads?.split(','),
  profiles: values.profiles,
  signal: stopping.signal,
  say: (text) => {
    process.stderr.write(`${text}\n`);
  },
};

const began = performance.now();
const found: Found[] = [];
process.once('SIGINT', () => void interrupted());
process.once('SIGTERM', () => void interrupted());

const running = run();
await running;

async function run(): Promise<void> {
  try {
    const show = (part: Found): void => {
      found.push(part);
      process.stdout.write(`${markdown(part)}\n`);
    };
    const parts = chosen(positionals, values.all);
    const failed = await runParts(parts, settings, show);
    if (failed.length > 0) process.exitCode = 1;
  } catch (error) {
    if (!stopping.signal.aborted) {
      process.stderr.write(`${error instanceof Error ? (error.stack ?? error.message) : error}\n`);
      process.exitCode = 1;
    }
  } finally {
    await ended();
  }
}
if (values.json !== undefined) {
  const about = {
    node: values.node,
    etcd: etcdVersion() ?? null,
    cpus: cpus().map(({ model }) => model),
    seconds: Math.round((performance.now() - began) / 1_000),
  };
  await writeFile(values.json, `${JSON.stringify({ about, settings, parts: found }, null, 2)}\n`);
}

async function ended(): Promise<void> {
  endTools();
  endDrivers();
  endCommanded();
  await stopAll();
  await endCaps();
}

async function interrupted(): Promise<void> {
  stopping.abort();
  await ended();
  // Operations under way fail now, and remove their folders.
  await Promise.race([running, new Promise((resolve) => setTimeout(resolve, 2_000))]);
  process.exit(130);
}
