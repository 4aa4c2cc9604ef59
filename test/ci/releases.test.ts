/*
 * A cluster of each release gets this program. The cluster has had several epochs, and its logs have lost their beginning.
 * All requests come from the release's own client and command line, and all processes keep the release's command lines.
 */

import { execFile } from 'node:child_process';
import { existsSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import t, { type Test } from 'tap';
import { version } from '../../src/base/version.js';
import type { connect, KeychainClient } from '../../src/client/client.js';
import { freePorts } from '../../src/cmd/demo/plan.js';
import { Lab, type LabProcess, main } from '../../tools/lab/processes/cluster.js';
import { built, mainOf, needsHistory, type Release, releases } from '../support/release-builds.js';

const ways = ['stopped and opened', 'upgraded at rest', 'upgraded under writes'] as const;
const flags = ['--log-entries-max', '40', '--detection-ms', '3000', '--election-ms', '1000'];
const timeoutMs = 60_000;

class OldCluster {
  readonly release: Release;
  readonly lab: Lab;
  /** Every acknowledged write. */
  readonly expected = new Map<string, string>();
  readonly nodes: string[];
  client: KeychainClient;
  login: readonly string[] = [];
  readonly #connect: typeof connect;
  #writes = 0;

  static async start(t: Test, release: Release): Promise<OldCluster> {
    const dataDir = mkdtempSync(join(tmpdir(), 'keychaindb-release-'));
    const shape = release === '0.1.0' ? { proxies: 2 } : { servers: 3 };
    const lab = await Lab.start({ ...shape, dataDir, from: mainOf(release), args: flags });
    const old = await import(join(built(release), 'dist/src/client/client.js'));
    const cluster = new OldCluster(release, lab, old.connect);
    t.teardown(async () => {
      cluster.client.close();
      await lab.stop();
      if (t.passing()) rmSync(dataDir, { recursive: true, maxRetries: 5 });
    });
    return cluster;
  }

  private constructor(release: Release, lab: Lab, oldConnect: typeof connect) {
    this.release = release;
    this.lab = lab;
    this.nodes = lab.of('node').map(({ id }) => id);
    this.#connect = oldConnect;
    this.client = oldConnect({ endpoints: this.endpoints, timeoutMs });
  }

  get endpoints(): string[] {
    return this.lab.of('proxy').map(({ grpc }) => grpc);
  }

  async command(...words: string[]): Promise<string> {
    const common = ['--endpoints', this.endpoints.join(), '--timeout', '60s', ...this.login];
    const args = [mainOf(this.release), ...words, ...common];
    return (await promisify(execFile)(process.execPath, args)).stdout;
  }

  /** New keys, new values and deletions. */
  async write(count: number): Promise<void> {
    for (let left = count; left > 0; left -= 1) {
      this.#writes += 1;
      const [key, value] = [`key/${this.#writes % 97}`, `value ${this.#writes}`];
      const deletes = this.#writes % 11 === 0;
      await (deletes ? this.client.delete(key) : this.client.put(key, value));
      this.expected.set(key, deletes ? 'absent' : value);
    }
  }

  async secure(): Promise<void> {
    const file = join(this.lab.dir, 'password');
    writeFileSync(file, 'secret');
    await this.command('user', 'add', 'root', '--new-password-file', file);
    await this.command('user', 'grant', 'root', 'root');
    await this.command('auth', 'enable');
    this.login = ['--user', 'root', '--password-file', file];
    this.client.close();
    this.client = this.#connect({
      endpoints: this.endpoints,
      timeoutMs,
      user: 'root',
      password: 'secret',
    });
  }

  start(id: string, program: string): void {
    const process_ = this.lab.named(id);
    process_.argv = process_.argv.with(1, program);
    this.lab.start(id, openSync(join(this.lab.dir, `${id}.log`), 'a'));
  }

  /** Restarts processes at the same time, and waits until all nodes serve again. */
  async restart(ids: readonly string[], program: string, signal: NodeJS.Signals): Promise<void> {
    const before = (await this.lab.serving(this.nodes, timeoutMs)).members;
    for (const id of ids) this.lab.signal(id, signal);
    for (const id of ids) await this.lab.gone(id);
    for (const id of ids) this.start(id, program);
    const old = before.filter(({ id }) => ids.includes(id));
    await this.lab.until(
      `${ids} are back`,
      ({ members }) =>
        old.every((was) => members.some((m) => m.id === was.id && m.incarnation > was.incarnation)),
      timeoutMs,
    );
    await this.lab.serving(this.nodes, timeoutMs);
    for (const id of ids) {
      const url = `http://${this.lab.named(id).http}/livez`;
      while (!(await fetch(url).catch(() => undefined))?.ok && this.lab.isRunning(id));
    }
  }

  async join(id: string, program = main): Promise<void> {
    const [grpc = '', peer = ''] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
    const dataDir = join(this.lab.dir, id);
    const known = this.lab
      .of('coordinator')
      .map(({ grpc }) => grpc)
      .join();
    const role = this.release === '0.1.0' ? 'node' : 'server';
    const joins =
      role === 'node'
        ? ['--join', '--coordinators', known, '--http', peer]
        : ['--peer-listen', peer, '--join', known];
    const argv = [
      process.execPath,
      program,
      role,
      '--id',
      id,
      '--listen',
      grpc,
      '--data-dir',
      dataDir,
    ];
    this.lab.add({
      role,
      id,
      grpc,
      http: role === 'node' ? peer : grpc,
      peer,
      dataDir,
      pid: 0,
      argv: [...argv, ...joins, ...flags],
    });
    this.start(id, program);
    this.nodes.push(id);
    await this.lab.serving(this.nodes, timeoutMs);
  }

  async metrics({ http }: LabProcess): Promise<string> {
    return (await fetch(`http://${http}/metrics`)).text();
  }
}

