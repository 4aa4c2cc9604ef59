import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, openSync, readFileSync } from 'node:fs';
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { request } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { setTimeout } from 'node:timers/promises';
import type { StatusReport } from '../../../src/api/status/report.js';
import { addressOf } from '../../../src/base/address.js';
import { timingDefault } from '../../../src/base/timing.js';
import {
  type ClientTls,
  connect,
  type KeychainClient,
  type View,
} from '../../../src/client/client.js';
import { MemberState } from '../../../src/gen/keychaindb/v1/coordinator.js';
import { votersMax } from '../../../src/model/servers.js';
import { freeAddresses } from '../../../src/net/socket/free-ports.js';
import { until } from '../base/until.js';
import {
  etcdCommand,
  filesOf,
  main,
  makeCerts,
  type Product,
  serverCommand,
  tlsFlags,
} from './command-lines.js';
import { Relay } from './relay.js';

/** The `keychaindb` command sets this before it starts main.js. */
const threadPool = { UV_THREADPOOL_SIZE: '8' };

/** What a process gets besides its `argv`. A change takes effect at its next start. */
export interface Extras {
  /** The flags that name its cluster, such as --cluster. */
  group?: readonly string[];
  flags?: readonly string[];
  env?: NodeJS.ProcessEnv;
  /** The words before its command. */
  wrapper?: readonly string[];
  /** It leads a process group of its own. */
  detached?: boolean;
}

/** A process of the cluster, as cluster.json names it. */
export interface LabProcess extends Extras {
  readonly role: 'server' | 'coordinator' | 'node' | 'proxy';
  readonly id: string;
  readonly grpc: string;
  readonly http: string;
  /** Only of a server: its address for the other servers. */
  readonly peer?: string;
  /** The other servers dial this relay in place of `peer`. */
  readonly relay?: Relay | undefined;
  readonly dataDir: string;
  argv: readonly string[];
  pid: number;
}

export interface LabOptions {
  /** Servers, in place of separate nodes, coordinators and proxies. */
  readonly servers?: number;
  readonly nodes?: number;
  readonly coordinators?: number;
  readonly proxies?: number;
  /** Worker processes of each proxy. */
  readonly workers?: number;
  /** A folder that the caller keeps; without it a temporary folder that `stop` removes. */
  readonly dataDir?: string;
  /** In the folder `archive`, as a user's demo has it. */
  readonly hasArchive?: boolean;
  readonly args?: readonly string[];
  /** The main.js of another version, which the processes run at first. After a restart a process runs the present build. */
  readonly from?: string;
  /** The Node that runs the processes. */
  readonly execPath?: string;
  /** Added to the environment of this process. */
  readonly env?: Readonly<Record<string, string>>;
}

export interface ServersOptions {
  readonly product?: Product;
  /** The first servers are s1, s2 … unless `ids` names them. By default three. */
  readonly count?: number;
  readonly ids?: readonly string[];
  /** With etcd's flag, later servers also get `--initial-cluster-state=existing`. Releases before 0.4.0 need it. */
  readonly founding?: '--cluster' | '--initial-cluster';
  /** For each of the first servers. */
  readonly placeOf?: (id: string) => NewServer;
  /** Gets the data directories and the logs. By default a temporary folder that `stop` removes. */
  readonly dir?: string;
  /** Flags and variables of every server, also of later ones. */
  readonly flags?: readonly string[];
  readonly env?: NodeJS.ProcessEnv;
  /** The servers size their heaps as those of users do (src/cmd/host/heap-limit.ts), but do not notice if this process dies. */
  readonly withoutIpc?: boolean;
  /** Another main.js, or another etcd than $ETCD or the one on the PATH. */
  readonly program?: string | undefined;
  /** TLS with certificates on both sides, for clients and between the servers. */
  readonly isSecure?: boolean;
  /** The servers reach each other through relays in this process. */
  readonly isRelayed?: boolean;
}

