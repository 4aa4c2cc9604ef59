import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync } from 'node:fs';
import { join } from 'node:path';
import type { StatusReport } from '../../../src/proxy/status.js';
import { main } from '../../lab/processes/cluster.js';
import { pause } from '../../lab/processes/faults.js';
import { Relay } from '../../lab/processes/relay.js';
import { freePorts } from './etcd.js';
import { etcdProgram } from './etcd-program.js';

export type Product = 'keychaindb' | 'etcd';

export interface Server {
  readonly id: string;
  readonly dataDir: string;
  /** host:port for clients. */
  readonly address: string;
  readonly peerAddress: string;
  /** The other servers dial this relay in place of `peerAddress`. */
  readonly relay: Relay | undefined;
  process?: ChildProcess;
}

/** Three servers of ours or of etcd, asked through etcd's JSON gateway, which both have. Each logs to DIR/ID.log. */
export class ThreeServers {
  readonly servers: readonly Server[];
  readonly #product: Product;

  private constructor(product: Product, servers: readonly Server[]) {
    this.#product = product;
    this.servers = servers;
  }

  /** The data directories are DIR/s1 to DIR/s3. */
  static async start(product: Product, dir: string, { isRelayed = false } = {}) {
    const addresses = (await freePorts(6)).map((port) => `127.0.0.1:${port}`);
    const servers = ['s1', 's2', 's3'].map(async (id, i): Promise<Server> => {
      const [address = '', peerAddress = ''] = addresses.slice(2 * i);
      const relay = isRelayed ? await Relay.listen(peerAddress) : undefined;
      return { id, dataDir: join(dir, id), address, peerAddress, relay };
    });
    const cluster = new ThreeServers(product, await Promise.all(servers));
    try {
      await cluster.startAll();
    } catch (error) {
      await cluster.stop();
      throw error;
    }
    return cluster;
  }

  /** Resolves when every server is ready. */
  async startAll(): Promise<void> {
    for (const server of this.servers) {
      const log = openSync(`${server.dataDir}.log`, 'a');
      // The kernel kills a server when this process is gone.
      const args = ['--pdeathsig', 'KILL', ...this.#commandOf(server)];
      server.process = spawn('setpriv', args, { stdio: ['ignore', log, log] });
      closeSync(log);
    }
    const path = this.#product === 'etcd' ? '/health' : '/readyz?node';
    const deadline = performance.now() + 60_000;
    for (const { id, address } of this.servers) {
      while (!(await fetch(`http://${address}${path}`).catch(() => undefined))?.ok) {
        if (performance.now() > deadline) throw new Error(`${id} was not ready within a minute`);
        await pause(100);
      }
    }
  }

  #commandOf(server: Server): readonly string[] {
    const { id, dataDir, address, peerAddress } = server;
    const scheme = this.#product === 'etcd' ? 'http://' : '';
    const dialed = (each: Server): string => scheme + (each.relay?.address ?? each.peerAddress);
    const first = this.servers.map((each) => `${each.id}=${dialed(each)}`).join();
    const shared = [`--data-dir=${dataDir}`, `--initial-cluster=${first}`];
    if (this.#product === 'keychaindb') {
      const own = [
        `--listen=${address}`,
        `--peer-listen=${peerAddress}`,
        `--advertise=${dialed(server)}`,
      ];
      return [process.execPath, main, 'server', `--id=${id}`, ...own, ...shared];
    }
    return [
      etcdProgram(),
      `--name=${id}`,
      `--listen-client-urls=http://${address}`,
      `--advertise-client-urls=http://${address}`,
      `--listen-peer-urls=http://${peerAddress}`,
      `--initial-advertise-peer-urls=${dialed(server)}`,
      ...shared,
    ];
  }

  get exited(): readonly Server[] {
    return this.servers.filter(
      ({ process }) => (process?.exitCode ?? process?.signalCode) !== null,
    );
  }

  async killAll(): Promise<void> {
    const { exited } = this;
    for (const { process } of this.servers.filter((server) => !exited.includes(server))) {
      if (process?.kill('SIGKILL')) await once(process, 'exit');
    }
  }

  async stop(): Promise<void> {
    await this.killAll();
    for (const { relay } of this.servers) relay?.close();
  }
}

/** One call of etcd's API. Rejects with the text of a refusal. */
export async function call<Answer>(
  { address }: Server,
  path: string,
  body: object,
  timeoutMs = 10_000,
) {
  const response = await fetch(`http://${address}/v3/${path}`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(body),
    signal: AbortSignal.timeout(timeoutMs),
  });
  if (!response.ok) throw new Error(await response.text());
  return (await response.json()) as Answer;
}

export async function statusAt({ address }: Server): Promise<StatusReport> {
  return (await (await fetch(`http://${address}/v1/status`)).json()) as StatusReport;
}
