import { type ChildProcess, spawn } from 'node:child_process';
import { mkdir, open, rename, writeFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { type Cancel, pause, systemClock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { recordLevelKnown } from '../../base/record-level.js';
import { quoted } from '../../base/shell-command.js';
import { say } from '../../base/terminal-text.js';
import { clusterVerbs } from '../../client/cluster-verbs.js';
import {
  CoordinatorService,
  type Member,
  MemberState,
  type View,
} from '../../gen/keychaindb/v1/coordinator.js';
import { Connections, dialGrpc } from '../../net/dial/connections.js';
import { clientConnector } from '../../net/tls/secure-connector.js';
import { isReplica } from '../../proxy/participants.js';
import type { DemoFlags } from '../flags/role-flags.js';
import { ownName } from '../terminal/local-processes.js';
import { table } from '../terminal/output.js';
import { type ReadyNotice, untilStopped } from '../terminal/process.js';
import { adoptFolders } from './folders.js';
import { type Jaeger, startJaeger } from './jaeger.js';
import { lastWords } from './last-words.js';
import { endAll, refuseHeld, startedByHand } from './leftovers.js';
import { type DemoProcess, freePorts, hasServers, plan } from './plan.js';
import { ask, type DemoTls, isReady, makeDemoCerts } from './tls.js';
import { addDemoUsers, readerOf } from './users.js';

/** Milliseconds that one attempt to add a node may take. */
const addMs = 5_000;
/** Milliseconds that processes may take to end before they are killed. */
const stopMs = 5_000;
/** glibc keeps freed memory in one arena for each thread: a node would grow for as long as it is busy (decision 17). */
const fewArenas = { MALLOC_ARENA_MAX: '2' } as const;

/** Runs a whole cluster on this machine until it is told to stop. */
export async function runDemo(flags: DemoFlags): Promise<void> {
  const dir = resolve(flags.dataDir);
  await mkdir(dir, { recursive: true, mode: 0o700 });
  const stopped = untilStopped();
  const jaeger = flags.jaeger ? await startDemoJaeger(flags, dir) : undefined;
  let demo: Demo | undefined;
  try {
    if (hasServers(flags)) await adoptFolders(flags.servers, dir);
    const planned = await plan({ ...flags, ...(jaeger && { otlp: jaeger.otlp }) }, dir);
    await makeRoom(planned);
    const tls = flags.secure ? await makeDemoCerts(planned, dir) : undefined;
    demo = new Demo(planned, dir, flags.startTimeout, tls);
    progress(`starting ${planned.length} processes in ${dir}`);
    const started = demo.start();
    const isReady = await Promise.race([started.then(() => true), stopped.then(() => false)]);
    if (isReady) {
      const proxy = planned.find(isForClients);
      if (tls && proxy && flags.users) await addDemoUsers(proxy.grpc, tls, flags.startTimeout);
      await writeClusterFile(dir, planned);
      const link = jaeger === undefined ? '' : await firstTrace(planned, jaeger, tls);
      if (flags.json) process.stdout.write(`${JSON.stringify(clusterJson(planned))}\n`);
      else process.stdout.write(welcome(planned, tls, flags.users === true));
      if (link !== '') say(`The first write, hop by hop: ${link}`);
      await stopped;
    }
  } finally {
    await demo?.stop();
    await jaeger?.stop();
  }
}

/** Ends processes that were started by hand for an earlier demo. Rejects if another program has a port or a folder. */
async function makeRoom(planned: readonly DemoProcess[]): Promise<void> {
  const leftovers = await startedByHand(planned);
  for (const { id, pid } of leftovers) {
    progress(`${id} runs already, started by hand as process ${pid}: it is restarted`);
  }
  await endAll(leftovers, stopMs);
  await refuseHeld(planned);
}

/** Starts Jaeger at its usual ports, or at any free ones if the demo uses any free ones. */
async function startDemoJaeger({ basePort }: DemoFlags, dir: string): Promise<Jaeger> {
  const [otlpPort = 0, pagePort = 0, grpcPort = 0] =
    basePort === 0 ? await freePorts(3) : [4318, 16_686, 16_685];
  const jaeger = await startJaeger({ dir, env: process.env, otlpPort, pagePort, grpcPort });
  progress(`Jaeger runs: ${jaeger.page}`);
  return jaeger;
}

/** Writes one key with its own trace. Returns the address of the page that shows the trace; '' if the write failed. */
export async function firstTrace(
  processes: readonly Pick<DemoProcess, 'role' | 'http'>[],
  { page }: Pick<Jaeger, 'page'>,
  tls?: DemoTls,
): Promise<string> {
  const proxy = processes.find(isForClients);
  if (proxy === undefined) return '';
  const response = await ask(
    proxy.http,
    '/v1/keys/demo/first-write',
    {
      method: 'PUT',
      headers: { 'content-type': 'application/octet-stream', 'x-keychaindb-trace': '1' },
      body: 'follow me',
    },
    tls,
  );
  // A write that failed has no trace header.
  const traceId = response?.headers['x-keychaindb-trace-id'] ?? '';
  return traceId === '' ? '' : `${page}/trace/${traceId}`;
}

/** Does a process take requests of clients? */
function isForClients({ role }: Pick<DemoProcess, 'role'>): boolean {
  return role === 'proxy' || role === 'server';
}

function progress(text: string): void {
  say(`[${(performance.now() / 1_000).toFixed(1)} s] ${text}`);
}

function clusterJson(processes: readonly DemoProcess[]): object {
  return { ready: true, processes };
}

async function writeClusterFile(dir: string, processes: readonly DemoProcess[]): Promise<void> {
  const file = join(dir, 'cluster.json');
  await writeFile(`${file}.new`, `${JSON.stringify(clusterJson(processes), undefined, 2)}\n`);
  await rename(`${file}.new`, file);
}

class Demo {
  readonly #processes: readonly DemoProcess[];
  readonly #dir: string;
  readonly #startTimeoutMs: number;
  readonly #tls: DemoTls | undefined;
  readonly #children = new Map<string, ChildProcess>();
  /** Processes that have reported that they listen. */
  readonly #up = new Set<string>();
  /** By id; each promise resolves when its process listens. */
  readonly #listening = new Map<string, Promise<void>>();
  #isStopping = false;
  #failed: (error: Error) => void = () => undefined;
  readonly #failure: Promise<never>;
  /** Ends the sentence "waiting until …" of an error. */
  #awaited = 'the coordinators listen';
  #cancelTimeout: Cancel = () => undefined;

  constructor(
    processes: readonly DemoProcess[],
    dir: string,
    startTimeoutMs: number,
    tls: DemoTls | undefined,
  ) {
    this.#tls = tls;
    this.#processes = processes;
    this.#dir = dir;
    this.#startTimeoutMs = startTimeoutMs;
    this.#failure = new Promise((_, reject) => {
      this.#failed = reject;
    });
    this.#failure.catch(() => undefined);
  }

  /**
   * Resolves when every process listens and every node serves. Separate coordinators start first, alone. Nodes and proxies
   * load while the coordinators elect a leader: they could do nothing before.
   */
  async start(): Promise<void> {
    this.#moved();
    try {
      const coordinators = this.#processes.filter(isCoordinator);
      await Promise.all(coordinators.map((process_) => this.#spawn(process_)));
      const listening = Promise.all(coordinators.map(({ id }) => this.#listening.get(id)));
      await this.#unlessFailed(listening);
      const others = this.#processes.filter((process_) => !isCoordinator(process_));
      await Promise.all(others.map((process_) => this.#spawn(process_)));
      await this.#ready();
    } finally {
      this.#cancelTimeout();
    }
  }

  /** The start has made progress: its time-out begins again. */
  #moved(): void {
    this.#cancelTimeout();
    const milliseconds = this.#startTimeoutMs;
    this.#cancelTimeout = systemClock.after(milliseconds, () => {
      const message = `the start made no progress for ${milliseconds / 1_000} s, waiting until ${this.#awaited}: look into ${this.#dir}/*.log, or give it more time with --start-timeout`;
      this.#failed(new KeychainError('DEADLINE', message));
    });
  }

  async #ready(): Promise<void> {
    const addresses = this.#processes.filter(isCoordinator).map(({ peer, grpc }) => peer ?? grpc);
    const connector = this.#tls && clientConnector(this.#tls);
    const verbs = clusterVerbs({ addresses, clock: systemClock, connector });
    const connections = new Connections(undefined, connector);
    try {
      this.#awaited = 'the coordinators have a leader';
      await this.#unlessFailed(this.#addNodes(verbs));
      this.#awaited = 'all nodes serve';
      const view = await this.#unlessFailed(this.#allServe(addresses, connections));
      if (view.length === 0 && view.others.some(isReplica)) {
        const request = { length: view.members.length, expectedEpoch: 0 };
        await this.#unlessFailed(verbs.setChainLength(request, this.#startTimeoutMs));
      }
      this.#awaited = 'the proxies answer';
      await this.#unlessFailed(this.#proxiesAnswer());
    } finally {
      verbs.close();
      connections.close();
    }
  }

  #of(role: DemoProcess['role']): readonly DemoProcess[] {
    return this.#processes.filter((process_) => process_.role === role);
  }

  #unlessFailed<T>(work: Promise<T>): Promise<T> {
    return Promise.race([work, this.#failure]);
  }

  /** Adds the nodes in order: the first one becomes the head. Servers join by themselves. */
  async #addNodes(verbs: ReturnType<typeof clusterVerbs>): Promise<void> {
    for (const { id, grpc } of this.#of('node')) {
      // Adding a node twice changes nothing. So ask again while the coordinators have no leader, or a new one.
      while ((await this.#addNode(verbs, id, grpc)) === 'unknown');
      this.#moved();
    }
    progress('the coordinators have a leader');
  }

  async #addNode(
    verbs: ReturnType<typeof clusterVerbs>,
    id: string,
    address: string,
  ): Promise<'done' | 'unknown'> {
    try {
      await verbs.addMember({ id, address, spare: false, expectedEpoch: 0 }, addMs);
      return 'done';
    } catch (thrown) {
      const error = KeychainError.from(thrown);
      // The node is a member at another address: its process has not yet reported the new one.
      if (error.reason === 'MEMBER_EXISTS') return 'done';
      const isPassing = error.status === 'UNAVAILABLE' || error.status === 'DEADLINE_EXCEEDED';
      if (isPassing && error.reason !== 'SHUTTING_DOWN' && !this.#isStopping) return 'unknown';
      throw error;
    }
  }

  /** Resolves with the first view in which each node serves, or is a replica. */
  #allServe(addresses: readonly string[], connections: Connections): Promise<View> {
    // A node that a server has taken over keeps its name, so nodes are found by their addresses.
    const nodes = this.#processes
      .filter(({ role }) => role === 'node' || role === 'server')
      .map(({ id, peer, grpc }) => ({ id, address: peer ?? grpc }));
    const dialer = dialGrpc(connections, CoordinatorService.watchViews);
    return new Promise<View>((resolve) => {
      let most = 0;
      let furthest = 0;
      const look = (view: View): void => {
        const serving = [
          ...view.members.filter((m) => m.state === MemberState.SERVING),
          ...view.others.filter(isReplica),
        ];
        // A node that is being synced is progress, too.
        const steps = [...view.members, ...view.others].reduce(
          (sum, m) => sum + stepsIn.indexOf(m.state) + 1,
          0,
        );
        if (steps > furthest) {
          furthest = steps;
          this.#moved();
        }
        if (serving.length > most) {
          most = serving.length;
          const missing = nodes.filter(({ address }) => !isIn(serving, address));
          this.#awaited = `${missing.map(({ id }) => id).join(', ')} serves, too`;
          progress(`${most} of ${nodes.length} nodes serve`);
        }
        if (!nodes.every(({ address }) => isIn(serving, address))) return;
        // Below this level the chain refuses transactions, and counts revisions as release 0.1.0 did.
        if (view.records >= recordLevelKnown) resolve(view);
        else this.#awaited = 'every coordinator runs this version';
      };
      for (const address of addresses) {
        const channel = dialer.dial(address, { message: look, closed: () => undefined });
        channel.send({});
      }
    });
  }

  async #proxiesAnswer(): Promise<void> {
    for (const { id, http } of this.#processes.filter(isForClients)) {
      // One worker of a proxy may answer while others still start.
      while (!this.#isStopping && !(this.#up.has(id) && (await isReady(http, this.#tls)))) {
        await pause(systemClock, 20);
      }
      this.#moved();
    }
  }

  async #spawn(process_: DemoProcess): Promise<void> {
    const { id, argv } = process_;
    const file = join(this.#dir, `${id}.log`);
    const output = await open(file, 'a');
    const { size } = await output.stat();
    const [command = '', ...args] = argv;
    // The demo was told to stop meanwhile: nobody would end this process.
    if (this.#isStopping) return output.close();
    const child = spawn(command, args, {
      stdio: ['ignore', output.fd, output.fd, 'ipc'],
      env: { ...fewArenas, ...process.env },
    });
    this.#children.set(id, child);
    process_.pid = child.pid ?? 0;
    const listens = new Promise<void>((resolve) => {
      child.on('message', (message) => {
        if (!(message as ReadyNotice).ready) return;
        this.#up.add(id);
        this.#moved();
        resolve();
      });
    });
    this.#listening.set(id, listens);
    child.on('exit', (code, signal) => {
      this.#children.delete(id);
      if (this.#isStopping) return;
      const how = signal === null ? `ended with exit code ${code}` : `was ended by ${signal}`;
      if (this.#up.has(id))
        say(`${id} ${how}; it comes back with:\n  ${argv.map(quoted).join(' ')}`);
      else void this.#didNotStart(id, how, file, size);
    });
    await output.close();
    await writeFile(join(this.#dir, `${id}.pid`), `${process_.pid}\n`);
  }

  /** @param from byte of its log at which it began */
  async #didNotStart(id: string, how: string, file: string, from: number): Promise<void> {
    const why = await lastWords(file, from).catch(() => undefined);
    const message = `${id} ${how} while starting: ${why?.message ?? 'it said nothing'} (${file})`;
    this.#failed(new KeychainError(why?.reason ?? 'INTERNAL', message));
  }

  /** Ends all processes, including those that were started by hand to replace a killed one. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    this.#cancelTimeout();
    const children = [...this.#children.values()];
    const ended = children.map((child) => new Promise((done) => child.once('exit', done)));
    // All processes end, so no node has to leave the chain first, as it does at a SIGTERM.
    for (const child of children) child.kill('SIGINT');
    const timer = setTimeout(() => {
      for (const child of this.#children.values()) child.kill('SIGKILL');
    }, stopMs);
    await endAll(await startedByHand(this.#processes), stopMs);
    await Promise.all(ended);
    clearTimeout(timer);
  }
}

function isCoordinator({ role }: DemoProcess): boolean {
  return role === 'coordinator' || role === 'server';
}

function isIn(members: readonly Member[], address: string): boolean {
  return members.some((member) => member.address === address);
}

/** The states of a node on its way into the chain, in order. */
const stepsIn: readonly MemberState[] = [
  MemberState.WAITING,
  MemberState.SYNCING,
  MemberState.JOINING,
  MemberState.SERVING,
];

/** A table, and lines to copy. */
function welcome(
  processes: readonly DemoProcess[],
  tls: DemoTls | undefined,
  hasUsers: boolean,
): string {
  const rows = processes.map((p) => [p.id, p.role, `${p.pid}`, p.grpc, p.peer ?? '']);
  const { grpc = '' } = processes.find(isForClients) ?? {};
  const at = grpc === '127.0.0.1:7400' ? '' : ` --endpoints ${quoted(grpc)}`;
  const place = { name: ownName(), at, http: grpc };
  const lines = tls === undefined ? plainLines(place) : secureLines(place, tls, hasUsers);
  return `${table(['ID', 'ROLE', 'PID', 'ADDRESS', 'PEERS'], rows)}
The cluster is ready. Try:

  ${lines.join('\n  ')}
${tls === undefined ? `\nThe console, in a browser: http://${grpc}\n` : ''}
Ctrl-C ends it; its data stays.
`;
}

interface Place {
  /** The command that runs this program. */
  readonly name: string;
  /** The flag `--endpoints` after a space; '' for the default address. */
  readonly at: string;
  readonly http: string;
}

function plainLines({ name, at, http }: Place): readonly string[] {
  return [
    `${name} put${at} greeting hello`,
    `${name} get${at} greeting`,
    `${name} status${at}`,
    `curl http://${http}/v1/keys/greeting`,
  ];
}

/** Functions carry the flags, because zsh does not split a variable into words. */
export function secureLines(
  { name, at, http }: Place,
  admin: DemoTls,
  hasUsers: boolean,
): readonly string[] {
  const flagsOf = ({ ca, cert, key }: DemoTls): string =>
    ['--cacert', ca, '--cert', cert, '--key', key].map(quoted).join(' ');
  const reader = flagsOf(readerOf(admin));
  return [
    `admin() { ${name} "$@"${at} ${flagsOf(admin)}; }`,
    `reader() { ${name} "$@"${at} ${reader}; }`,
    'admin put greeting hello',
    'reader get greeting',
    ...(hasUsers ? ['reader put greeting this-is-refused'] : []),
    'admin status',
    `curl ${reader} https://${http}/v1/keys/greeting`,
  ];
}