/** A server listens on free ports of `host`, unless `grpc` or `peer` is given. */
export interface NewServer extends Extras {
  readonly host?: string;
  readonly grpc?: string;
  readonly peer?: string;
}

interface PlainRequest {
  readonly method?: string;
  readonly headers?: Record<string, string>;
  readonly body?: string;
}

export { main };

/** Milliseconds that a server may take to start, or to join with all data. */
const launchMs = 120_000;
/** Milliseconds for one HTTP request: a server that is starting may accept a connection and not respond. */
const fetchMs = 10_000;

/**
 * A cluster of real processes on free ports of this machine, for tests, experiments and benchmarks. `Lab.start` runs the demo.
 * `Lab.found` starts servers, ours or etcd's, as an operator does.
 */
export class Lab {
  readonly #processes: LabProcess[];
  readonly dir: string;
  /** Milliseconds from the start of the demo until it was ready. */
  readonly readyMs: number;
  /** The certificate of new clients; undefined: they connect without TLS. */
  tls: ClientTls | undefined;
  readonly #demo: ChildProcess | undefined;
  readonly #removesDir: boolean;
  readonly #started = new Set<ChildProcess>();
  /** The pids that got SIGKILL or SIGTERM from `signal`. */
  readonly #ended = new Set<number>();
  readonly #clients: KeychainClient[] = [];
  #options: ServersOptions = {};

  private constructor(
    demo: ChildProcess | undefined,
    processes: readonly LabProcess[],
    dir: string,
    removesDir: boolean,
    readyMs: number,
  ) {
    this.#demo = demo;
    this.#processes = [...processes];
    this.dir = dir;
    this.#removesDir = removesDir;
    this.readyMs = readyMs;
  }

  static async start(options: LabOptions = {}): Promise<Lab> {
    const dir = options.dataDir ?? (await mkdtemp(join(tmpdir(), 'keychaindb-')));
    const args = ['demo', '--json', '--data-dir', dir];
    args.push('--base-port', '0', '--grpc-port', '0');
    if (options.servers === undefined) {
      const { nodes = 3, coordinators = 3, proxies = 1 } = options;
      args.push('--nodes', `${nodes}`, '--coordinators', `${coordinators}`);
      args.push('--proxies', `${proxies}`);
    } else args.push('--servers', `${options.servers}`);
    // A demo has slower timing of its own; tests and measurements need the defaults of a cluster.
    const { detectionMs, readLeaseMs, electionMs } = timingDefault;
    args.push('--detection-ms', `${detectionMs}`, '--read-lease-ms', `${readLeaseMs}`);
    args.push('--election-ms', `${electionMs}`);
    if (options.workers !== undefined) args.push('--workers', `${options.workers}`);
    if (!options.hasArchive) args.push('--no-archive');
    args.push(...(options.args ?? []));
    const begun = performance.now();
    const demo = spawn(options.execPath ?? process.execPath, [options.from ?? main, ...args], {
      // Over IPC the demo notices the end of its parent, and ends with all of its processes.
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
      env: { ...threadPool, ...process.env, ...options.env },
    });
    let errors = '';
    demo.stderr?.on('data', (chunk: Buffer) => {
      errors += chunk.toString();
    });
    const started = new Promise<string>((resolve, reject) => {
      if (demo.stdout !== null) createInterface({ input: demo.stdout }).once('line', resolve);
      demo.once('exit', (code) => reject(new Error(`the demo ended (${code}): ${errors}`)));
    });
    const line = await started.catch(async (error: unknown) => {
      if (options.dataDir === undefined) await removed(dir);
      throw error;
    });
    const begins = JSON.parse(line) as { processes: LabProcess[] };
    const processes = begins.processes.map((each) => ({
      ...each,
      argv: each.argv.map((word) => (word === options.from ? main : word)),
    }));
    const readyMs = performance.now() - begun;
    return new Lab(demo, processes, dir, options.dataDir === undefined, readyMs);
  }

