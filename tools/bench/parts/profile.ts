import { readFileSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { goClient } from '../generators/go-client.js';
import { Keychaindb } from '../systems/keychaindb.js';
import { byFunction, byOwner, type Share, unbundled } from '../trials/cpu-profile.js';
import { type Found, micros } from '../trials/report.js';
import type { Settings } from '../trials/settings.js';
import { kept, released } from './contenders.js';

const selfProfile = new URL('../trials/self-profile.js', import.meta.url);
const sharesShown = 15;

/** Shows the code that uses the main threads of three warm servers under etcd's Go client, by V8's profiles. */
export async function* profile(settings: Settings): AsyncGenerator<Found> {
  const { keys, seconds, warmUps, loads = ['put:128', 'update:1', 'watched:64'] } = settings;
  const dir = settings.profiles ?? (await mkdtemp(join(tmpdir(), 'keychaindb-profiles-')));
  await mkdir(dir, { recursive: true });
  const env = { NODE_OPTIONS: `--import=${selfProfile}`, PROFILES_DIR: dir };
  const own = await kept(Keychaindb.start({ execPath: settings.node, servers: 3, env }));
  const toggle = (): void => {
    for (const { pid } of own.processes) process.kill(pid, 'SIGUSR2');
  };
  await goClient(own.proxy, { load: 'fill:128', keys, seconds: 0 });
  const results = [];
  for (const load of loads) {
    await goClient(own.proxy, { load, keys, seconds: warmUps });
    toggle();
    results.push({ load, ...(await goClient(own.proxy, { load, keys, seconds })) });
    toggle();
  }
  // Each process has written its profiles when it has shut down.
  await released(own);
  for (const [number, { load, cpuMicros, perSecond }] of results.entries()) {
    const files = own.processes.map(({ pid }) => join(dir, `${number}-${pid}.cpuprofile`));
    const texts = await Promise.all(files.map((file) => readFile(file, 'utf8')));
    const profiles = texts.map((text) =>
      unbundled(JSON.parse(text), (url) => readFileSync(new URL(url), 'utf8')),
    );
    const [owners, functions] = [byOwner(profiles), byFunction(profiles)];
    yield {
      title: `${load}: ${Math.round(perSecond)} a second, ${micros(cpuMicros)} of CPU each`,
      header: ['module', 'function'],
      rows: functions.slice(0, sharesShown).map((each, at) => [shown(owners[at]), shown(each)]),
      data: { owners, functions },
    };
  }
  if (settings.profiles === undefined) await rm(dir, { recursive: true, force: true });
}

function shown(share: Share | undefined): string {
  return share === undefined ? '' : `${(share.part * 100).toFixed(1)} % ${share.name}`;
}
