import { execFileSync } from 'node:child_process';
import { chmodSync, existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { testDir } from '../support/test-dir.js';

function evaluated(script: string, env: NodeJS.ProcessEnv): string {
  const options = {
    cwd: new URL('../../src/cmd', import.meta.url),
    env,
    encoding: 'utf8',
  } as const;
  return execFileSync(process.execPath, ['--input-type=module', '--eval', script], options);
}

t.test('a process notifies systemd, if that waits for it', async (t) => {
  const dir = testDir(t, { 'systemd-notify': '#!/bin/sh\necho "$@" > "$0.args"' });
  const args = join(dir, 'systemd-notify.args');
  chmodSync(join(dir, 'systemd-notify'), 0o755);
  const script = `(await import('./terminal/process.js')).notifySystemd({ warn: console.log })`;
  evaluated(script, { PATH: dir });
  t.notOk(existsSync(args));
  const NOTIFY_SOCKET = join(dir, 'socket');
  evaluated(script, { PATH: dir, NOTIFY_SOCKET });
  t.equal(readFileSync(args, 'utf8'), '--ready\n');
  t.match(evaluated(script, { PATH: join(dir, 'none'), NOTIFY_SOCKET }), /Install systemd-notify/);
});

t.test('the heap is sized by the memory, unless the operator has set its sizes', async (t) => {
  const script = (gibibytes: number): string => `
    (await import('node:os')).default.totalmem = () => ${gibibytes} * 2 ** 30;
    const { default: fs, readFileSync } = await import('node:fs');
    const read = readFileSync;
    fs.readFileSync = (path, ...rest) => (path === '/proc/self/cgroup' ? '' : read(path, ...rest));
    (await import('node:module')).syncBuiltinESMExports();
    process.execve = (_, args) => console.log(args.at(-1));
    (await import('./host/heap-limit.js')).fitHeapToMemory();`;
  t.equal(evaluated(script(64), {}), '--max-old-space-size=32768\n');
  t.equal(evaluated(script(1), {}), '');
  t.equal(evaluated(script(0.25), {}), '--max-semi-space-size=8\n');
  t.equal(evaluated(script(0.25), { NODE_OPTIONS: '--max-semi-space-size=2' }), '');
  t.equal(evaluated(script(64), { NODE_OPTIONS: '--max-old-space-size=512' }), '');
});
