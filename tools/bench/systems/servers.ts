import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, type KeychainClient } from '../../../src/client/client.js';
import { main, servingIds } from '../../lab/processes/cluster.js';
import { Relay } from '../../lab/processes/relay.js';
import { freePorts } from './etcd.js';
import { proxyCounts } from './keychaindb.js';
import type { Door, ServerProcess, System } from './system.js';

const readyMs = 120_000;

export interface ServersOptions {
  readonly members: number;
  /** The Node that runs the servers. */
  readonly node: string;
  /** The servers reach each other through relays in this process. */
  readonly isRelayed?: boolean;
}

export interface Server extends ServerProcess {
  readonly role: 'member' | 'replica';
  /** host:port for clients. */
  readonly address: string;
  readonly relay: Relay | undefined;
  readonly child: ChildProcess;
}

/** The addresses of a server that is about to start. */
interface Place extends Pick<Server, 'id' | 'role' | 'address' | 'relay'> {
  readonly peerAddress: string;
  readonly advertised: string;
}

/** Processes of `keychaindb server` with default settings: members s1, s2, … and read replicas r1, r2, … */
export class Servers implements System {
  readonly name = 'keychaindb';
  readonly #options: ServersOptions;
  readonly #dir: string;
  readonly #all: Server[] = [];
  #founders: readonly Place[] = [];
  #client: KeychainClient | undefined;

  private constructor(options: ServersOptions, dir: string) {
    this.#options = options;
    this.#dir = dir;
  }

  static async start(options: ServersOptions): Promise<Servers> {
    const servers = new Servers(options, await mkdtemp(join(tmpdir(), 'keychaindb-bench-')));
    try {
      const places = await servers.#places('member', options.members);
      servers.#founders = places;
      const cluster = places.map(({ id, advertised }) => `${id}=${advertised}`).join();
      await servers.#run(places, [`--initial-cluster=${cluster}`]);
      await servers.untilServing((ids) => ids.length === options.members);
      return servers;
    } catch (error) {
      await servers.stop();
      throw error;
    }
  }

  /** Resolves when each new replica is ready. Call it once. */
  async addReplicas(count: number): Promise<void> {
    const members = this.#founders.map(({ advertised }) => advertised).join();
    await this.#run(await this.#places('replica', count), [`--join=${members}`, '--spare']);
  }

  /** The servers that were not killed. */
  get processes(): readonly Server[] {
    return this.#all.filter(({ child }) => child.signalCode === null);
  }

  named(id: string): Server {
    const found = this.#all.find((server) => server.id === id);
    if (found === undefined) throw new Error(`there is no server ${id}`);
    return found;
  }

  /** A client of the first members. */
  get client(): KeychainClient {
    this.#client ??= connect({ endpoints: this.#founders.map(({ address }) => address) });
    return this.#client;
  }

  /** etcd's API at these servers. */
  static doorOf(processes: readonly Server[]): Door {
    const addresses = processes.map(({ address }) => address);
    const counts: Door['counts'] = () => proxyCounts(addresses);
    const name = `keychaindb, ${processes.map(({ id }) => id).join(' ')}`;
    return { name, protocol: 'etcd', grpc: addresses, http: addresses, processes, counts };
  }

  /** The serving members, head first. */
  async chain(): Promise<readonly Server[]> {
    return servingIds(await this.client.members()).map((id) => this.named(id));
  }

  async untilServing(isWanted: (ids: readonly string[]) => boolean): Promise<void> {
    for (const until = performance.now() + readyMs; performance.now() < until; await sleep(20)) {
      const view = await this.client.members({ timeoutMs: 500 }).catch(() => undefined);
      if (view !== undefined && isWanted(servingIds(view))) return;
    }
    throw new Error(`the wanted members did not serve within ${readyMs} ms`);
  }

  async kill({ child }: Server): Promise<void> {
    if (child.kill('SIGKILL')) await once(child, 'exit');
  }

  async stop(): Promise<void> {
    this.#client?.close();
    await Promise.all(this.#all.map((server) => this.kill(server)));
    for (const { relay } of this.#all) relay?.close();
    await rm(this.#dir, { recursive: true, force: true });
  }

  async #places(role: Server['role'], count: number): Promise<readonly Place[]> {
    const addresses = (await freePorts(2 * count)).map((port) => `127.0.0.1:${port}`);
    const places = Array.from({ length: count }, async (_, i): Promise<Place> => {
      const [address = '', peerAddress = ''] = addresses.slice(2 * i);
      const relay = this.#options.isRelayed ? await Relay.listen(peerAddress) : undefined;
      const id = `${role === 'member' ? 's' : 'r'}${i + 1}`;
      return { id, role, address, peerAddress, relay, advertised: relay?.address ?? peerAddress };
    });
    return Promise.all(places);
  }

  async #run(places: readonly Place[], flags: readonly string[]): Promise<void> {
    const started = places.map((place) => this.#spawn(place, flags));
    this.#all.push(...started);
    for (const server of started) await this.#ready(server);
  }

  #spawn(place: Place, flags: readonly string[]): Server {
    const { id, role, address, peerAddress, advertised, relay } = place;
    const log = openSync(join(this.#dir, `${id}.log`), 'a');
    const own = [`--id=${id}`, `--data-dir=${join(this.#dir, id)}`, `--listen=${address}`];
    const peer = [`--peer-listen=${peerAddress}`, `--advertise=${advertised}`];
    const command = [this.#options.node, main, 'server', ...own, ...peer, ...flags];
    // The kernel kills a server when this process is gone.
    const child = spawn('setpriv', ['--pdeathsig', 'KILL', ...command], {
      stdio: ['ignore', log, log],
    });
    closeSync(log);
    return { id, role, address, relay, child, pid: child.pid ?? 0 };
  }

  async #ready({ id, address, child }: Server): Promise<void> {
    const until = performance.now() + readyMs;
    while (child.exitCode === null && child.signalCode === null && performance.now() < until) {
      const answer = await fetch(`http://${address}/readyz?node`).catch(() => undefined);
      if (answer?.ok === true) return;
      await sleep(200);
    }
    const log = readFileSync(join(this.#dir, `${id}.log`), 'utf8');
    throw new Error(`${id} did not get ready: ${log.slice(-500)}`);
  }
}
