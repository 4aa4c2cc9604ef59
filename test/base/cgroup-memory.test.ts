import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import t from 'tap';
import { cgroupLimitBytes } from '../../src/base/cgroup-memory.js';
import { systemClock } from '../../src/base/clock.js';
import { systemUsage } from '../../src/base/process-usage.js';

function limitOf(cgroup: string, mountinfo: string, files: Record<string, string>): number {
  const all = new Map(Object.entries(files).map(([name, text]) => [`/cg/${name}`, `${text}\n`]));
  all.set('/proc/self/cgroup', `${cgroup}\n`);
  return cgroupLimitBytes(`${mountinfo}\n`, (path) => all.get(path));
}

const unified = '30 20 0:26 / /cg rw shared:4 - cgroup2 cgroup2 rw,nsdelegate';
const legacy = (root: string): string => `31 20 0:27 ${root} /cg rw - cgroup cgroup rw,memory`;

t.test('version 2: the least hard limit up to the root counts', async (t) => {
  const files = { 'a/b/memory.max': 'max', 'a/b/memory.high': '100', 'a/memory.max': '300' };
  t.equal(limitOf('0::/a/b', unified, files), 300);
  t.equal(limitOf('0::/a/b', unified, { ...files, 'a/b/memory.max': '200' }), 200);
  t.equal(limitOf('0::/', unified, { 'memory.max': '400' }), 400, 'in a container');
  t.equal(limitOf('0::/a/b', unified, { ...files, 'a/memory.max': 'max' }), Infinity);
});

t.test(
  'version 1: the least hard limit counts, also beside version 2 and above a container',
  async (t) => {
    const files = {
      'a/b/memory.limit_in_bytes': '9223372036854771712',
      'a/b/memory.soft_limit_in_bytes': '100',
      'a/memory.limit_in_bytes': '300',
    };
    t.equal(limitOf('0::/\n4:memory:/a/b', `${unified}\n${legacy('/')}`, files), 300);
    const inside = {
      'memory.limit_in_bytes': '500',
      'memory.stat': 'hierarchical_memory_limit 400',
    };
    t.equal(limitOf('4:memory:/docker/x', legacy('/docker/x'), inside), 400);
    t.equal(limitOf('4:memory:/', legacy('/docker/x'), inside), 400);
    t.equal(limitOf('4:memory:/x y/a', legacy('/x\\040y'), files), 300);
  },
);

t.test('without control groups there is no limit', async (t) => {
  t.equal(
    cgroupLimitBytes('', () => undefined),
    Infinity,
  );
  t.equal(limitOf('0::/a', '', {}), Infinity);
});

t.test('a process follows its limit, and keeps the last one while it cannot read', async (t) => {
  let now = systemClock.monotonic();
  let limit: string | Error = '';
  const files = new Map([
    ['/proc/self/cgroup', '0::/\n'],
    ['/proc/self/mountinfo', unified],
  ]);
  const { readFileSync } = fs;
  const { monotonic } = systemClock;
  const read = (path: string): string => {
    if (limit instanceof Error) throw limit;
    return files.get(path) ?? limit;
  };
  const limitAfter = (passedMs: number, next: string | Error): number => {
    [now, limit] = [now + passedMs, next];
    Object.assign(fs, { readFileSync: read });
    Object.assign(systemClock, { monotonic: () => now });
    syncBuiltinESMExports();
    try {
      return systemUsage.limitBytes;
    } finally {
      Object.assign(fs, { readFileSync });
      Object.assign(systemClock, { monotonic });
      syncBuiltinESMExports();
    }
  };
  t.equal(limitAfter(2_001, '400'), 400);
  t.equal(limitAfter(1, '300'), 400, 'a reading is reused');
  t.equal(limitAfter(2_001, '300'), 300);
  t.equal(limitAfter(2_001, Object.assign(new Error(), { code: 'EMFILE' })), 300);
});
