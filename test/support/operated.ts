import { setTimeout } from 'node:timers/promises';
import type { Test } from 'tap';
import { connect, type KeychainClient } from '../../src/client/client.js';
import { until } from '../../tools/lab/base/until.js';
import type { Lab } from '../../tools/lab/processes/cluster.js';
import { type Ran, runCommand } from './commands.js';
import { enableUsers } from './labs.js';

export const password = 'secret-pw';
/** Milliseconds between two writes. */
const paceMs = 25;

/** Real servers with `--cluster`, an operator's shell, and a client that writes at each running server in turn until the test ends. */
export class Operated {
  readonly lab: Lab;
  readonly #acknowledged: string[] = [];
  readonly #clients = new Map<string, KeychainClient>();
  #hasUsers = false;
  #isOver = false;
  #writing: Promise<void>;

  /** @param lab planned, and not started */
  constructor(t: Test, lab: Lab) {
    this.lab = lab;
    lab.list();
    this.#writing = this.#write();
    t.teardown(async () => {
      this.#isOver = true;
      for (const client of this.#clients.values()) client.close();
      await this.#writing;
      await lab.stop();
    });
  }

  client(id: string): KeychainClient {
    const { grpc } = this.lab.named(id);
    const name = `${grpc} ${this.#hasUsers}`;
    const options = { endpoints: [grpc], tls: this.lab.tls, spreadReads: false, timeoutMs: 20_000 };
    const client =
      this.#clients.get(name) ??
      connect({ ...options, ...(this.#hasUsers && { user: 'root', password }) });
    this.#clients.set(name, client);
    return client;
  }

  async enableUsers(id: string): Promise<void> {
    await enableUsers(this.client(id), password);
    this.#hasUsers = true;
  }

  /** Runs a command against these servers, as an operator, in the folder of the lab. A flag among the words wins. */
  run(at: readonly string[], ...words: readonly string[]): Promise<Ran> {
    const { tls, dir: cwd } = this.lab;
    const env = {
      KEYCHAINDB_ENDPOINTS: at.map((id) => this.lab.named(id).grpc).join(),
      ...(tls && { KEYCHAINDB_CACERT: tls.ca, KEYCHAINDB_CERT: tls.cert, KEYCHAINDB_KEY: tls.key }),
      ...(this.#hasUsers && { KEYCHAINDB_USER: 'root', KEYCHAINDB_PASSWORD_FILE: '-' }),
    };
    return runCommand(words, { cwd, env, input: `${password}\n` });
  }

  /** `member remove`, then the server is stopped and its disk deleted. */
  async retire(id: string, at: string): Promise<void> {
    await until(`${id} is removed`, async () => {
      const { code, stderr } = await this.run([at], 'member', 'remove', id, '--yes');
      if (code !== 0) throw new Error(stderr);
    });
    await this.lab.wipe(id);
  }

  /** Waits until the cluster is healthy, and exactly these servers serve and vote. Then checks the writes. */
  async isHealthy(t: Test, ids: readonly string[]): Promise<void> {
    await this.lab.ready(...ids);
    await this.lab.status(ids[0] ?? '', ({ healthy, servers, coordinators }) => {
      const full = servers.filter(
        ({ state, coordinator }) => state === 'serving' && coordinator !== '',
      );
      return (
        healthy &&
        coordinators.length === ids.length &&
        full
          .map(({ id }) => id)
          .sort()
          .join() === ids.join()
      );
    });
    await this.hasAllWrites(t, ids);
  }

  /** Waits for a further acknowledged write, and then looks for all of them at each of these servers. */
  async hasAllWrites(t: Test, ids: readonly string[]): Promise<void> {
    const before = this.#acknowledged.length;
    await until('writes go on', () => this.#acknowledged.length > before);
    const wanted = [...this.#acknowledged];
    for (const id of ids) {
      const missing = new Set(wanted);
      let page: Uint8Array = new Uint8Array();
      do {
        const response = await this.client(id).range({ prefix: 'written/', node: id, page });
        for (const { key } of response.entries) missing.delete(Buffer.from(key).toString());
        page = response.page;
      } while (page.byteLength > 0);
      t.same([...missing], [], `${id} has all ${wanted.length} acknowledged writes`);
    }
  }

  async withoutWrites(work: () => Promise<void>): Promise<void> {
    this.#isOver = true;
    await this.#writing;
    await work();
    this.#isOver = false;
    this.#writing = this.#write();
  }

  async #write(): Promise<void> {
    for (let count = 0; !this.#isOver; count += 1) {
      const running = this.lab.ids.filter((id) => this.lab.isRunning(id));
      const id = running[count % running.length];
      const key = `written/${count}`;
      if (id !== undefined) {
        await this.client(id)
          .put(key, '', { timeoutMs: 1_000 })
          .then(
            () => this.#acknowledged.push(key),
            () => undefined,
          );
      }
      await setTimeout(paceMs);
    }
  }
}