  /** Starts the servers of a new cluster, and resolves when all are ready. */
  static async found(options: ServersOptions = {}): Promise<Lab> {
    const lab = await Lab.plan(options);
    try {
      await lab.launch();
      return lab;
    } catch (error) {
      await lab.stop();
      throw error;
    }
  }

  /** Like `found`, but starts no server. */
  static async plan(options: ServersOptions = {}): Promise<Lab> {
    const { count = 3, ids = Array.from({ length: count }, (_, i) => `s${i + 1}`) } = options;
    const dir = options.dir ?? (await mkdtemp(join(tmpdir(), 'keychaindb-')));
    await mkdir(dir, { recursive: true });
    const lab = new Lab(undefined, [], dir, options.dir === undefined, 0);
    lab.#options = options;
    if (options.isSecure) {
      await lab.certify(ids);
      lab.tls = filesOf(lab, 'admin');
    }
    for (const id of ids) await lab.addServer(id, options.placeOf?.(id));
    lab.list();
    return lab;
  }

  /** A lab without a demo: each process runs once `start` was called for it. `stop` leaves the folder. */
  static around(processes: readonly LabProcess[], dir: string): Lab {
    return new Lab(undefined, processes, dir, false, 0);
  }

  get processes(): readonly LabProcess[] {
    return this.#processes;
  }

  get ids(): readonly string[] {
    return this.#processes.map(({ id }) => id);
  }

  get product(): Product {
    return this.#options.product ?? 'keychaindb';
  }

  get #founding(): string {
    return this.product === 'etcd' ? '--initial-cluster' : (this.#options.founding ?? '--cluster');
  }

  /** Gives every server the same list of servers for its next start. */
  list(ids = this.ids, addressOf = (id: string): string => this.peer(id)): void {
    const scheme = this.product === 'etcd' ? this.urlOf('') : '';
    const entries = ids.map((id) => `${id}=${scheme}${addressOf(id)}`);
    for (const server of this.processes) server.group = [`${this.#founding}=${entries}`];
  }

  /** Makes certificates for these servers, the operator admin, and the clients app and root. */
  certify(ids = this.ids): Promise<void> {
    const holders = [
      ...ids.map((id) => `server/${id}`),
      'operator/admin',
      'client/app',
      'client/root',
    ];
    return makeCerts(holders, { dir: join(this.dir, 'certs'), days: 365 });
  }

  /** Adds a server without starting it. By default it joins the others. A known id keeps only its data directory. */
  async addServer(id: string, { host, ...given }: NewServer = {}): Promise<LabProcess> {
    const { program, flags = [], isSecure, isRelayed } = this.#options;
    const { grpc = await unusedAddress(host), peer = await unusedAddress(host) } = given;
    const advertised = isRelayed ? await unusedAddress() : peer;
    const relay = isRelayed ? await Relay.listen(peer, addressOf(advertised).port) : undefined;
    const place = { id, grpc, peer, advertised };
    const argv =
      this.product === 'etcd'
        ? etcdCommand(place, this.urlOf(''), program)
        : serverCommand(place, program);
    const dataDir = join(this.dir, id);
    argv.push('--data-dir', dataDir, ...flags);
    if (isSecure) {
      if (host !== undefined || !existsSync(filesOf(this, id).cert)) {
        await makeCerts([`server/${id}=${host ?? 'localhost'}`], {
          dir: join(this.dir, 'certs'),
          days: 365,
        });
      }
      for (const prefix of ['--', '--peer-']) {
        argv.push(...tlsFlags(this, id, prefix), `${prefix}client-cert-auth`);
      }
    }
    const others = this.ids.filter((other) => other !== id);
    const list = [...others.map((other) => `${other}=${this.peer(other)}`), `${id}=${advertised}`];
    const state = this.#founding === '--cluster' ? [] : ['--initial-cluster-state=existing'];
    const extras = { group: [`${this.#founding}=${list}`, ...state], ...given };
    this.add(
      { ...extras, role: 'server', id, grpc, http: grpc, peer, relay, dataDir, argv, pid: 0 },
      [id],
    );
    return this.named(id);
  }

