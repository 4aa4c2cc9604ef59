import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, createReadStream, fstatSync, openSync, writeFileSync } from 'node:fs';
import { mkdir, rename, stat, writeFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { text as textOfStream } from 'node:stream/consumers';
import { type Cancel, pause, systemClock } from '../../base/clock.js';
import { isReason, isUnanswered, KeychainError } from '../../base/errors.js';
import { quoted } from '../../base/shell-command.js';
import { say } from '../../base/terminal-text.js';
import { connect } from '../../client/client.js';
import { clusterVerbs } from '../../client/cluster-verbs.js';
import {
  CoordinatorService,
  type Member,
  MemberState,
  type View,
} from '../../gen/keychaindb/v1/coordinator.js';
import { isReplica, servingOf } from '../../model/view.js';
import { freePorts } from '../../net/socket/free-ports.js';
import { clientConnector } from '../../net/tls/secure-connector.js';
import type { ClusterVerbs } from '../../rpc/retry/cluster-verbs.js';
import type { DemoFlags } from '../flags/role-flags.js';
import { ownName } from '../terminal/local-processes.js';
import { table } from '../terminal/output.js';
import { howItEnded, type ReadyNotice, untilStopped } from '../terminal/process.js';
import { type Jaeger, startJaeger } from './jaeger.js';
import { adoptFolders, endAll, endChild, refuseHeld, startedByHand } from './leftovers.js';
import {
  archiveIn,
  type DemoProcess,
  foundCluster,
  hasServers,
  isForClients,
  plan,
} from './plan.js';
import { addDemoUsers, ask, type DemoTls, isReady, makeDemoCerts, readerOf } from './tls.js';

/** Milliseconds that one request to the coordinators may take. */
const attemptMs = 5_000;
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
    if (hasServers(flags)) await foundCluster(planned, dir);
    const tls = flags.secure ? await makeDemoCerts(planned, dir) : undefined;
    demo = new Demo(planned, dir, flags, tls);
    progress(`starting ${planned.length} processes in ${dir}`);
    const started = demo.start();
    const isReady = await Promise.race([started.then(() => true), stopped.then(() => false)]);
    if (isReady) {
      const proxy = planned.find(isForClients);
      if (tls && proxy && flags.users) await addDemoUsers(proxy.grpc, tls, flags.startTimeout);
      const cluster = { ready: true, processes: planned };
      const file = join(dir, 'cluster.json');
      await writeFile(`${file}.new`, `${JSON.stringify(cluster, undefined, 2)}\n`);
      await rename(`${file}.new`, file);
      const link = jaeger === undefined ? '' : await firstTrace(planned, jaeger, tls);
      if (flags.json) process.stdout.write(`${JSON.stringify(cluster)}\n`);
      else process.stdout.write(await welcome(planned, tls, flags));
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

function progress(text: string): void {
  say(`[${(performance.now() / 1_000).toFixed(1)} s] ${text}`);
}

class Demo {
  readonly #processes: readonly DemoProcess[];
  readonly #dir: string;
  readonly #flags: DemoFlags;
  readonly #tls: DemoTls | undefined;
  readonly #children: ChildProcess[] = [];
  /** Processes that have reported that they listen. */
  readonly #up = new Set<string>();
  #isStopping = false;
  #failed: (error: Error) => void = () => undefined;
  /** Ends the sentence "waiting until …" of an error. */
  #awaited = 'the coordinators listen';
  #cancelTimeout: Cancel = () => undefined;

  constructor(
    processes: readonly DemoProcess[],
    dir: string,
    flags: DemoFlags,
    tls: DemoTls | undefined,
  ) {
    this.#tls = tls;
    this.#processes = processes;
    this.#dir = dir;
    this.#flags = flags;
  }

  /**
   * Resolves when every process listens and every node serves. Separate coordinators start first, alone. Nodes and proxies
   * load while the coordinators elect a leader: they could do nothing before.
   */
  start(): Promise<void> {
    return new Promise<void>((resolve, reject) => {
      this.#failed = reject;
      this.#moved();
      this.#startAll().then(resolve, reject);
    }).finally(() => this.#cancelTimeout());
  }

  /** The start has made progress: its time-out begins again. */
  #moved(): void {
    this.#cancelTimeout();
    const milliseconds = this.#flags.startTimeout;
    this.#cancelTimeout = systemClock.after(milliseconds, () => {
      const message = `the start made no progress for ${milliseconds / 1_000} s, waiting until ${this.#awaited}: look into ${this.#dir}/*.log, or give it more time with --start-timeout`;
      this.#failed(new KeychainError('DEADLINE', message));
    });
  }

  async #startAll(): Promise<void> {
    const coordinators = this.#processes.filter(isCoordinator);
    await Promise.all(coordinators.map((each) => this.#spawn(each)));
    if (this.#isStopping) return;
    for (const each of this.#processes) if (!isCoordinator(each)) void this.#spawn(each);

    // Users close the ports between the processes to all but an operator's certificate.
    const addresses = this.#tls
      ? coordinators.map(({ peer, grpc }) => peer ?? grpc)
      : this.#processes.filter(isForClients).map(({ grpc }) => grpc);
    const connector = this.#tls && clientConnector(this.#tls);
    const verbs = clusterVerbs({ addresses, clock: systemClock, connector });
    try {
      this.#awaited = 'the coordinators have a leader';
      const first = await this.#view(verbs);
      const known = [...(first?.members ?? []), ...(first?.others ?? [])].map(({ id }) => id);
      // The first node that is added becomes the head. Servers join by themselves.
      for (const each of this.#processes)
        if (each.role === 'node' && !known.includes(each.id)) await this.#add(each, verbs);
      progress('the coordinators have a leader');
      this.#awaited = 'all nodes serve';
      const view = await this.#allServe(verbs);
      // A server that is added to a demo is a replica, too, until it has its copy.
      const hasSpares = this.#processes.some(({ argv }) => argv.includes('--spare'));
      if (view.length === 0 && hasSpares && view.others.some(isReplica)) {
        const request = { length: view.members.length, expectedEpoch: 0 };
        await verbs.setChainLength(request, this.#flags.startTimeout).catch((thrown: unknown) => {
          if (KeychainError.from(thrown).reason !== 'LOGIN_NEEDED') throw thrown;
          progress(
            `no spare steps in until root runs: ${ownName()} chain length ${request.length}`,
          );
        });
      }
      this.#awaited = 'the proxies answer';
      await this.#proxiesAnswer();
    } finally {
      verbs.close();
    }
  }

  /** Asks until the coordinators have a leader. Undefined: there is no chain yet. */
  async #view(verbs: ClusterVerbs): Promise<View | undefined> {
    const { view } = await this.#untilAnswered(() =>
      verbs.call(CoordinatorService.getMembers, { stale: false }, attemptMs),
    );
    return view;
  }

  async #untilAnswered<Answer>(ask: () => Promise<Answer>): Promise<Answer> {
    for (;;) {
      try {
        return await ask();
      } catch (thrown) {
        if (!isUnanswered(thrown) || this.#isStopping) throw thrown;
      }
      await pause(systemClock, pollMs);
    }
  }

  /** Adding a node twice changes nothing. */
  async #add({ id, grpc: address }: DemoProcess, verbs: ClusterVerbs): Promise<void> {
    await this.#untilAnswered(() =>
      verbs.addMember({ id, address, spare: false, expectedEpoch: 0 }, attemptMs),
    );
    this.#moved();
  }

  /** Resolves with the first view in which each node serves, or is a replica. */
  async #allServe(verbs: ClusterVerbs): Promise<View> {
    // A node that a server has taken over keeps its name, so nodes are found by their addresses.
    const nodes = this.#processes
      .filter(({ role }) => role === 'node' || role === 'server')
      .map(({ id, peer, grpc }) => ({ id, address: peer ?? grpc }));
    for (let [most, furthest] = [0, 0]; ; await pause(systemClock, pollMs)) {
      const view = await this.#view(verbs);
      if (view === undefined) continue;
      const serving = [...servingOf(view), ...view.others.filter(isReplica)];
      const missing = nodes.filter(({ address }) => !isIn(serving, address));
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
        this.#awaited = `${missing.map(({ id }) => id).join(', ')} serves, too`;
        progress(`${most} of ${nodes.length} nodes serve`);
      }
      if (missing.length === 0) return view;
    }
  }

  async #proxiesAnswer(): Promise<void> {
    for (const { id, http } of this.#processes.filter(isForClients)) {
      // One worker of a proxy may answer while others still start.
      while (!this.#isStopping && !(this.#up.has(id) && (await isReady(http, this.#tls)))) {
        await pause(systemClock, pollMs);
      }
      this.#moved();
    }
  }

  /** Resolves when the process listens. If it ends before, the start has failed. */
  #spawn(process_: DemoProcess): Promise<void> {
    const { id, argv } = process_;
    const file = join(this.#dir, `${id}.log`);
    const output = openSync(file, 'a');
    const { size } = fstatSync(output);
    const [command = '', ...args] = argv;
    const child = spawn(command, args, {
      stdio: ['ignore', output, output, 'ipc'],
      env: { ...fewArenas, ...process.env },
    });
    closeSync(output);
    this.#children.push(child);
    process_.pid = child.pid ?? 0;
    writeFileSync(join(this.#dir, `${id}.pid`), `${process_.pid}\n`);
    child.on('exit', async (code, signal) => {
      if (this.#isStopping) return;
      const how = `${id} ${howItEnded(code, signal)}`;
      if (this.#up.has(id))
        return say(`${how}; it comes back with:\n  ${argv.map(quoted).join(' ')}`);
      const why = await lastWords(file, size).catch(() => undefined);
      const message = `${how} while starting: ${why?.message ?? 'it said nothing'} (${file})`;
      this.#failed(new KeychainError(why?.reason ?? 'INTERNAL', message));
    });
    return new Promise((resolve) => {
      child.on('message', (message) => {
        if (!(message as ReadyNotice).ready) return;
        this.#up.add(id);
        this.#moved();
        resolve();
      });
    });
  }

  /** Ends all processes, including those that were started by hand to replace a killed one. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    this.#cancelTimeout();
    // All processes end, so no node has to leave the chain first, as it does at a SIGTERM.
    const ended = Promise.all(this.#children.map((child) => endChild(child, 'SIGINT', stopMs)));
    await endAll(await startedByHand(this.#processes), stopMs);
    await ended;
  }
}

/** Only this many bytes at the end of a log are read. */
const tailBytes = 8 << 10;

/** Why a process ended, by the last line of its log from byte `from` on; undefined if it logged nothing. */
async function lastWords(file: string, from: number): Promise<KeychainError | undefined> {
  const start = Math.max(from, (await stat(file)).size - tailBytes);
  const lines = (await textOfStream(createReadStream(file, { start }))).split('\n');
  const last = lines.findLast((line) => line.trim() !== '');
  return last === undefined ? undefined : errorIn(last);
}

/** A line is `REASON: message`, or a JSON object of the log. */
function errorIn(line: string): KeychainError {
  const [, reason = '', message = ''] = /^([A-Z_]+): (.+)$/.exec(line) ?? [];
  if (isReason(reason)) return new KeychainError(reason, message);
  try {
    const { reason, msg } = JSON.parse(line) as { reason?: unknown; msg?: unknown };
    if (typeof msg === 'string') return errorOf(String(reason), msg);
  } catch {
    // The line is not from our log: e.g. the last line of a crash of Node itself.
  }
  return errorOf('', line);
}

function errorOf(reason: string, message: string): KeychainError {
  return new KeychainError(isReason(reason) ? reason : 'INTERNAL', message);
}

function isCoordinator({ role }: DemoProcess): boolean {
  return role === 'coordinator' || role === 'server';
}

function isIn(members: readonly Member[], address: string): boolean {
  return members.some((member) => member.address === address);
}

/** Milliseconds until the demo asks again. */
const pollMs = 20;
/** The states of a node on its way into the chain, in order. */
const stepsIn: readonly MemberState[] = [
  MemberState.WAITING,
  MemberState.SYNCING,
  MemberState.JOINING,
  MemberState.SERVING,
];

/** A table, and lines to copy. */
async function welcome(
  processes: readonly DemoProcess[],
  tls: DemoTls | undefined,
  { users, archive, dataDir }: DemoFlags,
): Promise<string> {
  const rows = processes.map((p) => [p.id, p.role, `${p.pid}`, p.grpc, p.peer ?? '']);
  const { grpc = '' } = processes.find(isForClients) ?? {};
  const at = grpc === '127.0.0.1:7400' ? '' : ` --endpoints ${quoted(grpc)}`;
  const place = { name: ownName(), at, http: grpc };
  const lines = tls === undefined ? plainLines(place) : secureLines(place, tls, users === true);
  const client = tls === undefined ? place : { name: 'admin', at: '' };
  const undo = undoText(client, await nextRevision(processes, tls));
  return `${table(['ID', 'ROLE', 'PID', 'ADDRESS', 'PEERS'], rows)}
The cluster is ready. Try:

  ${lines.join('\n  ')}
${undo}${archive ? restoreText(place.name, dataDir) : ''}${tls === undefined ? `\nThe console, in a browser: http://${grpc}\n` : ''}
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

/** @param revision the one that the first `put` makes */
function undoText({ name, at }: Omit<Place, 'http'>, revision: number): string {
  return `
Delete the key, and bring it back as of the revision that \`put\` has printed:

  ${name} del${at} greeting
  ${name} undo${at} --prefix greeting --to-revision ${revision} --apply
`;
}

async function nextRevision(
  processes: readonly DemoProcess[],
  tls: DemoTls | undefined,
): Promise<number> {
  const client = connect({
    endpoints: processes.filter(isForClients).map(({ grpc }) => grpc),
    tls,
  });
  // The hint must not end a demo whose user has turned logins on.
  const newest = await client.range({ limit: 1, keysOnly: true }).catch(() => undefined);
  client.close();
  return (newest?.revision ?? 1) + 1;
}

function restoreText(name: string, dataDir: string): string {
  const [archive, restored] = [archiveIn(dataDir), join(dataDir, 'restored')].map(quoted);
  return `
Every write goes to an archive. Restore a new cluster from it:

  ${name} archive status ${archive}
  ${name} archive restore ${archive} --data-dir ${restored} --id restored --peer-listen 127.0.0.1:7200
`;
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
