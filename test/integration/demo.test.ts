import { type ChildProcess, spawn } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { groupFlags, plan } from '../../src/cmd/demo/plan.js';
import type { DemoFlags } from '../../src/cmd/flags/role-flags.js';
import { program } from '../../src/cmd/program.js';
import { until } from '../../tools/lab/base/until.js';
import { isRunning, Lab } from '../../tools/lab/processes/cluster.js';
import { runCommand } from '../support/commands.js';
import { clientFor, enableUsers } from '../support/labs.js';
import { testDir } from '../support/test-dir.js';

/* The demo recognizes another demo, or another program, by /proc. */
const hasProc = existsSync('/proc/self/cmdline');

const demo = (...args: readonly string[]) => runCommand(['demo', ...args]);

/** Starts a process without a tie to the demo, as when its printed line is pasted into a shell. */
function byHand(argv: readonly string[]): ChildProcess {
  const [command = '', ...args] = argv;
  return spawn(command, args, { stdio: 'ignore' });
}

/** Resolves when a process answers over HTTP. */
async function answers(http: string): Promise<void> {
  await until(`${http} answers`, async () => (await fetch(`http://${http}/livez`)).ok);
}

function listens(port: number): Promise<Server | undefined> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', () => resolve(undefined));
    server.listen(port, '127.0.0.1', () => resolve(server));
  });
}

/** The first of `count` free ports in a row, below the ports that the system gives to connections. */
async function freeRow(count: number): Promise<number> {
  for (;;) {
    const first = randomInt(20_000, 30_000);
    const servers = await Promise.all(
      Array.from({ length: count }, (_, index) => listens(first + index)),
    );
    for (const server of servers) server?.close();
    if (!servers.includes(undefined)) return first;
  }
}

/** Ports that stay the same from one demo to the next, so that the command lines stay the same too. */
async function fixedPorts(): Promise<readonly string[]> {
  const first = await freeRow(7);
  const proxy = ['--grpc-port', `${first + 6}`];
  return ['--base-port', `${first}`, ...proxy];
}

const freePorts = ['--base-port', '0', '--grpc-port', '0'];

async function newDataDir(t: { teardown(work: () => unknown): void }): Promise<string> {
  const dataDir = await mkdtemp(join(tmpdir(), 'keychaindb-demo-'));
  t.teardown(() => rm(dataDir, { recursive: true, force: true, maxRetries: 5 }));
  return dataDir;
}

t.test(
  'a demo and a node that was brought back by hand',
  { skip: !hasProc && 'needs /proc' },
  async (t) => {
    const dataDir = await newDataDir(t);
    const args = await fixedPorts();
    const shape = { coordinators: 1, nodes: 2, dataDir, args };
    let lab = await Lab.start(shape);
    t.teardown(() => lab.stop());
    const { argv, pid, http } = lab.named('node-1');
    await lab.client().put('greeting', 'hello');

    t.test('a second demo on the same ports names the first one', async (t) => {
      const second = await demo(
        '--data-dir',
        dataDir,
        ...args,
        '--coordinators',
        '1',
        '--nodes',
        '2',
      );
      t.equal(second.code, 1);
      t.match(
        second.stderr,
        /ADDRESS_IN_USE: .* in use by the demo that runs as process \d+: end it/,
      );
    });

    t.test('another demo in the same folder names the first one', async (t) => {
      const folder = await demo('--data-dir', dataDir, ...freePorts);
      t.equal(folder.code, 2);
      t.match(
        folder.stderr,
        /coordinator-1 is in use by the demo that runs as process \d+: .*--data-dir/,
      );
    });

    t.test('the end of the demo is the end of that node', async (t) => {
      t.equal(Number(readFileSync(join(dataDir, 'node-1.pid'), 'utf8')), pid);
      await lab.kill('node-1');
      const back = byHand(argv);
      t.teardown(() => back.kill('SIGKILL'));
      await lab.serving(['node-1', 'node-2']);
      await lab.stop();
      await until('it has exited', () => !isRunning(back.pid ?? 0));
    });

    t.test('one that outlives its demo leaves its place to the next one', async (t) => {
      const left = byHand(argv);
      t.teardown(() => left.kill('SIGKILL'));
      await answers(http);
      lab = await Lab.start(shape);
      await until('it has exited', () => !isRunning(left.pid ?? 0));
      const read = await lab.client().get('greeting');
      t.equal(Buffer.from(read?.value ?? []).toString(), 'hello');
    });
  },
);