async function valuesOf(client: KeychainClient, keys: Iterable<string>, node: string) {
  const read = [...keys].map(async (key) => {
    const found = await client.get(key, { node });
    return [key, found === undefined ? 'absent' : Buffer.from(found.value).toString()] as const;
  });
  return new Map(await Promise.all(read));
}

/** Writes in several epochs, until every log has lost its beginning. */
async function age(cluster: OldCluster): Promise<void> {
  for (const id of cluster.nodes.slice(0, 2)) {
    await cluster.write(60);
    await cluster.restart([id], mainOf(cluster.release), 'SIGTERM');
  }
  for (const id of cluster.nodes) {
    const hasDropped = /^keychaindb_log_start_revision\S* [1-9]/m;
    do await cluster.write(10);
    while (!hasDropped.test(await cluster.metrics(cluster.lab.named(id))));
  }
}

async function upgrade(cluster: OldCluster, way: (typeof ways)[number]): Promise<void> {
  const ids = cluster.lab.processes.map(({ id }) => id);
  if (way === 'stopped and opened') return cluster.restart(ids, main, 'SIGKILL');
  let isDone = way === 'upgraded at rest';
  const writer = async () => {
    while (!isDone) await cluster.write(1);
  };
  const restarts = async () => {
    for (const id of ids) await cluster.restart([id], main, 'SIGTERM');
  };
  await Promise.all([writer(), restarts().finally(() => (isDone = true))]);
}

async function metricNames(cluster: OldCluster): Promise<readonly string[]> {
  const texts = await Promise.all(cluster.lab.processes.map((each) => cluster.metrics(each)));
  return [...new Set(texts.join('\n').match(/(?<=^# TYPE )keychaindb_\w+/gm))];
}

async function restores(t: Test, file: string, expected: Map<string, string>): Promise<void> {
  const [grpc = '', peer = ''] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
  const dataDir = `${file}.restored`;
  const place = ['--id', 's1', '--data-dir', dataDir, '--peer-listen', peer];
  await promisify(execFile)(process.execPath, [main, 'snapshot', 'restore', file, ...place]);
  const argv = [
    process.execPath,
    main,
    'server',
    ...place,
    '--listen',
    grpc,
    '--initial-cluster',
    `s1=${peer}`,
  ];
  const lab = Lab.around(
    [{ role: 'server', id: 's1', grpc, http: grpc, peer, dataDir, argv, pid: 0 }],
    dataDir,
  );
  lab.start('s1', openSync(`${file}.log`, 'a'));
  const { connect } = await import('../../src/client/client.js');
  const client = connect({ endpoints: [grpc], timeoutMs, user: 'root', password: 'secret' });
  try {
    t.same(await valuesOf(client, expected.keys(), 's1'), expected, 'its backup file restores');
  } finally {
    client.close();
    await lab.stop();
  }
}

for (const release of Object.keys(releases) as Release[]) {
  t.test(`${release} and this program take each other's snapshots`, needsHistory, async (t) => {
    const cluster = await OldCluster.start(t, release);
    const { lab, expected, client } = cluster;
    await age(cluster);
    // The tail feeds a newcomer, and the newcomer becomes the tail.
    for (const [id, program] of Object.entries({ newer: main, older: mainOf(release) })) {
      await cluster.join(id, program);
      t.equal((await lab.serving(cluster.nodes, timeoutMs)).members.at(-1)?.id, id);
      t.same(await valuesOf(client, expected.keys(), id), expected, `keys at ${id}`);
    }
  });

  for (const way of ways) {
    t.test(`a cluster of ${release} is ${way}`, needsHistory, async (t) => {
      const cluster = await OldCluster.start(t, release);
      const { lab, expected } = cluster;
      const lease = release === '0.1.0' ? undefined : await cluster.client.leases.grant(3_600);
      if (lease !== undefined) {
        await cluster.client.put('leased', 'x', { lease: lease.id });
        expected.set('leased', 'x');
        await cluster.secure();
      }
      await age(cluster);
      const backup = { file: join(lab.dir, 'backup'), expected: new Map(expected) };
      if (lease !== undefined) await cluster.command('snapshot', 'save', backup.file);
      const metrics = await metricNames(cluster);

      await upgrade(cluster, way);
      for (const id of cluster.nodes) await cluster.restart([id], main, 'SIGTERM');
      await cluster.join('newcomer');

      for (const node of cluster.nodes) {
        t.same(await valuesOf(cluster.client, expected.keys(), node), expected, `keys at ${node}`);
        const { dataDir } = lab.of('node').find(({ id }) => id === node) ?? lab.named(node);
        t.notOk(existsSync(join(dataDir, 'set-aside')), `${node} kept its store`);
        t.notMatch(readFileSync(join(lab.dir, `${node}.log`), 'utf8'), /empty store|was emptied/);
      }
      await cluster.command('put', 'greeting', 'hello');
      t.match(await cluster.command('get', 'greeting'), /^hello/);
      const { nodes } = await cluster.client.chainStatus();
      t.same(new Set(nodes.map((node) => node.version)), new Set([version()]));
      const kept = await metricNames(cluster);
      t.same(
        metrics.filter((name) => !kept.includes(name)),
        [],
        'no metric is gone',
      );
      if (lease === undefined) return;
      await cluster.client.leases.revoke(lease.id);
      t.equal(await cluster.client.get('leased'), undefined, 'the lease has kept its key');
      await t.rejects(lab.client().get('greeting'), 'users are still needed');
      if (way === 'stopped and opened') await restores(t, backup.file, backup.expected);
    });
  }
}
