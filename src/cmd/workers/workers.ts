import cluster, { type Worker } from 'node:cluster';
import { fileURLToPath } from 'node:url';
import { type Cancel, systemClock } from '../../base/clock.js';
import type { ClusterKey } from '../../base/cluster-key.js';
import { exitCodes } from '../../base/exit-codes.js';
import { say } from '../../base/terminal-text.js';
import { installedVersion, version } from '../../base/version.js';
import type { HealthCheck } from '../../net/http/health.js';
import type { NodePlace } from '../../proxy/routing/state.js';
import type { ProcessTelemetry } from '../../server/host.js';
import { type Logger, startLog } from '../../telemetry/log.js';
import { MetricsSum } from '../../telemetry/metrics-sum.js';
import type { ProxyFlags } from '../flags/role-flags.js';
import { announce, howItEnded, untilStopped } from '../terminal/process.js';
import { Handoffs } from './handoffs.js';
import type { Answer, Exchange, Question } from './siblings.js';
import { Channel, ownAnswer } from './siblings.js';

/** Milliseconds before a worker that died is started again, the first time and at most. */
const pauseMsFirst = 100;
const pauseMsLongest = 10_000;
/** If a worker ran for longer than this many milliseconds, its death counts as the first one. */
const calmMs = 60_000;
/** Milliseconds after which the missing answer of a worker is left out; less than the asking worker waits. */
const answerMs = 1_000;
/** Questions to all that may be under way; further ones get no answer. */
const gatheringsMax = 64;

/** A proxy as one process runs it. */
export interface WorkerPlan {
  readonly flags: ProxyFlags;
  /** The number of this process, from 1, if several are one proxy. */
  readonly worker?: number;
  /** Set for a worker of a server: the server's node runs in another process. */
  readonly server?: ServerOfProxy;
  /** The cluster of that server in hex, if it is known. */
  readonly cluster?: string | undefined;
}

interface ServerOfProxy extends NodePlace {
  /** host:port at which processes of the same machine reach it. */
  readonly localAddress: string;
}

export type FromWorker =
  | { readonly type: 'begins' }
  | { readonly type: 'listens'; readonly address: string }
  /** The worker got a signal to end, not from the primary. */
  | { readonly type: 'leaves' }
  | Exchange;

export type FromPrimary =
  | { readonly type: 'run'; readonly plan: WorkerPlan }
  | ({ readonly type: 'health' } & ServerHealth)
  | { readonly type: 'stop' }
  | Exchange;

interface ServerHealth {
  /** The node of the server serves, or is a spare that is current. */
  readonly isNodeReady: boolean;
  readonly checks: readonly HealthCheck[];
  readonly key?: ClusterKey | undefined;
}

/**
 * Runs the workers of one proxy until it is told to stop; resolves with the exit code. This process opens the addresses,
 * gives each connection to the next worker, and does nothing else (docs/design.md).
 */
export async function runWorkers(flags: ProxyFlags): Promise<number> {
  const log = startLog({ service: 'keychaindb-proxy', instance: flags.id }, flags.logLevel);
  const workers = new Workers({ flags }, log);
  const address = await workers.start();
  const stopped = untilStopped();
  announce(log, address);
  const why = await stopped;
  log.info({ why }, `${why}: the workers finish what they took`);
  return workers.stop();
}

/** One worker, from its start to its end. */
interface RunningWorker {
  readonly index: number;
  readonly process: Worker;
  readonly channel: Channel;
  readonly begunAt: number;
  /** Deaths in a row of the workers before it, with this index. */
  readonly deaths: number;
  listens: boolean;
  /** The worker is given no more connections. */
  isLeaving: boolean;
}

/** The number of this process among those that answer questions; workers count from 1. */
const primary = 0;

/** The workers of one server or proxy. */
export class Workers {
  readonly #plan: WorkerPlan;
  readonly #log: Logger;
  /** Set if this process answers questions, too. */
  readonly #own: ProcessTelemetry | undefined;
  readonly #metrics = new MetricsSum();
  readonly #handoffs = new Handoffs(systemClock);
  readonly #running = new Map<number, RunningWorker>();
  readonly #restarts = new Map<number, Cancel>();
  #address: string | undefined;
  /**
   * The address that the present workers were told to listen on. Workers that were told port 0 share one port, while one
   * of them lives.
   */
  #told: Pick<ProxyFlags, 'listen'>;
  #phase: 'starting' | 'serving' | 'stopping' = 'starting';
  #health: ServerHealth = { isNodeReady: false, checks: [] };
  /** The cluster of the server in hex, for the workers that start from now on. */
  cluster: string | undefined;
  #exitCode: number = exitCodes.ok;
  #changed: () => void = () => undefined;
  #gatherings = 0;
  /** The newest change of the log level: a new worker gets it, too. */
  #levelChange: Question | undefined;

