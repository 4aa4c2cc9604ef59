/*
 * One server of three is sick, ours or etcd's: what do writes at another server notice? Needs `ss`, and strace, which delays the
 * syncs (etcd's do not pass the C library).
 */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as pause } from 'node:timers/promises';
import type { Lab, LabProcess } from '../../processes/cluster.js';
import { portsOf } from '../../processes/connections.js';
import { memberAt } from '../../processes/kill-in-turn.js';
import { membersOf } from '../../processes/members.js';
import type { Run } from '../run/run.js';
import type { Timed } from '../run/witness.js';

/** Makes a server sick until the signal aborts. */
export type Sickness = (sick: LabProcess, lab: Lab, signal: AbortSignal) => Promise<void>;

/** Fast: the p99 of writes returns to twice the normal one. Available: no write fails, and none waits for long. */
export type Goal = 'fast' | 'available';

const normalMs = 4_000;
/** After so many milliseconds of the fault, writes should be fast again. */
const recoveryMs = 15_000;
const afterMs = 6_000;
const pace = { everyMs: 20, timeoutMs: 5_000 };

export function delaySyncs(milliseconds: number): Sickness {
  return async ({ pid }, _, signal) => {
    const inject = `inject=fsync,fdatasync:delay_enter=${milliseconds}ms`;
    const args = ['-qqf', '-o/dev/null', '-e', 'trace=fsync,fdatasync', '-e', inject];
    const strace = spawn('strace', [...args, '-p', `${pid}`], { stdio: 'inherit' });
    signal.addEventListener('abort', () => strace.kill('SIGKILL'));
    await once(strace, 'exit');
    if (!signal.aborted) throw new Error('strace ended before the measurement');
  };
}

export function stopOften({
  stoppedMs,
  runningMs,
}: {
  stoppedMs: number;
  runningMs: number;
}): Sickness {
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
export async function losePackets(
  sick: LabProcess,
  { processes: servers }: Lab,
  signal: AbortSignal,
) {
  while (!signal.aborted) {
    const dialedFrom = await portsOf(sick.pid);
    for (const server of servers) {
      for (const connection of server.relay?.connections ?? []) {
        if (server === sick || dialedFrom.includes(connection.fromPort))
          connection.lossChance = 0.1;
      }
    }
    await pause(1_000);
  }
}

function p99(writes: readonly Timed[]): number {
  const times = writes.map(({ start, end }) => end - start).sort((a, b) => a - b);
  return Math.round(times[Math.floor(0.99 * times.length)] ?? Number.NaN);
}

export async function sicken(
  run: Run,
  place: string,
  sickness: Sickness,
  goal: Goal,
): Promise<void> {
  const { lab } = run;
  const sick = memberAt(place === 'leader' ? 'head' : place, await membersOf(lab));
  const asked = lab.processes.find((server) => server !== sick) ?? sick;
  const writeFor = (milliseconds: number): Promise<readonly Timed[]> =>
    run.witness.sample([asked.id], milliseconds, pace);
  await writeFor(1_000);
  const normal = p99(await writeFor(normalMs));
  const cure = new AbortController();
  const from = performance.now();
  const [writes] = await Promise.all([
    writeFor(recoveryMs + afterMs).finally(() => cure.abort()),
    sickness(sick, lab, cure.signal),
  ]);
  const ends = writes.flatMap(({ end, isFailed }) => (isFailed ? [] : end)).sort((a, b) => a - b);
  const times = [from, ...ends, from + recoveryMs + afterMs];
  const gapMs = Math.round(Math.max(...times.map((at, i) => at - (times[i - 1] ?? at))));
  const failed = writes.length - ends.length;
  const after = p99(writes.filter(({ start }) => start > from + recoveryMs));
  run.say(`p99 ${normal} → ${after} ms; gap ${gapMs} ms; ${failed} failed`);
  if (lab.product === 'etcd') return;
  const isMet = goal === 'fast' ? after <= 2 * normal : gapMs <= 2_000 && failed === 0;
  run.report.expect(isMet, `writes do not stay ${goal}`, 'slow');
  for (const { id, slow } of (await lab.status(asked.id)).nodes) {
    if (slow) run.say(`status names ${id}: ${slow.cause}`);
  }
}
