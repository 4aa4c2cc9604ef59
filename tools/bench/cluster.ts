import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { get } from 'node:https';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { StatusReport } from '../../src/api/status/report.js';
import { connect, type KeychainClient } from '../../src/client/client.js';
import { freePorts } from '../../src/cmd/demo/plan.js';
import { main, servingIds } from '../lab/processes/cluster.js';
import { Relay } from '../lab/processes/relay.js';
import { cpuOf } from '../lab/processes/usage.js';
import { filesOf, type TlsFiles } from '../lab/programs/secure-servers.js';
import { atCleanup, etcdProgram, flagsOf, run, tempDir, tied } from './programs.js';

/** Milliseconds that a server may take to start, or to join with all data. */
const readyMs = 120_000;
/** Milliseconds for one probe: a server that is starting may accept a connection and not answer. */
const probeMs = 10_000;

export type Product = 'keychaindb' | 'etcd';

export interface ClusterOptions {
  readonly product?: Product;
  readonly members?: number;
  /** Holds the data directories s1, s2, … and their logs s1.log, … By default a temporary one. */
  readonly dir?: string;
  /** Further flags of each server. */
  readonly flags?: readonly string[];
  readonly env?: NodeJS.ProcessEnv;
  /** Another built checkout, whose servers run in place of ours. */
  readonly checkout?: string;
  /** TLS with certificates on both sides, for clients and between the servers. */
  readonly isSecure?: boolean;
  /** The servers reach each other through relays in this process. */
  readonly isRelayed?: boolean;
}

export interface Server {
  readonly id: string;
  readonly dataDir: string;
  /** host:port for clients. */
  readonly address: string;
  readonly peerAddress: string;
  /** The other servers dial this relay in place of `peerAddress`. */
  readonly relay: Relay | undefined;
  /** Further flags, and the words before its command, from its next start on. */
  flags: readonly string[];
  wrapper: readonly string[];
  process?: ChildProcess;
}

/** Servers of ours or of etcd on this machine, with default settings: members s1, s2, … and read replicas r1, r2, … */
export class Cluster {
  readonly product: Product;
  readonly dir: string;
  readonly servers: Server[] = [];
  /** The files of a client; undefined without TLS. */
  readonly tls: TlsFiles | undefined;
  readonly #options: ClusterOptions;
  #founders: readonly Server[] = [];
  #client: KeychainClient | undefined;

  private constructor(options: ClusterOptions, dir: string) {
    this.product = options.product ?? 'keychaindb';
    this.dir = dir;
    this.tls = options.isSecure ? filesOf(this, 'admin') : undefined;
    this.#options = options;
  }

  static async start(options: ClusterOptions = {}): Promise<Cluster> {
    const cluster = new Cluster(options, options.dir ?? (await tempDir()));
    atCleanup(() => cluster.stop());
    cluster.#founders = await cluster.#add('s', options.members ?? 3, []);
    if (options.isSecure) {
      const names = [
        ...cluster.servers.map(({ id }) => `server/${id}=127.0.0.1`),
        'operator/admin',
      ];
      await run([process.execPath, main, 'certs', `--dir=${join(cluster.dir, 'certs')}`, ...names]);
    }
    await cluster.startAll();
    return cluster;
  }

  /** Resolves when each new replica is ready. Call it once. */
  async addReplicas(count: number): Promise<void> {
    const flags = [`--join=${this.#founders.map(dialed).join()}`, '--spare'];
    const replicas = await this.#add('r', count, flags);
    await Promise.all(replicas.map((server) => this.launch(server)));
  }

