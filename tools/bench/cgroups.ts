/* Caps of CPU and memory, by cgroups of version 1 or 2. They need root, or a delegated cgroup. */
import { randomUUID } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { atCleanup } from './programs.js';

const root = '/sys/fs/cgroup';
const isVersion2 = existsSync(join(root, 'cgroup.controllers'));

/**
 * A capped process stands still for the rest of each period, so the period is far below a read lease. A shorter one gains
 * nothing: the kernel stops a busy process at its next tick, often after 4 ms, and the process then pays for the excess.
 */
const periodMicros = 25_000;

/** Caps a running process at a share of one CPU. Returns the function that lifts the cap. */
export function capCpu(pid: number, share: number): () => void {
  const quota = Math.round(share * periodMicros);
  const group = newGroup(
    'cpu',
    isVersion2
      ? { 'cpu.max': `${quota} ${periodMicros}` }
      : { 'cpu.cfs_period_us': periodMicros, 'cpu.cfs_quota_us': quota },
  );
  writeFileSync(join(group, 'cgroup.procs'), `${pid}`);
  return () => remove(group);
}

/** Returns a prefix for a command line, which caps its memory, page cache included. A server reads its cap at its start. */
export function withMemoryCap(bytes: number): readonly string[] {
  const group = newGroup('memory', {
    [isVersion2 ? 'memory.max' : 'memory.limit_in_bytes']: bytes,
  });
  return ['sh', '-c', 'echo $$ > "$0" && exec "$@"', join(group, 'cgroup.procs')];
}

/** In version 1 the group lies within ours, so our limits still hold. Version 2 has no controllers below a group with processes. */
function newGroup(controller: string, limits: Readonly<Record<string, string | number>>): string {
  const own = new RegExp(`[:,]${controller}(?:,\\w+)*:(.*)`);
  const [, path = ''] = own.exec(readFileSync('/proc/self/cgroup', 'utf8')) ?? [];
  const parent = isVersion2 ? root : join(root, controller, path);
  const group = join(parent, `keychaindb-bench-${randomUUID()}`);
  mkdirSync(group);
  atCleanup(() => remove(group));
  for (const [file, limit] of Object.entries(limits)) writeFileSync(join(group, file), `${limit}`);
  return group;
}

function remove(group: string): void {
  if (!existsSync(group)) return;
  const pids = readFileSync(join(group, 'cgroup.procs'), 'utf8').split('\n').filter(Boolean);
  for (const pid of pids) writeFileSync(join(dirname(group), 'cgroup.procs'), pid);
  rmdirSync(group);
}
