import { posix } from 'node:path';

/*
 * The memory limit of a process under Linux. The kernel enforces the least limit on the path from its control group to the root, and
 * Node reads only the group's own. Node also takes a soft limit for a limit, although nothing is killed there.
 */

/** Undefined: there is no such file. */
export type ReadFile = (path: string) => string | undefined;

/**
 * The least hard limit, in bytes; infinite if there is none.
 * @param mountinfo the text of /proc/self/mountinfo
 */
export function cgroupLimitBytes(mountinfo: string, read: ReadFile): number {
  const groups = Array.from(read('/proc/self/cgroup')?.matchAll(/^\d+:([^:]*):(.*)$/gm) ?? []);
  const ofVersion1 = groups.find(([, controllers]) => controllers?.split(',').includes('memory'));
  const group = (ofVersion1 ?? groups.find(([, controllers]) => controllers === ''))?.[2];
  if (group === undefined) return Number.POSITIVE_INFINITY;
  const dirs = dirsOf(group, mountsIn(mountinfo, ofVersion1 ? 1 : 2));
  const limits = dirs.map((dir) =>
    read(`${dir}/${ofVersion1 ? 'memory.limit_in_bytes' : 'memory.max'}`),
  );
  // Version 1 also names the least limit of the groups that a container cannot see.
  if (ofVersion1 && dirs.length > 0)
    limits.push(
      /^hierarchical_memory_limit (\d+)/m.exec(read(`${dirs[0]}/memory.stat`) ?? '')?.[1],
    );
  return Math.min(...limits.map(Number).filter((bytes) => bytes > 0));
}

interface Mount {
  /** The group that it shows. */
  readonly root: string;
  readonly dir: string;
}

function mountsIn(mountinfo: string, version: 1 | 2): readonly Mount[] {
  const type = version === 1 ? / - cgroup \S+ (\S+,)?memory(,|$)/ : / - cgroup2 /;
  return mountinfo
    .split('\n')
    .filter((line) => type.test(line))
    .map((line) => {
      const [root = '', dir = ''] = line.split(' ').slice(3).map(unescaped);
      return { root, dir };
    });
}

function unescaped(field: string): string {
  return field.replace(/\\([0-7]{3})/g, (_, code) => String.fromCharCode(Number.parseInt(code, 8)));
}

/** The directories of a group and of its visible ancestors, its own first. */
function dirsOf(group: string, mounts: readonly Mount[]): readonly string[] {
  for (const { root, dir } of mounts) {
    const names = posix.relative(root, group).split('/').filter(Boolean);
    if (names[0] === '..') continue;
    return [...names, ''].map((_, up) => posix.join(dir, ...names.slice(0, names.length - up)));
  }
  // Some containers have their own group mounted under another name.
  return mounts.slice(0, 1).map(({ dir }) => dir);
}
