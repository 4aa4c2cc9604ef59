/* A cluster of a release. All requests come from the release's own client and command line, and all processes keep its flags. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtempSync, openSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { Test } from 'tap';
import { recordLevelKnown } from '../../src/base/record-level.js';
import type { connect, KeychainClient } from '../../src/client/client.js';
import { freeAddresses } from '../../src/net/socket/free-ports.js';
import { until } from '../../tools/lab/base/until.js';
import { Lab, type LabProcess, main } from '../../tools/lab/processes/cluster.js';
import { built, mainOf, type Release } from './release-builds.js';

const timing = ['--detection-ms', '3000', '--election-ms', '1000'];
export const timeoutMs = 60_000;

export class OldCluster {
  readonly release: Release;
  readonly lab: Lab;
  /** Every acknowledged write. */
  readonly expected = new Map<string, string>();
  /** The writes that changed a key, in order. */
  readonly changes: string[] = [];
  readonly nodes: string[];
  client: KeychainClient;
  login: readonly string[] = [];
  readonly #connect: typeof connect;
  readonly #flags: readonly string[];
  #writes = 0;

  /** By default the logs are so short that they soon lose their beginning. */
  static async start(
    t: Test,
    release: Release,
    more = ['--log-entries-max', '40'],
  ): Promise<OldCluster> {
    const flags = [...timing, ...more];
    const dataDir = mkdtempSync(join(tmpdir(), 'keychaindb-release-'));
    const shape = release === '0.1.0' ? { proxies: 2 } : { servers: 3 };
    const lab = await Lab.start({ ...shape, dataDir, from: mainOf(release), args: flags });
    const old = await import(join(built(release), 'dist/src/client/client.js'));
    const cluster = new OldCluster(release, lab, old.connect, flags);
    t.teardown(async () => {
      cluster.client.close();
      await lab.stop();
      if (t.passing()) rmSync(dataDir, { recursive: true, maxRetries: 5 });
    });
    return cluster;
  }

  private constructor(
    release: Release,
    lab: Lab,
    oldConnect: typeof connect,
    flags: readonly string[],
  ) {
    this.#flags = flags;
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
      const now = deletes ? 'absent' : value;
      if (now !== (this.expected.get(key) ?? 'absent')) this.changes.push(`${key} ${now}`);
      this.expected.set(key, now);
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
      await until(
        `${id} answers`,
        async () => !this.lab.isRunning(id) || (await this.lab.fetch(id, '/livez')).ok,
      );
    }
  }

  async join(id: string, program = main): Promise<void> {
    const [grpc = '', peer = ''] = await freeAddresses(2);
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
      argv: [...argv, ...joins, ...this.#flags],
    });
    this.start(id, program);
    this.nodes.push(id);
    await this.lab.serving(this.nodes, timeoutMs);
  }

  /** Restarts one process after the other with this program, while the release's client writes. */
  async rollUnderWrites(): Promise<void> {
    let isDone = false;
    const writer = async () => {
      while (!isDone) await this.write(1);
    };
    await Promise.all([writer(), this.roll().finally(() => (isDone = true))]);
  }

  async roll(): Promise<void> {
    for (const { id } of this.lab.processes) {
      const { minCopies } = await this.lab.serving(this.nodes, timeoutMs);
      if (this.release >= '0.5.0') assert.equal(minCopies, 2, 'the minimum of copies stays');
      else assert.equal(minCopies, undefined, `${id} is still old, and would not obey a minimum`);
      await this.restart([id], main, 'SIGTERM');
    }
    await this.hasMinimum();
  }

  /** C1: three servers get a minimum of two copies when all are new. The separate nodes of 0.1.0 get none. */
  async hasMinimum(): Promise<void> {
    const wanted = this.release === '0.1.0' ? undefined : 2;
    await this.lab.until(
      `the minimum of copies is ${wanted}`,
      ({ records, minCopies }) => records === recordLevelKnown && minCopies === wanted,
      timeoutMs,
    );
  }

  /**
   * Takes a lock, and watches the keys of `write`. The returned function checks that the lock was never lost, and that the
   * watch got each change once and in order.
   */
  async hold(client = this.client): Promise<(t: Test) => Promise<void>> {
    const lock = await client.locks.acquire('lock', { ttlSeconds: 30 });
    const { revision: first } = await client.put('key/first', '');
    const writesBefore = this.changes.length;
    const watch = client.watch({ prefix: 'key/', revision: first + 1 });
    const seen: string[] = [];
    const watched = (async () => {
      for await (const { changes } of watch) {
        for (const { key, value, deleted } of changes) {
          if (Buffer.from(key).toString() === 'key/last') return;
          seen.push(`${Buffer.from(key)} ${deleted ? 'absent' : Buffer.from(value)}`);
        }
      }
    })();
    // The check awaits it.
    watched.catch(() => undefined);
    return async (t) => {
      const last = { compare: [lock.held], success: [{ put: 'key/last', value: '' }] };
      const { succeeded } = await client.txn(last);
      t.ok(succeeded && !lock.signal.aborted, 'the lock is still held');
      if (!succeeded) return;
      await watched;
      t.ok(seen.length > 0, `the watch got ${seen.length} changes`);
      t.same(seen, this.changes.slice(writesBefore), 'each once, and in order');
      await lock.release();
    };
  }

  async metrics({ http }: LabProcess): Promise<string> {
    return (await fetch(`http://${http}/metrics`)).text();
  }
}

export async function valuesOf(client: KeychainClient, keys: Iterable<string>, node: string) {
  const read = [...keys].map(async (key) => {
    const found = await client.get(key, { node });
    return [key, found === undefined ? 'absent' : Buffer.from(found.value).toString()] as const;
  });
  return new Map(await Promise.all(read));
}