  async #add(letter: string, count: number, flags: readonly string[]): Promise<readonly Server[]> {
    const addresses = (await freePorts(2 * count)).map((port) => `127.0.0.1:${port}`);
    const added: Server[] = [];
    for (let i = 0; i < count; i += 1) {
      const [address = '', peerAddress = ''] = addresses.slice(2 * i);
      const relay = this.#options.isRelayed ? await Relay.listen(peerAddress) : undefined;
      const id = `${letter}${i + 1}`;
      const dataDir = join(this.dir, id);
      added.push({ id, dataDir, address, peerAddress, relay, flags, wrapper: [] });
    }
    this.servers.push(...added);
    return added;
  }

  async startAll(): Promise<void> {
    await Promise.all(this.servers.map((server) => this.launch(server)));
  }

  /** Starts a server, and resolves when it serves. */
  async launch(server: Server): Promise<void> {
    const logFile = `${server.dataDir}.log`;
    const log = openSync(logFile, 'a');
    server.process = spawn('setpriv', tied([...server.wrapper, ...this.#commandOf(server)]), {
      stdio: ['ignore', log, log],
      env: { ...process.env, ...this.#options.env },
    });
    closeSync(log);
    await until(`${server.id} serves`, () => {
      if (isRunning(server)) return this.#isReady(server).catch(() => false);
      throw new Error(`${server.id} has exited: ${readFileSync(logFile, 'utf8').slice(-1_000)}`);
    });
  }

  async #isReady(server: Server): Promise<boolean> {
    const url = this.urlOf(server.address) + (this.product === 'etcd' ? '/health' : '/readyz?node');
    const signal = AbortSignal.timeout(probeMs);
    if (this.tls === undefined) return (await fetch(url, { signal })).ok;
    const { ca, cert, key } = this.tls;
    const pems = { ca: readFileSync(ca), cert: readFileSync(cert), key: readFileSync(key) };
    const [response] = await once(get(url, { ...pems, agent: false, signal }), 'response');
    return response.resume().statusCode === 200;
  }

  #commandOf(server: Server): readonly string[] {
    const { id, dataDir, address, peerAddress } = server;
    const { checkout, flags = [] } = this.#options;
    const shared = [`--data-dir=${dataDir}`, ...this.#tlsFlags(id), ...flags, ...server.flags];
    if (this.product === 'etcd') {
      const first = this.#founders.map((each) => `${each.id}=${this.urlOf(dialed(each))}`);
      const own = flagsOf({
        name: id,
        'listen-client-urls': this.urlOf(address),
        'advertise-client-urls': this.urlOf(address),
        'listen-peer-urls': this.urlOf(peerAddress),
        'initial-advertise-peer-urls': this.urlOf(dialed(server)),
        'initial-cluster': first.join(),
        'log-level': 'error',
        'quota-backend-bytes': 16 * 2 ** 30,
      });
      return [etcdProgram(), ...own, ...shared];
    }
    const first = this.#founders.map((each) => `${each.id}=${dialed(each)}`);
    const own = flagsOf({
      id,
      listen: address,
      'peer-listen': peerAddress,
      advertise: dialed(server),
      ...(this.#founders.includes(server) && { 'initial-cluster': first.join() }),
    });
    const program = checkout === undefined ? main : join(checkout, 'dist/src/cmd/main.js');
    return [process.execPath, program, 'server', ...own, ...shared];
  }

  /** Both products have these flags. */
  #tlsFlags(id: string): readonly string[] {
    if (this.tls === undefined) return [];
    const { ca, cert, key } = filesOf(this, id);
    return ['--', '--peer-'].flatMap((side) => [
      `${side}cert-file=${cert}`,
      `${side}key-file=${key}`,
      `${side}trusted-ca-file=${ca}`,
      `${side}client-cert-auth`,
    ]);
  }

  urlOf(address: string): string {
    return `${this.tls === undefined ? 'http' : 'https'}://${address}`;
  }

  named(id: string): Server {
    const found = this.servers.find((server) => server.id === id);
    if (found === undefined) throw new Error(`there is no server ${id}`);
    return found;
  }

  get exited(): readonly Server[] {
    return this.servers.filter((server) => !isRunning(server));
  }

  /** Milliseconds of CPU that all servers have used. */
  get cpuMs(): number {
    return cpuOf(this.servers.map(pidOf));
  }

  /** A client of our first members, without TLS. */
  get client(): KeychainClient {
    this.#client ??= connect({ endpoints: this.#founders.map(({ address }) => address) });
    return this.#client;
  }

  /** The serving members, without TLS. The first one orders the writes: our head, or etcd's leader. */
  async members(): Promise<readonly Server[]> {
    if (this.product === 'keychaindb') {
      return servingIds(await this.client.members()).map((id) => this.named(id));
    }
    const ordered: Server[] = [];
    for (const server of this.servers) {
      const { leader, header } = await call<EtcdStatus>(server, 'maintenance/status', {});
      if (leader === header.member_id) ordered.unshift(server);
      else ordered.push(server);
    }
    return ordered;
  }

  /** Kills a member and deletes its data. At its next launch it joins as a new member. */
  async wipe(server: Server): Promise<void> {
    if (this.product === 'etcd') await this.#replaceInEtcd(server);
    else server.flags = [`--replace=${server.id}`];
    await kill(server);
    await rm(server.dataDir, { recursive: true });
  }

  async #replaceInEtcd(server: Server): Promise<void> {
    const others = this.servers.filter((each) => each !== server);
    const { header } = await call<EtcdStatus>(server, 'maintenance/status', {});
    const changes = {
      remove: { ID: header.member_id },
      add: { peerURLs: [this.urlOf(dialed(server))] },
    };
    // etcd refuses changes until its members have been connected for 5 s.
    for (const [change, body] of Object.entries(changes)) {
      await until(`etcd accepts member ${change}`, () =>
        call(others[0] as Server, `cluster/member/${change}`, body).then(
          () => true,
          () => false,
        ),
      );
    }
    // A new member exits if it asks a peer that has not applied its addition yet.
    for (const other of others) await call(other, 'kv/range', { key: btoa('key') });
    server.flags = ['--initial-cluster-state=existing'];
  }

  async killAll(): Promise<void> {
    await Promise.all(this.servers.map(kill));
  }

  async stop(): Promise<void> {
    this.#client?.close();
    await this.killAll();
    for (const { relay } of this.servers) relay?.close();
  }
}