t.test(
  'a demo on a port of another program names the process',
  { skip: !hasProc && 'needs /proc' },
  async (t) => {
    const dataDir = await newDataDir(t);
    const used = await listens(0);
    t.teardown(() => used?.close());
    const address = used?.address();
    const port = typeof address === 'object' && address !== null ? address.port : 0;
    const held = await demo('--data-dir', dataDir, ...freePorts, '--grpc-port', `${port}`);
    t.equal(held.code, 1);
    t.match(held.stderr, new RegExp(`:${port} is in use by process ${process.pid} .*--grpc-port`));
  },
);

t.test(
  'a demo that does not get ready says what it waits for, and leaves no process',
  async (t) => {
    const dataDir = await newDataDir(t);
    const late = await demo('--data-dir', dataDir, ...freePorts, '--start-timeout', '1ms');
    t.equal(late.code, 4);
    t.match(late.stderr, /DEADLINE: .*waiting until the coordinators listen.*--start-timeout/);
    await rm(join(dataDir, 'server-1'), { recursive: true });
    writeFileSync(join(dataDir, 'server-1'), 'a file where a folder is wanted');
    const broken = await demo('--data-dir', dataDir, ...freePorts);
    t.equal(broken.code, 2);
    t.match(
      broken.stderr,
      /BAD_REQUEST: server-1 ended .* while starting: the data directory .* can't be/,
    );
  },
);

t.test('a demo starts again after users were turned on', async (t) => {
  const options = { servers: 2, dataDir: await newDataDir(t) };
  let lab = await Lab.start(options);
  t.teardown(() => lab.stop());
  await lab.client().put('greeting', 'hello');
  await enableUsers(lab.client());
  await lab.stop();
  lab = await Lab.start(options);
  const root = clientFor(t, {
    endpoints: lab.addresses('proxy'),
    user: 'root',
    password: 'secret',
    timeoutMs: 30_000,
  });
  t.equal(await root.text('').get('greeting'), 'hello');
  await lab.stop();
});

/** The flags that a command reads from these arguments. */
function parsed(name: string, args: readonly string[]) {
  const command = program().commands.find((each) => each.name() === name);
  command?.action(() => undefined).parse(args, { from: 'user' });
  return command?.opts() ?? {};
}

t.test('a demo passes on every flag that its processes take', async (t) => {
  const given = [
    '--history-age',
    '500ms',
    '--slow',
    '2s',
    '--value-bytes-max',
    '2MiB',
    '--drift',
    '0.1',
  ];
  const flags = parsed('demo', [...given, '--grpc-port', '0', '--base-port', '0']);
  const [server] = await plan(flags as DemoFlags, testDir(t));
  const taken = parsed('server', server?.argv.slice(3) ?? []);
  const known = program().commands.find((each) => each.name() === 'server')?.options ?? [];
  const shared = known.map((option) => option.attributeName()).filter((name) => name in flags);
  t.ok(shared.includes('historyAge'));
  const own = ['dataDir', 'archive'];
  for (const name of shared) if (!own.includes(name)) t.equal(taken[name], flags[name], name);
  t.equal(taken['archive'], join(t.testdirName, 'archive'));
});

t.test('each process of a demo has one port for gRPC and HTTP', async (t) => {
  const ports = ['--base-port', '7100', '--grpc-port', '7400'];
  const flags = parsed('demo', ['--nodes', '2', '--coordinators', '1', ...ports]) as DemoFlags;
  t.same(
    (await plan(flags, t.testdirName)).map(({ grpc, http }) => [grpc, http]),
    [7100, 7102, 7104, 7400].map((port) => [`127.0.0.1:${port}`, `127.0.0.1:${port}`]),
  );
});

t.test('of more than five servers, all but three are spares', async (t) => {
  const sparesOf = async (count: number): Promise<readonly number[]> => {
    const servers = Array.from({ length: count }, (_, at) => ({ id: `s${at}`, peer: `h:${at}` }));
    const flags = await groupFlags(servers, join(tmpdir(), `no-demo-${process.pid}`));
    return flags.flatMap((each, at) => (each.includes('--spare') ? at + 1 : []));
  };
  t.same(await sparesOf(5), []);
  t.same(await sparesOf(7), [4, 5, 6, 7]);
});