  /** Adds a separate coordinator, node or proxy without starting it. It listens on a free port, unless `grpc` is given. */
  async addRole(
    role: Exclude<LabProcess['role'], 'server'>,
    id: string,
    given: Extras & Pick<NewServer, 'grpc'>,
  ): Promise<LabProcess> {
    const { grpc = await unusedAddress() } = given;
    const dataDir = join(this.dir, id);
    const argv = [process.execPath, main, role, '--id', id, '--listen', grpc];
    if (role !== 'proxy') argv.push('--data-dir', dataDir);
    this.add({ ...given, role, id, grpc, http: grpc, dataDir, argv, pid: 0 }, [id]);
    return this.named(id);
  }

  /** Adds a process, which runs once `start` was called for it, in the place of those that it replaces. */
  add(process_: LabProcess, replaced: readonly string[] = []): void {
    for (const id of replaced) this.forget(id);
    this.#processes.push(process_);
  }

  forget(id: string): void {
    if (!this.ids.includes(id)) return;
    this.named(id).relay?.close();
    this.#processes.splice(this.ids.indexOf(id), 1);
  }

  /**
   * The processes with a role. A server is shown as its coordinator or its node: at its address for the other servers, with
   * the folder of the role. Only the first servers count as coordinators, since no later one votes. A witness has no other role.
   */
  of(role: LabProcess['role']): readonly LabProcess[] {
    const servers = this.#processes.filter((process_) => process_.role === 'server');
    const hasRole = ({ flags }: LabProcess): boolean =>
      role === 'server' || flags?.includes('--witness') !== true;
    const counted = role === 'coordinator' ? servers.slice(0, votersMax) : servers.filter(hasRole);
    const isForPeers = role === 'coordinator' || role === 'node';
    return [
      ...this.#processes.filter((process_) => process_.role === role && role !== 'server'),
      ...counted.map((server) => {
        const { peer = '', dataDir } = server;
        return isForPeers
          ? { ...server, grpc: peer, http: peer, dataDir: join(dataDir, role) }
          : server;
      }),
    ];
  }

  /** The gRPC addresses of the processes with a role. */
  addresses(role: LabProcess['role']): string[] {
    return this.of(role).map(({ grpc }) => grpc);
  }

  named(id: string): LabProcess {
    const found = this.processes.find((process_) => process_.id === id);
    if (found === undefined) throw new Error(`there is no process ${id}`);
    return found;
  }

  /** The address at which the other processes reach this one. */
  peer(id: string): string {
    const { relay, peer, grpc } = this.named(id);
    return relay?.address ?? peer ?? grpc;
  }

  urlOf(address: string): string {
    return `${this.tls === undefined ? 'http' : 'https'}://${address}`;
  }

  /** A client of the proxies, or of other addresses, which uses one at a time; closed by `stop`. */
  client(
    options: { readonly endpoints?: readonly string[]; readonly timeoutMs?: number } = {},
  ): KeychainClient {
    const endpoints = options.endpoints ?? this.addresses('proxy');
    const { timeoutMs } = options;
    const { tls } = this;
    const client = connect({
      endpoints,
      tls,
      spreadReads: false,
      ...(timeoutMs !== undefined && { timeoutMs }),
    });
    this.#clients.push(client);
    return client;
  }

  clientOf(id: string): KeychainClient {
    return this.client({ endpoints: [this.named(id).grpc] });
  }