interface EtcdStatus {
  readonly leader: string;
  readonly header: { readonly member_id: string };
}

function dialed({ relay, peerAddress }: Server): string {
  return relay?.address ?? peerAddress;
}

function isRunning({ process }: Server): boolean {
  return process?.exitCode === null && process.signalCode === null;
}

export function pidOf({ process }: Server): number {
  return process?.pid ?? 0;
}

export async function kill({ process }: Server): Promise<void> {
  if (process?.kill('SIGKILL')) await once(process, 'exit');
}

/** The largest resident memory of a server in MB: now (VmRSS), or since its start (VmHWM). */
export function residentMb({ servers }: Cluster, field: 'VmRSS' | 'VmHWM'): number {
  return Math.max(...servers.map((server) => procField(server, 'status', field))) / 1_024;
}

export function procField(server: Server, file: string, field: string): number {
  const text = readFileSync(`/proc/${pidOf(server)}/${file}`, 'utf8');
  return Number(new RegExp(`^${field}:\\s*(\\d+)`, 'm').exec(text)?.[1]);
}

export async function until(what: string, isSo: () => Promise<boolean>): Promise<void> {
  const deadline = performance.now() + readyMs;
  while (!(await isSo())) {
    if (performance.now() > deadline) throw new Error(`not seen within ${readyMs} ms: ${what}`);
    await sleep(50);
  }
}

/** One call of etcd's JSON gateway, which both products have. Rejects with the text of a refusal. */
export async function call<Answer>(
  { address }: Server,
  path: string,
  body: object,
  timeoutMs = 10_000,
): Promise<Answer> {
  const response = await fetch(`http://${address}/v3/${path}`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(body),
    signal: AbortSignal.timeout(timeoutMs),
  });
  if (!response.ok) throw new Error(await response.text());
  return (await response.json()) as Answer;
}

/** Rejects unless a strong read at this server finds the value. */
export async function mustHold(server: Server, key: string, value: Buffer): Promise<void> {
  type Range = { readonly kvs?: readonly { readonly value: string }[] };
  const { kvs } = await call<Range>(server, 'kv/range', { key: btoa(key) });
  if (kvs?.[0]?.value !== value.toString('base64')) {
    throw new Error(`${server.id} does not have the value that was written to ${key}`);
  }
}

export async function statusAt({ address }: Server): Promise<StatusReport> {
  return (await (await fetch(`http://${address}/v1/status`)).json()) as StatusReport;
}
