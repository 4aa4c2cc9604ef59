import { readFileSync } from 'node:fs';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Keychaindb } from '../systems/keychaindb.js';
import { byFunction, byOwner, type CpuProfile, lastOf, unbundled } from '../trials/cpu-profile.js';
import { type Found, micros } from '../trials/report.js';
import type { Settings } from '../trials/settings.js';
import type { Trial } from '../trials/trial.js';
import { fill, kept, released } from './contenders.js';
import { type Load, loadsOf } from './server-loads.js';

const selfProfile = new URL('../trials/self-profile.js', import.meta.url);
const ownersShown = 10;
const functionsShown = 12;

interface Profiled {
  readonly name: string;
  readonly done: Trial;
  readonly profiles: readonly CpuProfile[];
}

/** Shows the code that uses the main threads of three servers, by V8's profiles. Each load gets a new cluster, and goes to its head. */
export async function profile(settings: Settings): Promise<Found> {
  const [writes, reads] = [loadsOf('writes', settings), loadsOf('reads', settings)];
  const all: Profiled[] = [];
  for (const load of [writes.many, writes.lone, writes.http, writes.client, reads.client]) {
    settings.say(load.name);
    all.push(await profiled(load, settings));
  }
  return summary(all);
}

async function profiled({ name, run }: Load, settings: Settings): Promise<Profiled> {
  const dir = settings.profiles ?? (await mkdtemp(join(tmpdir(), 'keychaindb-profiles-')));
  try {
    const env = { NODE_OPTIONS: `--import=${selfProfile}`, PROFILES_DIR: dir };
    const own = await kept(Keychaindb.start({ execPath: settings.node, servers: 3, env }));
    const head = await own.head();
    await fill(head, settings);
    for (let round = 0; round < settings.warmUps; round += 1) await run(head);
    const done = await run(head);
    const pids = own.processes.map(({ pid }) => pid);
    // Each process writes its profile before it shuts down.
    for (const pid of pids) process.kill(pid, 'SIGUSR2');
    await released(own);
    const profiles = await profilesOf(dir, pids);
    return { name, done, profiles: profiles.map((each) => lastOf(each, settings.seconds)) };
  } finally {
    if (settings.profiles === undefined) await rm(dir, { recursive: true, force: true });
  }
}

async function profilesOf(dir: string, pids: readonly number[]): Promise<readonly CpuProfile[]> {
  const files = pids.map((pid) => `${pid}.cpuprofile`);
  const texts = await Promise.all(files.map((file) => readFile(join(dir, file), 'utf8')));
  return texts.map((text) =>
    unbundled(JSON.parse(text), (url) => readFileSync(new URL(url), 'utf8')),
  );
}

function summary(all: readonly Profiled[]): Found {
  const owners = all.map(({ profiles }) => byOwner(profiles));
  const names = new Set(owners.flatMap((of) => of.slice(0, ownersShown).map(({ name }) => name)));
  const shown = (part = 0): string => `${(part * 100).toFixed(0)} %`;
  const cores = ({ perSecond, cpuMicros, generatorMicros }: Trial): string =>
    ((perSecond * (cpuMicros + generatorMicros)) / 1e6).toFixed(1);
  return {
    title: 'Where the time of the main threads goes',
    header: ['', ...all.map(({ name }) => name)],
    rows: [
      ['CPU of the servers, all threads', ...all.map(({ done }) => micros(done.cpuMicros))],
      ['CPU of the client', ...all.map(({ done }) => micros(done.generatorMicros))],
      ['busy cores', ...all.map(({ done }) => cores(done))],
      ...[...names].map((owner) => [
        owner,
        ...owners.map((of) => shown(of.find(({ name }) => name === owner)?.part)),
      ]),
    ],
    notes: all.map(({ name, profiles }) => {
      const top = byFunction(profiles).slice(0, functionsShown);
      return `\n${name}: ${top.map((share) => `${shown(share.part)} ${share.name}`).join('; ')}`;
    }),
    data: all.map(({ name, done }, i) => ({ name, done, owners: owners[i] })),
  };
}