  /** An HTTP request to a process, with the certificate in `tls`. */
  async fetch(id: string, path: string, init: PlainRequest = {}): Promise<Response> {
    const url = this.urlOf(this.named(id).http) + path;
    const options = { signal: AbortSignal.timeout(fetchMs), ...init };
    if (this.tls === undefined) return fetch(url, options);
    const [ca, cert, key] = [this.tls.ca, this.tls.cert, this.tls.key].map(
      (file) => file && readFileSync(file),
    );
    const sent = request(url, { ...options, ca, cert, key, agent: false }).end(init.body);
    const [response] = await once(sent, 'response');
    return new Response((await text(response)) || null, { status: response.statusCode });
  }

  /** The JSON of a response with any status. With a body the request is a POST. */
  async json<Json = Record<string, unknown>>(
    id: string,
    path: string,
    body?: object,
  ): Promise<Json> {
    const init = body && { method: 'POST', body: JSON.stringify(body) };
    return (await (await this.fetch(id, path, init)).json()) as Json;
  }

  async metrics(id: string): Promise<string> {
    return (await this.fetch(id, '/metrics')).text();
  }

  /** Resolves with the first status report of this process that is as wanted. */
  status(id: string, isSo = (_: StatusReport): boolean => true): Promise<StatusReport> {
    return until(`the status at ${id} is as wanted`, async () => {
      const response = await this.fetch(id, '/v1/status');
      if (!response.ok) throw new Error(await response.text());
      const report = (await response.json()) as StatusReport;
      if (isSo(report)) return report;
      throw new Error(JSON.stringify(report.problems));
    });
  }

  /** The output of all starts of a process. */
  log(id: string): string {
    return readFileSync(join(this.dir, `${id}.log`), 'utf8');
  }

  /** Resolves with the log as soon as it matches. */
  logs(id: string, pattern: RegExp): Promise<string> {
    return until(`${id} logs ${pattern}`, () => {
      const log = this.log(id);
      if (pattern.test(log)) return log;
      throw new Error(log.slice(-1_000));
    });
  }

  signal(id: string, signal: NodeJS.Signals): void {
    assert(this.isRunning(id), `${id} does not run, and cannot get ${signal}`);
    const { pid } = this.named(id);
    if (signal === 'SIGKILL' || signal === 'SIGTERM') this.#ended.add(pid);
    process.kill(pid, signal);
  }

  /** The process was started, and nobody has told it to end. */
  shouldRun(id: string): boolean {
    const { pid } = this.named(id);
    return pid !== 0 && !this.#ended.has(pid);
  }

  isRunning(id: string): boolean {
    return isRunning(this.named(id).pid);
  }

  /** The ids of the processes that do not run. */
  get exited(): readonly string[] {
    return this.ids.filter((id) => !this.isRunning(id));
  }

  /** Resolves when the process is gone. Rejects if it had exited before. */
  async kill(id: string, signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    this.signal(id, signal);
    await this.gone(id);
  }

  async killAll(): Promise<void> {
    await Promise.all(this.ids.map((id) => this.isRunning(id) && this.kill(id)));
  }

  /** Kills a process if it runs, and deletes its data directory. */
  async wipe(id: string): Promise<void> {
    if (this.isRunning(id)) await this.kill(id);
    await removed(this.named(id).dataDir);
  }

  /** Resolves when the process is gone. */
  gone(id: string): Promise<void> {
    return gone(this.named(id).pid);
  }

