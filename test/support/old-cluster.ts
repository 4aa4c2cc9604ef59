/* A cluster of the previous release. All requests come from the release's own client and command line, and all processes keep its flags. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { Test } from 'tap';
import type { connect, KeychainClient } from '../../src/client/client.js';
import { type Lab, main, type ServersOptions } from '../../tools/lab/processes/cluster.js';
import { planLab } from './labs.js';
import { previousBuild, previousMain } from './release-builds.js';

/** The logs are so short that they soon lose their beginning. */
const flags = ['--detection-ms', '3000', '--election-ms', '1000', '--log-entries-max', '40'];
export const timeoutMs = 60_000;

export type OldOptions = Pick<ServersOptions, 'isSecure' | 'founding'> & {
  /** The servers back up to `archive` in the lab's directory. */
  readonly hasArchive?: boolean;
};

export class OldCluster {
  readonly lab: Lab;
  /** Every acknowledged write. */
  readonly expected = new Map<string, string>();
  /** The writes that changed a key, in order. */
  readonly changes: string[] = [];
  client: KeychainClient;
  login: readonly string[] = [];
  readonly #connect: typeof connect;
  #writes = 0;

  static async start(t: Test, options: OldOptions = {}): Promise<OldCluster> {
    const lab = await planLab(t, { program: previousMain(), flags, ...options });
    const archive = options.hasArchive
      ? [`--archive=${join(lab.dir, 'archive')}`, '--archive-plain']
      : [];
    for (const server of lab.processes) server.flags = [...(server.flags ?? []), ...archive];
    await lab.launch();
    const old = await import(join(previousBuild(), 'dist/src/client/client.js'));
    const cluster = new OldCluster(lab, old.connect);
    t.teardown(() => cluster.client.close());
    return cluster;
  }

  private constructor(lab: Lab, oldConnect: typeof connect) {
    this.lab = lab;
    this.#connect = oldConnect;
    this.client = oldConnect({ endpoints: lab.addresses('proxy'), tls: lab.tls, timeoutMs });
  }

  async command(...words: string[]): Promise<string> {
    const { lab } = this;
    const tls = lab.tls
      ? [`--cacert=${lab.tls.ca}`, `--cert=${lab.tls.cert}`, `--key=${lab.tls.key}`]
      : [];
    const common = [
      `--endpoints=${lab.addresses('proxy')}`,
      '--timeout=60s',
      ...tls,
      ...this.login,
    ];
    return (await promisify(execFile)(process.execPath, [previousMain(), ...words, ...common]))
      .stdout;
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
      endpoints: this.lab.addresses('proxy'),
      tls: this.lab.tls,
      timeoutMs,
      user: 'root',
      password: 'secret',
    });
  }

  /** Restarts servers at the same time, and waits until all that ran serve again. */
  async restart(ids: readonly string[], program: string, signal: NodeJS.Signals): Promise<void> {
    const { lab } = this;
    const running = lab.ids.filter((id) => lab.shouldRun(id));
    const before = (await lab.serving(running)).members.filter(({ id }) => ids.includes(id));
    await Promise.all(ids.map((id) => lab.kill(id, signal)));
    await this.launch(ids, program);
    await lab.until(`${ids} are back`, ({ members }) =>
      before.every((was) =>
        members.some((m) => m.id === was.id && m.incarnation > was.incarnation),
      ),
    );
    await lab.serving(running);
  }

  async join(id: string): Promise<void> {
    const { lab } = this;
    await lab.addServer(id);
    if (this.login.length > 0 && lab.tls === undefined) {
      for (const other of lab.ids) if (other !== id) await lab.logs(other, /peer port is closed/);
      await this.command('chain', 'add', id, lab.peer(id));
    }
    await this.launch([id], main);
    await this.lab.serving(this.lab.ids);
  }

  /** The server runs this program from its next start on. */
  install(id: string, program: string): void {
    const server = this.lab.named(id);
    server.argv = server.argv.with(1, program);
  }

  launch(ids: readonly string[], program: string): Promise<void> {
    for (const id of ids) this.install(id, program);
    return this.lab.launch(...ids);
  }

  /** Restarts one process after the other with a program, while the release's client writes. */
  async rollUnderWrites(program = main): Promise<void> {
    let isDone = false;
    const writer = async () => {
      while (!isDone) await this.write(1);
    };
    await Promise.all([writer(), this.roll(program).finally(() => (isDone = true))]);
  }

  async roll(program = main): Promise<void> {
    for (const id of this.lab.ids) {
      await this.restart([id], program, 'SIGTERM');
      const { minCopies } = await this.lab.serving(this.lab.ids);
      assert.equal(minCopies, 2, 'the minimum of copies stays');
    }
  }

  /**
   * Takes a lock, and watches the keys of `write`. The returned function checks that the lock was never lost, and that the
   * watch got each change once and in order.
   */
  async hold(): Promise<(t: Test) => Promise<void>> {
    const { client } = this;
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
}

export async function valuesOf(client: KeychainClient, keys: Iterable<string>, node: string) {
  const read = [...keys].map(async (key) => {
    const found = await client.get(key, { node });
    return [key, found === undefined ? 'absent' : Buffer.from(found.value).toString()] as const;
  });
  return new Map(await Promise.all(read));
}
