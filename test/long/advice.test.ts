import { execSync, spawn, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { cp, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import t, { type Test } from 'tap';
import type { Problem, Step } from '../../src/api/status/problems.js';
import type { StatusReport } from '../../src/api/status/report.js';
import { MemberState } from '../../src/gen/keychaindb/v1/coordinator.js';
import { RocksEngine } from '../../src/log/engine/rocks-engine.js';
import { freeAddresses, freePorts } from '../../src/net/socket/free-ports.js';
import { Lab, type LabOptions, main } from '../../tools/lab/processes/cluster.js';
import { restoredLab } from '../../tools/lab/processes/restored.js';
import { newestRecordOf } from '../log-tools/support.js';
import { needs } from '../support/programs.js';
import { testDir } from '../support/test-dir.js';

/*
 * Each step that `status` offers, followed as it is printed, in the situation in which it is offered. The steps for `version-unknown` and
 * `state-differs` are in integration/mixed-versions and integration/compare, which can make these situations.
 */

const timeout = 600_000;
t.setTimeout(timeout);

/** Types at a shell, and starts and stops processes. */
class Operator {
  readonly lab: Lab;
  readonly address: string;
  readonly #test: Test;

  constructor(lab: Lab, test: Test, address = lab.of('proxy')[0]?.grpc ?? '') {
    this.#test = test;
    this.lab = lab;
    this.address = address;
    test.teardown(() => lab.stop());
  }

  static async of(t: Test, options: LabOptions): Promise<Operator> {
    return new Operator(await Lab.start(options), t);
  }

  shell(command = 'false'): string {
    const program = `keychaindb() { '${process.execPath}' '${main}' "$@"; }`;
    return execSync(`${program}; ${command}`, { encoding: 'utf8', stdio: 'pipe' });
  }

  type(words: string): string {
    return this.shell(`keychaindb ${words} --endpoints ${this.address}`);
  }

  /** Waits until `status` sees no problem, and exactly these nodes. */
  sees(wanted: string, title: string): void {
    for (const until = performance.now() + 60_000; ;) {
      const { nodes }: StatusReport = JSON.parse(
        this.type('wait --for healthy --timeout 60s -o json'),
      );
      const ids = nodes
        .map(({ id }) => id)
        .sort()
        .join(' ');
      if (ids !== wanted && performance.now() < until) continue;
      this.#test.equal(ids, wanted, title);
      return;
    }
  }

  /** Waits for a problem of this kind that offers a step with such a text. */
  async step(kind: Problem['kind'], text: RegExp): Promise<Step> {
    const endpoints = `--endpoints ${this.address}`;
    for (const until = performance.now() + 60_000; ; await setImmediate()) {
      const output = this.shell(`keychaindb status -o json ${endpoints} || true`);
      const { problems = [] }: Partial<StatusReport> = JSON.parse(output || '{}');
      const steps = problems.flatMap((each) => (each.kind === kind ? each.steps : []));
      const found = steps.find((each) => text.test(each.text));
      if (found !== undefined) return found;
      if (performance.now() > until) throw new Error(`no step ${text}: ${output}`);
    }
  }

  /** Starts a process with an empty directory and its usual flags, as the step says. */
  async startEmpty(id: string, step?: Step): Promise<void> {
    if (step !== undefined) this.#test.match(step, { text: /empty --data-dir/, command: /^$/ });
    await rm(this.lab.named(id).dataDir, { recursive: true });
    this.lab.start(id);
  }

  /** Follows the step for a quorum of servers that is lost for good. */
  async recover(): Promise<void> {
    const { command } = await this.step('no-leader', /lost for good/);
    this.shell(`cd '${this.lab.dir}' && ${command} --yes`);
  }

  /** Starts the process that a step asks for, with a new id, new ports and an empty directory. */
  async startAnother(id: string, { text, command }: Step): Promise<void> {
    const [grpc = '', peer = ''] = await freeAddresses(2);
    const words = /another server.* a --cluster that lists all servers/.test(text)
      ? ['server', '--peer-listen', peer, '--cluster', `${this.#servers()},${id}=${peer}`]
      : command.split(' ').slice(1, -1);
    const [role, ...flags] = words as ['server', ...string[]];
    const dataDir = join(this.lab.dir, id);
    const own = ['--id', id, '--data-dir', dataDir, '--listen', grpc];
    const argv = [process.execPath, main, role, ...flags, ...own];
    this.lab.add({ role, id, grpc, http: grpc, peer, dataDir, argv, pid: 0 });
    this.lab.start(id);
  }

  #servers(): string {
    const { servers }: StatusReport = JSON.parse(
      this.shell(`keychaindb status -o json --endpoints ${this.address} || true`),
    );
    return servers.map(({ id, address }) => `${id}=${address}`).join();
  }
}

t.test('servers that die', { timeout }, async (t) => {
  const operator = await Operator.of(t, { servers: 3 });
  const { lab } = operator;
  operator.type('put greeting hello');

  await lab.kill('server-2');
  const again = await operator.step('node-silent', /^start server-2 again/);
  t.notOk(again.irreversible);
  lab.start('server-2');
  operator.sees('server-1 server-2 server-3', 'one is started again');

  await lab.kill('server-2');
  await operator.startEmpty('server-2', await operator.step('node-silent', /disk is lost/));
  operator.sees('server-1 server-2 server-3', 'one without its disk is replaced');

  await lab.kill('server-2');
  operator.shell((await operator.step('node-silent', /no longer need/)).command);
  await operator.startAnother('server-4', await operator.step('coordinators-few', /another/));
  operator.sees('server-1 server-3 server-4', 'one is removed, and another joins');

  operator.type('chain length 4');
  operator.shell((await operator.step('chain-short', /accept/)).command);
  operator.sees('server-1 server-3 server-4', 'a short chain is accepted');

  const others = ['server-3', 'server-4'];
  await Promise.all(others.map((id) => lab.kill(id)));
  await operator.step('no-leader', /start the servers that are down/);
  for (const id of others) lab.start(id);
  operator.sees('server-1 server-3 server-4', 'a lost quorum returns');

  await Promise.all(others.map((id) => lab.kill(id)));
  await operator.recover();
  for (const id of others) {
    await operator.startEmpty(
      id,
      await operator.step('node-silent', RegExp(`${id} with an empty`)),
    );
  }
  operator.sees('server-1 server-3 server-4', 'a survivor founds a new group');

  operator.type('chain length 4');
  await operator.startAnother('server-5', await operator.step('chain-short', /another/));
  operator.sees('server-1 server-3 server-4 server-5', 'a short chain is filled');
  t.match(operator.type('get greeting'), 'hello');
});

t.test('separate processes that die', { timeout }, async (t) => {
  const operator = await Operator.of(t, { nodes: 2, coordinators: 3 });
  const { lab } = operator;
  const both = 'node-1 node-2';
  operator.type('put greeting hello');
  /** node-1 served last, and is down. */
  const loseBoth = async (): Promise<void> => {
    await lab.kill('node-2');
    await operator.step('node-silent', /start node-2 again/);
    await lab.kill('node-1');
  };

  await lab.kill('coordinator-3');
  await operator.step('coordinator-silent', /start coordinator-3 again/);
  lab.start('coordinator-3');
  operator.sees(both, 'a coordinator is started again');

  await lab.kill('coordinator-3');
  operator.shell((await operator.step('coordinator-silent', /disk is lost/)).command);
  await operator.startAnother('coordinator-4', await operator.step('coordinators-few', /another/));
  operator.sees(both, 'a coordinator is removed, and another joins');

  await lab.kill('node-2');
  await operator.startEmpty('node-2', await operator.step('node-silent', /disk is lost/));
  operator.sees(both, 'a node starts with an empty directory');

  await loseBoth();
  await operator.step('last-serving', /start node-1 again/);
  for (const id of ['node-1', 'node-2']) lab.start(id);
  operator.sees(both, 'the node that served last is started again');

  await loseBoth();
  const { dataDir } = lab.named('node-1');
  await rename(dataDir, `${dataDir}-disk`);
  lab.start('node-1');
  await operator.step('last-serving', /mount its disk/);
  await lab.kill('node-1');
  await rm(dataDir, { recursive: true });
  await rename(`${dataDir}-disk`, dataDir);
  for (const id of ['node-1', 'node-2']) lab.start(id);
  operator.sees(both, 'its disk is mounted');

  await loseBoth();
  await damage(lab, 'node-1', 'greeting');
  lab.start('node-1');
  operator.shell(`keychaindb get greeting --endpoints ${operator.address} || true`);
  await operator.step('store-damaged', /start node-2 again/);
  lab.start('node-2');
  operator.sees(both, 'a damaged last copy is replaced');

  await loseBoth();
  await operator.step('last-serving', /start any other member/);
  await operator.startEmpty('node-1');
  await operator.step('last-serving', /start node-2, whose copy may be newer/);
  await lab.kill('node-1');
  lab.start('node-2');
  operator.shell((await operator.step('last-serving', /with the copy of node-2/)).command);
  operator.shell((await operator.step('node-silent', /no longer need node-1/)).command);
  operator.sees('node-2', 'the chain goes on with an older copy');

  operator.type('chain length 2');
  await operator.startAnother('node-3', await operator.step('chain-short', /another/));
  operator.sees('node-2 node-3', 'a short chain is filled');
  t.match(operator.type('get greeting'), 'hello');
});

t.test('a server that the others cannot reach', { timeout }, async (t) => {
  const operator = await Operator.of(t, { servers: 3 });
  const { lab } = operator;
  const server = lab.named('server-3');
  const { argv } = server;
  await lab.kill('server-3');
  // It can call the others, as behind a firewall that lets nothing in.
  server.argv = argv.with(argv.indexOf('--peer-listen') + 1, `127.0.0.1:${await freePorts(1)}`);
  lab.start('server-3');
  await operator.step('coordinator-silent', /can reach .* then restart server-3/);
  await lab.kill('server-3');
  server.argv = argv;
  lab.start('server-3');
  operator.sees('server-1 server-2 server-3', 'it is restarted where they reach it');
});

t.test('a new cluster of separate processes', { timeout }, async (t) => {
  const [port, otherPort] = await freePorts(2);
  const address = `127.0.0.1:${port}`;
  const operator = new Operator(Lab.around([], testDir(t)), t, address);
  const { lab } = operator;
  const start = (id: string, grpc: string, ...flags: string[]): void => {
    const dataDir = join(lab.dir, id);
    const argv = [process.execPath, main, 'coordinator', '--data-dir', dataDir, '--listen', grpc];
    argv.push(...flags);
    lab.add({ role: 'coordinator', id, grpc, http: grpc, dataDir, argv, pid: 0 }, [id]);
    lab.start(id);
  };
  const founder = ['--id', 'c1', '--initial-cluster', `c1=${address}`];
  start('c1', address, ...founder);
  await operator.startAnother('node-1', await operator.step('no-chain', /another node/));
  operator.sees('node-1', 'the chain gets its first member');

  await lab.kill('c1');
  await cp(join(lab.dir, 'c1'), join(lab.dir, 'copy'), { recursive: true });
  lab.start('c1');
  start('copy', `127.0.0.1:${otherPort}`, ...founder);
  await operator.step('coordinator-copied', /stop the copy.* another --id.* empty --data-dir/);
  await lab.kill('copy');
  start('c2', `127.0.0.1:${otherPort}`, '--id', 'c2', '--join', address);
  await operator.startAnother('c3', await operator.step('coordinators-few', /another/));
  operator.sees('node-1', 'a copy of a coordinator starts under another id');

  await Promise.all(['c2', 'c3'].map((id) => lab.kill(id)));
  const { text, command } = await operator.step('no-leader', /stop all coordinators/);
  await lab.kill('c1');
  const [old = '', fresh = ''] = ['old', 'c1'].map((name) => join(lab.dir, name));
  await rename(fresh, old);
  operator.shell(command.replace('OLD', old).replace('DIR', fresh));
  start('c1', address, ...(/with (--id .*), and add/.exec(text)?.[1]?.split(' ') ?? []));
  operator.sees('node-1', 'a survivor founds a new group');
});

t.test('the last copy is lost', { timeout }, async (t) => {
  const operator = await Operator.of(t, { nodes: 1, coordinators: 1 });
  const { lab } = operator;
  const backup = join(lab.dir, 'backup');
  operator.type('put greeting hello');
  operator.type(`snapshot save ${backup}`);

  await lab.kill('node-1');
  await damage(lab, 'node-1', 'greeting');
  lab.start('node-1');
  operator.shell(`keychaindb get greeting --endpoints ${operator.address} || true`);
  await operator.step('store-damaged', /^restore a backup/);
  await lab.kill('node-1');
  await operator.step('last-serving', /lost for good, restore a backup/);
  const restored = new Operator(await restoredLab(backup, testDir(t), 1), t);
  restored.sees('restored-1', 'a backup is restored');
  t.match(restored.type('get greeting'), 'hello');

  await operator.startEmpty('node-1');
  operator.shell((await operator.step('last-serving', /continue with an empty store/)).command);
  operator.sees('node-1', 'or the chain goes on with an empty store');
  t.equal(operator.type('ls --count').trim(), '0');
});

t.test('a slow disk', { ...needs('strace'), timeout }, async (t) => {
  const operator = await Operator.of(t, { servers: 3 });
  const cure = slowDisk(t, operator, 'server-3', '2s');
  const { command } = await operator.step('node-slow', /admit it at once/);
  await cure();
  operator.shell(command);
  operator.sees('server-1 server-2 server-3', 'a cured server is admitted');
});

t.test('only a slow server survives', { ...needs('strace'), timeout }, async (t) => {
  const operator = await Operator.of(t, { servers: 3 });
  const { lab } = operator;
  operator.type('put greeting hello');
  const cure = slowDisk(t, operator, 'server-1', '300ms');
  await operator.step('node-slow', /admit it at once/);
  await lab.until('it follows', ({ others }) => others[0]?.state === MemberState.WAITING);
  await cure();
  const lost = ['server-2', 'server-3'];
  await Promise.all(lost.map((id) => lab.kill(id)));
  await operator.recover();
  for (const id of lost) {
    await operator.startEmpty(
      id,
      await operator.step('node-silent', RegExp(`${id} with an empty`)),
    );
  }
  operator.sees('server-1 server-2 server-3', 'the chain goes on with its copy');
  t.match(operator.type('get greeting'), 'hello');
});

t.test('only a slow node survives', { ...needs('strace'), timeout }, async (t) => {
  const operator = await Operator.of(t, { nodes: 3, coordinators: 1 });
  const { lab } = operator;
  const cure = slowDisk(t, operator, 'node-3', '300ms');
  await operator.step('node-slow', /admit it at once/);
  await lab.until('it follows', ({ others }) => others[0]?.state === MemberState.WAITING);
  await cure();
  const lost = ['node-1', 'node-2'];
  await Promise.all(lost.map((id) => lab.kill(id)));
  operator.shell((await operator.step('last-serving', /with the copy of node-3/)).command);
  for (const id of lost) await operator.startEmpty(id);
  operator.sees('node-1 node-2 node-3', 'the chain goes on with its copy');
});

const mayMount = spawnSync('unshare', ['-Urm', 'true']).status === 0;

t.test('one disk is full', { skip: !mayMount && 'needs user namespaces', timeout }, async (t) => {
  const operator = await Operator.of(t, { servers: 3 });
  const { lab } = operator;
  const server = lab.named('server-3');
  await lab.kill('server-3');
  const mount = 'mkdir "$0" && mount -t tmpfs -o size=100m disk "$0" && exec "$@"';
  server.argv = ['unshare', '-Urm', 'sh', '-c', mount, server.dataDir, ...server.argv];
  await operator.startEmpty('server-3');
  await lab.serving(['server-1', 'server-2', 'server-3']);
  const filler = `/proc/${server.pid}/root${server.dataDir}/filler`;
  await writeFile(filler, Buffer.alloc(78 << 20));
  await operator.step('disk-low', /^make room on the disk of server-3/);
  await rm(filler);
  operator.sees('server-1 server-2 server-3', 'room is made on it');
});

t.test('a single server', { ...needs('strace'), timeout }, async (t) => {
  const operator = await Operator.of(t, { servers: 1 });
  const { lab } = operator;
  const restart = async (quota: string): Promise<void> => {
    await lab.kill('server-1');
    lab.named('server-1').argv = [...lab.named('server-1').argv, '--quota-bytes', quota];
    lab.start('server-1');
  };
  const fill = async (): Promise<void> => {
    const client = lab.client();
    const put = (at: number) => client.put(`fill/${at}`, randomBytes(256 << 10));
    for (let at = 0; await put(at).catch(() => false);) at += 1;
  };

  const cure = slowDisk(t, operator, 'server-1', '20s');
  await operator.step('disk-stuck', /restart it/);
  await cure();
  await restart('8MiB');
  operator.sees('server-1', 'it is restarted after its disk was stuck');

  await fill();
  const { command } = await operator.step('no-space', /delete keys/);
  const { revision } = JSON.parse(operator.type('del --prefix fill/ -o json'));
  operator.shell(command.replace('REVISION', revision));
  operator.sees('server-1', 'keys are deleted, and history is compacted');

  await fill();
  await operator.step('no-space', /raise --quota-bytes/);
  await restart('9.5MiB');
  await operator.step('disk-low', /raise --quota-bytes/);
  await restart('64MiB');
  operator.sees('server-1', 'the quota is raised');
});

/** Delays each sync of a server while a client writes. Returns the cure. */
function slowDisk(t: Test, { lab, address }: Operator, id: string, delay: string) {
  const inject = `inject=fsync,fdatasync:delay_enter=${delay}`;
  const traced = ['-qqf', '-o/dev/null', '-etrace=fsync,fdatasync', '-e', inject];
  const writes = [main, 'check', 'perf', '--endpoints', address];
  const children = [
    spawn('strace', [...traced, '-p', `${lab.named(id).pid}`], { stdio: 'ignore' }),
    spawn(process.execPath, writes, { stdio: 'ignore' }),
  ];
  const exits = children.map((child) => once(child, 'exit'));
  const cure = async (): Promise<void> => {
    for (const child of children) child.kill('SIGKILL');
    await Promise.all(exits);
  };
  t.teardown(cure);
  return cure;
}

/** Flips a byte in the stored value of a key. */
async function damage(lab: Lab, id: string, name: string): Promise<void> {
  const { dataDir } = lab.named(id);
  const key = await newestRecordOf(dataDir, name);
  const engine = await RocksEngine.open(dataDir);
  const value = ((await engine.get(key)) ?? Buffer.of()).map((byte, at) => byte ^ Number(at === 3));
  await engine.write([{ type: 'put', key, value }], { sync: true });
  await engine.close();
}
