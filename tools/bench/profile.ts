import { existsSync, readFileSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { until } from '../lab/base/until.js';
import { startCluster } from './cluster.js';
import { byFunction, byOwner, type CpuProfile, type Share, unbundled } from './cpu-profile.js';
import { fill, goClient, warmUp } from './go-client.js';
import { tempDir } from './programs.js';
import { printRow, printTable, shown } from './report.js';
import { chosen, type Settings } from './settings.js';
import { defaultKeys, loadOf, speedRows } from './speed.js';

const selfProfile = new URL('self-profile.js', import.meta.url);
const sharesShown = 15;

export const profileRows = [...speedRows.filter((row) => !row.startsWith('cold-')), 'keepalive:16'];

/** Shows the code that uses the main threads of three warm servers under etcd's Go client, by V8's profiles. */
export async function profile(settings: Settings): Promise<void> {
  const { bytes, seconds, rows = ['put:128', 'update:1', 'watched:64'] } = settings;
  const keys = settings.keys?.[0] ?? defaultKeys[0];
  const dir = settings.profiles === undefined ? await tempDir() : resolve(settings.profiles);
  await mkdir(dir, { recursive: true });
  const env = { NODE_OPTIONS: `--import=${selfProfile}`, PROFILES_DIR: dir };
  const cluster = await startCluster({ env });
  const toggle = (): void => {
    for (const id of cluster.ids) cluster.signal(id, 'SIGUSR2');
  };
  await fill(cluster, { keys, bytes }, settings);
  for (const [number, row] of chosen(profileRows, rows).entries()) {
    const load = loadOf(row, settings);
    await warmUp(cluster, { load, keys, bytes, seconds: settings.warmUp });
    toggle();
    const { perSecond, cpuMicros } = await goClient(cluster, { load, keys, bytes, seconds });
    toggle();
    const files = cluster.processes.map((each) => join(dir, `${number}-${each.pid}.cpuprofile`));
    await until('the profiles are written', async () => files.every((file) => existsSync(file)));
    const profiles = files.map(profileIn);
    const owners = byOwner(profiles);
    const title = `${load}: ${shown(perSecond)} a second, ${shown(cpuMicros)} µs of CPU each`;
    printTable(title, ['module', 'function']);
    for (const [at, share] of byFunction(profiles).slice(0, sharesShown).entries()) {
      printRow([cellOf(owners[at]), cellOf(share)]);
    }
  }
}

function profileIn(file: string): CpuProfile {
  const profile = JSON.parse(readFileSync(file, 'utf8'));
  return unbundled(profile, (url) => readFileSync(new URL(url), 'utf8'));
}

function cellOf(share: Share | undefined): string {
  return share === undefined ? '' : `${(share.part * 100).toFixed(1)} % ${share.name}`;
}
