/*
 * Gives one server of three a fault, and prints what writes at another server notice, beside etcd with the fault at a follower and
 * at its leader: node dist/tools/lab/sick-server.js [--faults slow-sync,hung-disk] [--at head,middle,tail,follower,leader].
 * Needs strace, which delays the syncs (etcd's do not pass the C library), and `ss`. Each cell takes half a minute.
 * Exit code 1 if KeychainDB misses a goal. fill-disks.ts has the full disks.
 */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs, promisify } from 'node:util';
import { Lab, type LabProcess } from './processes/cluster.js';
import { pause } from './processes/faults.js';
import { call } from './processes/members.js';

/** Makes a server sick until the signal aborts. */
type Fault = (sick: LabProcess, cluster: Lab, signal: AbortSignal) => Promise<void>;

const faults: Readonly<Record<string, Fault>> = {
  'slow-sync': delaySyncs(500),
  'very-slow-sync': delaySyncs(6_000),
  'hung-disk': delaySyncs(50_000),
  pauses: stopOften({ stoppedMs: 2_000, runningMs: 3_000 }),
  starved: stopOften({ stoppedMs: 95, runningMs: 5 }),
  'lossy-link': losePackets,
};
const ours = ['head', 'middle', 'tail'];
const theirs = ['follower', 'leader'];

const normalMs = 4_000;
/** After so many milliseconds of the fault, writes should be fast again. */
const recoveryMs = 15_000;
const afterMs = 6_000;
const writeEveryMs = 20;
const timeoutMs = 5_000;

function delaySyncs(milliseconds: number): Fault {
  return async ({ pid }, _, signal) => {
    const inject = `inject=fsync,fdatasync:delay_enter=${milliseconds}ms`;
    const args = ['-qqf', '-o/dev/null', '-e', 'trace=fsync,fdatasync', '-e', inject];
    const strace = spawn('strace', [...args, '-p', `${pid}`], { stdio: 'inherit' });
    signal.addEventListener('abort', () => strace.kill('SIGKILL'));
    await once(strace, 'exit');
    if (!signal.aborted) throw new Error('strace ended before the measurement');
  };
}

function stopOften({ stoppedMs, runningMs }: { stoppedMs: number; runningMs: number }): Fault {
  return async ({ pid }, _, signal) => {
    while (!signal.aborted) {
      process.kill(pid, 'SIGSTOP');
      await pause(stoppedMs);
      process.kill(pid, 'SIGCONT');
      await pause(runningMs);
    }
  };
}

/** Few kernels in containers have netem, so the relays between the servers imitate a loss of 10 %. */
async function losePackets(sick: LabProcess, { processes: servers }: Lab, signal: AbortSignal) {
  while (!signal.aborted) {
    const { stdout } = await promisify(execFile)('ss', ['-Htnp', 'state', 'established']);
    const lines = stdout.split('\n').filter((line) => line.includes(`pid=${sick.pid},`));
    const dialedFrom = lines.map((line) => Number(/:(\d+)\s/.exec(line)?.[1]));
    for (const server of servers) {
      for (const connection of server.relay?.connections ?? []) {
        if (server === sick || dialedFrom.includes(connection.fromPort))
          connection.lossChance = 0.1;
      }
    }
    await pause(1_000);
  }
}

async function serverAt(place: string, cluster: Lab): Promise<LabProcess | undefined> {
  for (const server of cluster.processes) {
    if (ours.includes(place)) {
      const { nodes } = await cluster.status(server.id);
      if (nodes.some(({ id, role }) => id === server.id && role === place)) return server;
      continue;
    }
    type Status = { leader: string; header: { member_id: string } };
    const { leader, header } = await call<Status>(server, 'maintenance/status', {});
    if ((leader === header.member_id) === (place === 'leader')) return server;
  }
  return undefined;
}

interface Write {
  readonly start: number;
  readonly end: number;
  readonly isFailed: boolean;
}

/** An open loop: a write begins whether or not the one before has ended. */
async function writeFor(server: LabProcess, milliseconds: number): Promise<readonly Write[]> {
  const writes: Promise<Write>[] = [];
  for (const until = performance.now() + milliseconds; performance.now() < until; ) {
    const start = performance.now();
    const ended = (isFailed: boolean) => () => ({ start, end: performance.now(), isFailed });
    const put = call(server, 'kv/put', { key: btoa('key'), value: btoa('value') }, timeoutMs);
    writes.push(put.then(ended(false), ended(true)));
    await pause(writeEveryMs);
  }
  return Promise.all(writes);
}

function p99(writes: readonly Write[]): number {
  const times = writes.map(({ start, end }) => end - start).sort((a, b) => a - b);
  return Math.round(times[Math.floor(0.99 * times.length)] ?? Number.NaN);
}

async function measure(name: string, fault: Fault, place: string, cluster: Lab) {
  const sick = await serverAt(place, cluster);
  const asked = cluster.processes.find((server) => server !== sick);
  if (sick === undefined || asked === undefined) throw new Error(`there is no ${place}`);
  await writeFor(asked, 1_000);
  const normal = p99(await writeFor(asked, normalMs));
  const cure = new AbortController();
  const from = performance.now();
  const [writes] = await Promise.all([
    writeFor(asked, recoveryMs + afterMs).finally(() => cure.abort()),
    fault(sick, cluster, cure.signal),
  ]);
  const ends = writes.flatMap(({ end, isFailed }) => (isFailed ? [] : end)).sort((a, b) => a - b);
  const times = [from, ...ends, from + recoveryMs + afterMs];
  const gapMs = Math.round(Math.max(...times.map((at, i) => at - (times[i - 1] ?? at))));
  const failed = writes.length - ends.length;
  const after = p99(writes.filter(({ start }) => start > from + recoveryMs));
  const isMet = name === 'hung-disk' ? gapMs <= 2_000 && failed === 0 : after <= 2 * normal;
  const isMissed = !isMet && ours.includes(place);
  if (isMissed) process.exitCode = 1;
  const slow =
    ours.includes(place) && (await cluster.status(asked.id)).nodes.find((n) => n.slow)?.slow;
  const notes = `${slow ? `; named: ${slow.cause}` : ''}${isMissed ? ' MISSED' : ''}`;
  return `p99 ${normal} → ${after} ms; gap ${gapMs} ms; ${failed} failed${notes}`;
}

const { values } = parseArgs({
  options: {
    faults: { type: 'string', default: Object.keys(faults).join() },
    at: { type: 'string', default: ['middle', ...theirs].join() },
  },
});
const places = values.at.split(',');
const printRow = (cells: readonly string[]): boolean =>
  process.stdout.write(`| ${cells.join(' | ')} |\n`);
printRow(['fault', ...places.map((place) => (ours.includes(place) ? place : `etcd, ${place}`))]);
printRow(['-', ...places.map(() => '-')]);
for (const name of values.faults.split(',')) {
  const fault = faults[name];
  if (fault === undefined) throw new Error(`the faults are ${Object.keys(faults).join(', ')}`);
  const cells: string[] = [];
  for (const place of places) {
    const dir = await mkdtemp(join(tmpdir(), 'keychaindb-sick-'));
    const product = ours.includes(place) ? 'keychaindb' : 'etcd';
    const cluster = await Lab.found({ product, dir, isRelayed: fault === losePackets });
    try {
      cells.push(await measure(name, fault, place, cluster));
    } finally {
      await cluster.stop();
      await rm(dir, { recursive: true, force: true });
    }
  }
  printRow([name, ...cells]);
}