  /** @param plan of the proxy that all workers run together */
  constructor(plan: WorkerPlan, log: Logger, own?: ProcessTelemetry) {
    this.#plan = plan;
    this.#log = log;
    this.#own = own;
    this.#told = plan.flags;
  }

  /** Asks all processes, and combines their answers. */
  readonly askAll = async (question: Question): Promise<Answer | undefined> => {
    if (this.#gatherings >= gatheringsMax) return undefined;
    if (question.kind === 'log-level') {
      this.#log.level = question.level;
      this.#levelChange = question;
    }
    this.#gatherings += 1;
    const workers = [...this.#running.values()].filter(({ listens }) => listens);
    const asked = Promise.all(workers.map(({ channel }) => channel.ask(question)));
    const own = this.#own && (await ownAnswer(question, this.#own));
    if (own?.samples !== undefined) this.#metrics.seen(primary, own.samples);
    const answers: (Answer | undefined)[] = [own ?? {}, ...(await asked)];
    const spans = answers.flatMap((answer) => answer?.spans ?? []);
    const traffic = answers.flatMap((answer) => answer?.traffic ?? []);
    this.#gatherings -= 1;
    if (question.kind === 'load')
      return { loads: answers.flatMap((answer) => (answer ? (answer.loads ?? []) : [null])) };
    if (question.kind !== 'metrics') return { spans, traffic };
    return this.#metrics.text().then(
      (metrics) => ({ metrics }),
      () => ({}),
    );
  };

  setHealth(health: ServerHealth): void {
    this.#health = health;
    for (const worker of this.#running.values()) tell(worker, { type: 'health', ...health });
  }

  /** Returns the addresses of all workers. If a worker ends before, this process exits with its exit code. */
  async start(): Promise<string> {
    cluster.schedulingPolicy = cluster.SCHED_RR;
    cluster.setupPrimary({
      exec: fileURLToPath(new URL('../worker.js', import.meta.url)),
      // The workers don't read these arguments: they show a worker's proxy in a list of processes.
      args: process.argv.slice(2),
      serialization: 'advanced',
    });
    // Start one worker first, so that a problem that all of them have, like a bad port, is reported once.
    this.#fork(1);
    await this.#until(() => this.#listening() === 1 || this.#exitCode !== exitCodes.ok);
    const { workers = 1 } = this.#plan.flags;
    if (this.#exitCode === exitCodes.ok && this.#phase === 'starting') {
      for (let index = 2; index <= workers; index += 1) this.#fork(index);
    }
    await this.#until(() => this.#listening() === workers || this.#exitCode !== exitCodes.ok);
    if (this.#exitCode !== exitCodes.ok || this.#address === undefined)
      process.exit(this.#exitCode);
    if (this.#phase === 'starting') this.#phase = 'serving';
    return this.#address;
  }

  /**
   * Workers finish their running requests. Resolves when all have ended, with the exit code of the first one that failed. The next
   * signal ends this process and all workers at once, with unfinished requests.
   */
  async stop(): Promise<number> {
    this.#phase = 'stopping';
    for (const cancel of this.#restarts.values()) cancel();
    const killAll = (signal: NodeJS.Signals): void => {
      for (const worker of this.#running.values()) worker.process.process.kill('SIGKILL');
      // No listener is left for this signal, so it ends the process.
      process.kill(process.pid, signal);
    };
    process.once('SIGINT', killAll).once('SIGTERM', killAll);
    const all = [...this.#running.values()];
    for (const { listens, process } of all) if (!listens) process.process.kill('SIGTERM');
    const [last, ...others] = all.filter(({ listens }) => listens);
    for (const worker of others) this.#dismiss(worker);
    // Connections that arrive while the last worker leaves are cut off, so wait until none is under way.
    await this.#handoffs.settled();
    if (last !== undefined) this.#dismiss(last);
    await this.#until(() => this.#running.size === 0);
    process.off('SIGINT', killAll).off('SIGTERM', killAll);
    return this.#exitCode;
  }

  /** The worker is given no more connections. It still takes connections that were sent before this message. */
  #dismiss(worker: RunningWorker): void {
    if (worker.isLeaving) return;
    worker.isLeaving = true;
    worker.process.disconnect();
    tell(worker, { type: 'stop' });
  }

  #listening(): number {
    const all = [...this.#running.values()];
    return all.filter(({ listens, isLeaving }) => listens && !isLeaving).length;
  }

  async #until(isSo: () => boolean): Promise<void> {
    while (!isSo()) {
      await new Promise<void>((resolve) => {
        this.#changed = resolve;
      });
    }
  }

  #fork(index: number, deaths = 0): void {
    const forked = cluster.fork();
    const worker: RunningWorker = {
      index,
      process: forked,
      channel: new Channel((message) => tell(worker, message), answerMs, this.askAll),
      begunAt: performance.now(),
      deaths,
      listens: false,
      isLeaving: false,
    };
    this.#running.set(index, worker);
    this.#handoffs.watch(forked);
    forked.on('message', (message: FromWorker) => this.#heard(worker, message));
    forked.once('exit', (code, signal) => this.#ended(worker, code, signal));
    forked.on('error', (error) => {
      this.#log.error({ worker: index }, `worker ${index}: ${error.message}`);
      // The worker couldn't be started at all, so there is no `exit` event.
      if (forked.process.pid === undefined) this.#ended(worker, exitCodes.failed, null);
    });
  }

  #heard(worker: RunningWorker, message: FromWorker): void {
    const { index } = worker;
    // Ignore messages that arrive after the worker's end.
    if (this.#running.get(index) !== worker) return;
    switch (message.type) {
      case 'begins':
        // First, so that the worker never listens without the checks of its server.
        tell(worker, { type: 'health', ...this.#health });
        if (this.#listening() === 0 && this.#address !== undefined) {
          this.#told = { listen: this.#address };
        }
        tell(worker, {
          type: 'run',
          plan: {
            ...this.#plan,
            worker: index,
            cluster: this.cluster,
            flags: { ...this.#plan.flags, ...this.#told },
          },
        });
        return;
      case 'leaves':
        void this.#handoffs.settled().then(() => {
          // By now this process has got a signal that went to all of them.
          if (this.#phase !== 'stopping') this.#dismiss(worker);
        });
        return;
      case 'listens': {
        worker.listens = true;
        this.#address ??= message.address;
        if (this.#levelChange !== undefined) void worker.channel.ask(this.#levelChange);
        if (this.#phase === 'serving') this.#log.info({ worker: index }, `worker ${index} serves`);
        this.#changed();
        return;
      }
      default:
        // Late answers count too: they are newer than the known samples.
        if (message.type === 'answer' && message.answer.samples !== undefined) {
          this.#metrics.seen(index, message.answer.samples);
        }
        void worker.channel.heard(message);
    }
  }

  #ended(worker: RunningWorker, code: number | null, signal: string | null): void {
    const { index } = worker;
    if (this.#running.get(index) !== worker) return;
    this.#running.delete(index);
    worker.channel.close();
    this.#metrics.ended(index);
    const how = howItEnded(code, signal);
    if (this.#phase === 'serving') this.#restart(worker, how);
    else {
      const isWell = code === exitCodes.ok && this.#phase !== 'starting';
      // A worker that was still starting was ended by this process.
      const isCalledOff = this.#phase === 'stopping' && !worker.listens;
      if (this.#exitCode === exitCodes.ok && !isWell && !isCalledOff) {
        this.#exitCode = code || exitCodes.failed;
        // A worker that ended with an exit code has already said why.
        if (!code) say(`INTERNAL: worker ${index} ${how}`);
      }
    }
    this.#changed();
  }

  #restart({ index, begunAt, deaths: before }: RunningWorker, how: string): void {
    const isCalm = performance.now() - begunAt > calmMs;
    const deaths = isCalm ? 0 : before;
    const pauseMs = Math.min(pauseMsFirst * 2 ** deaths, pauseMsLongest);
    const text = `worker ${index} ${how}; it is started again in ${pauseMs} ms`;
    this.#log.error({ worker: index, pause_ms: pauseMs }, text);
    this.#restarts.set(
      index,
      systemClock.after(pauseMs, () => this.#forkAgain(index, deaths + 1)),
    );
  }

  /** A worker runs the files on the disk. Those of another version may misread the plan of this process. */
  #forkAgain(index: number, deaths: number): void {
    const other = otherVersionInstalled();
    if (other === undefined) {
      this.#fork(index, deaths);
      return;
    }
    const text = `worker ${index} is not started again: version ${other} is installed, and this process runs ${version()}. Restart it`;
    this.#log.error({ worker: index }, text);
    if (this.#running.size > 0) return;
    // Nobody serves the clients, so the supervisor should start the new version.
    this.#exitCode = exitCodes.failed;
    process.kill(process.pid, 'SIGTERM');
  }
}

/** Undefined also in the middle of an upgrade: the worker then fails to start, and is tried again. */
function otherVersionInstalled(): string | undefined {
  try {
    const installed = installedVersion();
    return installed === version() ? undefined : installed;
  } catch {
    return undefined;
  }
}

/** Sends nothing to a worker that has just ended. */
function tell({ process }: RunningWorker, message: FromPrimary): void {
  if (process.process.connected) process.process.send(message, () => undefined);
}
