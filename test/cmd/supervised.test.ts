import { execFileSync } from 'node:child_process';
import { closeSync } from 'node:fs';
import t from 'tap';
import { openLibc } from '../../src/cmd/terminal/libc.js';
import { until } from '../../tools/lab/base/until.js';
import { notifySocket } from '../support/systemd.js';

function evaluated(script: string, env: NodeJS.ProcessEnv): string {
  const options = {
    cwd: new URL('../../src/cmd', import.meta.url),
    env,
    encoding: 'utf8',
  } as const;
  return execFileSync(process.execPath, ['--input-type=module', '--eval', script], options);
}

t.test('a process notifies systemd, if that waits for it', async (t) => {
  const { path, notices } = notifySocket(t);
  const script = `(await import('./terminal/process.js')).notifySystemd({ warn: console.log })`;
  t.equal(evaluated(script, {}), '');
  t.equal(evaluated(script, { NOTIFY_SOCKET: path }), '');
  await until('the notice', () => notices.length > 0);
  t.same(notices, ['READY=1']);
  t.match(evaluated(script, { NOTIFY_SOCKET: `${path}.none` }), /got no readiness notice/);
});

t.test(
  'the notice reaches an abstract socket',
  { skip: process.platform !== 'linux' },
  async (t) => {
    const { socket, bind, recv } = openLibc({
      socket: { arguments: ['i32', 'i32', 'i32'], return: 'i32' },
      bind: { arguments: ['i32', 'pointer', 'u32'], return: 'i32' },
      recv: { arguments: ['i32', 'pointer', 'u64', 'i32'], return: 'i64' },
    });
    const [name, fd] = [`keychaindb-${process.pid}`, socket(1, 2, 0)];
    t.teardown(() => closeSync(fd));
    const address = Buffer.from(`\x01\0\0${name}`);
    t.equal(bind(fd, address, address.length), 0);
    const script = `(await import('./terminal/process.js')).notifySystemd({ warn: console.log })`;
    t.equal(evaluated(script, { NOTIFY_SOCKET: `@${name}` }), '');
    const notice = Buffer.alloc(64);
    const length = recv(fd, notice, 64n, 0x40);
    t.equal(String(notice.subarray(0, Number(length))), 'READY=1');
    t.match(evaluated(script, { NOTIFY_SOCKET: `@${name}-none` }), /got no readiness notice/);
  },
);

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
