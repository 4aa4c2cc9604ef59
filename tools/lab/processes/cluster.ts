import { type ChildProcess, spawn } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { timingDefault } from '../../../src/base/timing.js';
import {
  type ClientTls,
  connect,
  type KeychainClient,
  type View,
} from '../../../src/client/client.js';
import { MemberState } from '../../../src/gen/keychaindb/v1/coordinator.js';
import { coordinatorsMax } from '../../../src/server/place.js';

/** A process of the cluster, as cluster.json names it. */
export interface LabProcess {
  readonly role: 'server' | 'coordinator' | 'node' | 'proxy';
  readonly id: string;
  readonly grpc: string;
  readonly http: string;
  /** Only of a server: its address for the other servers. */
  readonly peer?: string;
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
  readonly args?: readonly string[];
  /** The main.js of another version, which the processes run at first. After a restart a process runs the present build. */
  readonly from?: string;
  /** The Node that runs the processes. */
  readonly execPath?: string;
  /** Added to the environment of this process. */
  readonly env?: Readonly<Record<string, string>>;
}

/** The main.js of the present build. */
export const main = fileURLToPath(new URL('../../../src/cmd/main.js', import.meta.url));

/** A cluster of real processes on free ports of this machine: for integration tests and scripts. */
export class Lab {
  readonly #processes: LabProcess[];
  readonly dir: string;
  /** Milliseconds from the start of the demo until it was ready. */
  readonly readyMs: number;
  /** The certificate of new clients; undefined: they connect without TLS. */
  tls: ClientTls | undefined;
  readonly #demo: ChildProcess | undefined;
  readonly #removesDir: boolean;
  readonly #started = new Map<string, ChildProcess>();
  readonly #clients: KeychainClient[] = [];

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
    args.push('--base-port', '0', '--grpc-port', '0', '--http-port', '0');
    if (options.servers === undefined) {
      const { nodes = 3, coordinators = 3, proxies = 1 } = options;
      args.push('--nodes', `${nodes}`, '--coordinators', `${coordinators}`);
      args.push('--proxies', `${proxies}`);
    } else args.push('--servers', `${options.servers}`);
    // A demo has slower timing of its own; tests and measurements need the defaults of a cluster.
    const { detectionMs, readLeaseMs, electionMs } = timingDefault;
    const readLeaseFlag = options.from === undefined ? '--read-lease-ms' : '--lease-ms';
    args.push('--detection-ms', `${detectionMs}`, readLeaseFlag, `${readLeaseMs}`);
    args.push('--election-ms', `${electionMs}`);
    // Passed only if asked for: an older version has no such flag.
    if (options.workers !== undefined) args.push('--workers', `${options.workers}`);
    args.push(...(options.args ?? []));
    const begun = performance.now();
    const demo = spawn(options.execPath ?? process.execPath, [options.from ?? main, ...args], {
      // Over IPC the demo notices the end of its parent, and ends with all of its processes.
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
      env: { ...process.env, ...options.env },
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

  /** A lab without a demo: each process runs once `start` was called for it. `stop` leaves the folder. */
  static around(processes: readonly LabProcess[], dir: string): Lab {
    return new Lab(undefined, processes, dir, false, 0);
  }

  get processes(): readonly LabProcess[] {
    return this.#processes;
  }

  /** Adds a process, which runs once `start` was called for it, in the place of those that it replaces. */
  add(process_: LabProcess, replaced: readonly string[] = []): void {
    const left = this.#processes.filter(({ id }) => !replaced.includes(id));
    this.#processes.splice(0, this.#processes.length, ...left, process_);
  }

  /**
   * The processes with a role. A server is shown as its coordinator or its node: at its address for the other servers, with
   * the folder of the role. Only the first servers run a coordinator.
   */
  of(role: LabProcess['role']): readonly LabProcess[] {
    const servers = this.#processes.filter((process_) => process_.role === 'server');
    const counted = role === 'coordinator' ? servers.slice(0, coordinatorsMax) : servers;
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

  named(id: string): LabProcess {
    const found = this.processes.find((process_) => process_.id === id);
    if (found === undefined) throw new Error(`there is no process ${id}`);
    return found;
  }

  /** A client of the proxies, or of other addresses, which uses one at a time; closed by `stop`. */
  client(
    options: { readonly endpoints?: readonly string[]; readonly timeoutMs?: number } = {},
  ): KeychainClient {
    const endpoints = options.endpoints ?? this.of('proxy').map(({ grpc }) => grpc);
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

  signal(id: string, signal: NodeJS.Signals): void {
    process.kill(this.named(id).pid, signal);
  }

  isRunning(id: string): boolean {
    try {
      return process.kill(this.named(id).pid, 0);
    } catch {
      return false;
    }
  }

  /** SIGKILL; resolves when the process is gone. */
  async kill(id: string): Promise<void> {
    this.signal(id, 'SIGKILL');
    await this.gone(id);
  }

  /** Resolves when the process is gone. */
  gone(id: string): Promise<void> {
    return gone(this.named(id).pid);
  }

  /** Starts a process again with its command line from cluster.json. Its output goes to `output`, a file descriptor. */
  start(id: string, output?: number): void {
    const process_ = this.named(id);
    const [command = '', ...args] = process_.argv;
    const stdio = ['ignore', output ?? 'ignore', output ?? 'inherit', 'ipc'] as const;
    const child = spawn(command, args, { stdio: [...stdio] });
    process_.pid = child.pid ?? 0;
    this.#started.set(id, child);
  }

  /** The disk of a process is lost. A server must be told to take its own place again: its vote is lost, too. */
  replaces(id: string): void {
    const process_ = this.named(id);
    if (process_.role !== 'server' || process_.argv.includes('--replace')) return;
    process_.argv = [...process_.argv, '--replace', id];
  }

  /** Takes over a process that was started elsewhere: `stop` ends it too. */
  adopt(id: string, child: ChildProcess): void {
    this.named(id).pid = child.pid ?? 0;
    this.#started.set(id, child);
  }

  /** Resolves when the view, as the coordinators show it, is as wanted. */
  async until(
    what: string,
    isSo: (view: View) => boolean | Promise<boolean>,
    timeoutMs = 30_000,
  ): Promise<View> {
    const client = this.client({
      endpoints: this.of('coordinator').map(({ grpc }) => grpc),
      timeoutMs: 2_000,
    });
    const deadline = performance.now() + timeoutMs;
    let last: unknown;
    while (performance.now() < deadline) {
      try {
        const view = await client.members();
        last = view;
        if (await isSo(view)) return view;
      } catch (error) {
        last = error;
      }
      await new Promise((resolve) => setTimeout(resolve, 25));
    }
    throw new Error(`not within ${timeoutMs} ms: ${what}; last: ${JSON.stringify(last)}`);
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
    for (const process_ of this.processes) {
      try {
        process.kill(process_.pid, 'SIGCONT');
      } catch {
        // The process is gone already.
      }
    }
    for (const child of this.#started.values()) child.kill('SIGKILL');
    await Promise.all([...this.#started.values()].map((child) => gone(child.pid ?? 0)));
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

/** Resolves when no process of this id runs any more. */
async function gone(pid: number): Promise<void> {
  for (;;) {
    try {
      process.kill(pid, 0);
    } catch {
      return;
    }
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
}