  /** Starts a process. Its output is appended to its log, or goes to the file descriptor `output`. */
  start(id: string, output?: number): ChildProcess {
    const { wrapper = [], argv, group = [], flags = [], env, detached = false } = this.named(id);
    const [command = '', ...args] = [...wrapper, ...argv, ...group, ...flags];
    const log = output ?? openSync(join(this.dir, `${id}.log`), 'a');
    const child = spawn(command, args, {
      stdio: ['ignore', log, log, this.#options.withoutIpc === true ? 'ignore' : 'ipc'],
      env: { ...threadPool, ...process.env, ...this.#options.env, ...env },
      detached,
    });
    if (output === undefined) closeSync(log);
    this.adopt(id, child);
    return child;
  }

  /** Starts these processes, or all, and waits until they are ready. */
  launch(...ids: readonly string[]): Promise<void> {
    for (const id of ids.length > 0 ? ids : this.ids) this.start(id);
    return this.ready(...ids);
  }

  /** Resolves when these servers, or all, serve reads from their own data. Rejects with the log of one that exits. */
  async ready(...ids: readonly string[]): Promise<void> {
    const path = this.product === 'etcd' ? '/health' : '/readyz?node';
    const awaited = ids.length > 0 ? ids : this.ids;
    for (const id of awaited) {
      const isReady = async (): Promise<boolean> => {
        const dead = awaited.find((each) => !this.isRunning(each));
        if (dead !== undefined) assert.fail(`${dead} has exited: ${this.log(dead).slice(-1_000)}`);
        return (await this.fetch(id, path)).ok;
      };
      await until(`${id} is ready`, isReady, launchMs);
    }
  }

  /** Takes over a process that was started elsewhere: `stop` ends it too. */
  adopt(id: string, child: ChildProcess): void {
    this.named(id).pid = child.pid ?? 0;
    this.#ended.delete(child.pid ?? 0);
    this.#started.add(child);
  }

  /** Resolves when the view, as the coordinators show it, is as wanted. */
  async until(
    what: string,
    isSo: (view: View) => boolean | Promise<boolean>,
    timeoutMs = launchMs,
  ): Promise<View> {
    const at = (role: LabProcess['role']): KeychainClient =>
      this.client({ endpoints: this.addresses(role), timeoutMs: 2_000 });
    let client = at('coordinator');
    const poll = async (): Promise<View> => {
      const view = await client.members().catch((error: Error) => {
        if (!error.message.includes('cluster key')) throw error;
        client.close();
        client = at('proxy');
        return client.members();
      });
      if (await isSo(view)) return view;
      throw new Error(JSON.stringify(view));
    };
    return until(what, poll, timeoutMs).finally(() => client.close());
  }

  /** Resolves when exactly these nodes serve. */
  serving(ids: readonly string[], timeoutMs?: number): Promise<View> {
    const wanted = [...ids].sort().join();
    return this.until(
      `${wanted} serve`,
      (view) => servingIds(view).sort().join() === wanted && view.members.length === ids.length,
      timeoutMs,
    );
  }

  async stop(): Promise<void> {
    for (const client of this.#clients) client.close();
    for (const { id, relay } of this.processes) {
      relay?.close();
      try {
        this.signal(id, 'SIGCONT');
      } catch {
        // The process is gone already.
      }
    }
    await Promise.all(
      [...this.#started].map((child) => child.kill('SIGKILL') && gone(child.pid ?? 0)),
    );
    const demo = this.#demo;
    if (demo !== undefined && demo.exitCode === null) {
      const ended = new Promise((resolve) => demo.once('exit', resolve));
      demo.kill('SIGTERM');
      await ended;
    }
    if (this.#removesDir) await removed(this.dir);
  }
}

/** Retries, as a process that is ending may still write its last bytes. */
function removed(dir: string): Promise<void> {
  return rm(dir, { recursive: true, force: true, maxRetries: 5 });
}

export function servingIds(view: View): string[] {
  return view.members.filter((m) => m.state === MemberState.SERVING).map((m) => m.id);
}

/** The port of a server that does not run is free, so the kernel may offer it again. */
const assigned = new Set<string>();

export async function unusedAddress(host?: string): Promise<string> {
  const [address = ''] = await freeAddresses(1, host);
  if (assigned.has(address)) return unusedAddress(host);
  assigned.add(address);
  return address;
}

/** A process that never ran has the pid 0, which `kill` takes for our own process group. */
export function isRunning(pid: number): boolean {
  try {
    return pid !== 0 && process.kill(pid, 0);
  } catch {
    return false;
  }
}

async function gone(pid: number): Promise<void> {
  while (isRunning(pid)) await setTimeout(5);
}
