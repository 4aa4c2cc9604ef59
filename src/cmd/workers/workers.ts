import cluster, { type Worker } from 'node:cluster';
import { fileURLToPath } from 'node:url';
import { type Cancel, systemClock } from '../../base/clock.js';
import { exitCodes } from '../../base/exit-codes.js';
import { say } from '../../base/terminal-text.js';
import type { Addresses, ProcessTelemetry } from '../../server/host.js';
import { type Logger, startLog } from '../../telemetry/log.js';
import type { ProxyFlags } from '../flags/role-flags.js';
import { announce, untilStopped } from '../terminal/process.js';
import { Gatherings } from './gatherings.js';
import { Handoffs } from './handoffs.js';
import { Siblings } from './siblings.js';
import type { FromPrimary, FromWorker, Telling, WorkerPlan } from './worker-messages.js';

/** Milliseconds before a worker that died is started again, the first time and at most. */
const pauseMsFirst = 100;
const pauseMsLongest = 10_000;
/** If a worker ran for longer than this many milliseconds, its death counts as the first one. */
const calmMs = 60_000;

/**
 * Runs the workers of one proxy until it is told to stop; resolves with the exit code. This process opens the addresses,
 * gives each connection to the next worker, and does nothing else (docs/design.md).
 */
export async function runWorkers(flags: ProxyFlags): Promise<number> {
  const log = startLog({ service: 'keychaindb-proxy', instance: flags.id }, flags.logLevel);
  const workers = new Workers({ flags }, log);
  const started = await workers.start();
  if (typeof started === 'number') return started;
  const stopped = untilStopped();
  announce(log, started.grpc, started.http);
  const why = await stopped;
  log.info({ why }, `${why}: the workers finish what they took`);
  return workers.stop();
}

/** One worker, from its start to its end. */
interface RunningWorker {
  readonly index: number;
  readonly process: Worker;
  readonly begunAt: number;
  listens: boolean;
  /** The worker is given no more connections. */
  isLeaving: boolean;
}

/** The number of this process among those that answer questions; workers count from 1. */
const primary = 0;

/** The workers of one server or proxy. */
export class Workers {
  readonly #plan: WorkerPlan;
  readonly #flags: ProxyFlags;
  readonly #log: Logger;
  readonly #gatherings: Gatherings;
  readonly #handoffs = new Handoffs(systemClock);
  readonly #running = new Map<number, RunningWorker>();
  /** Deaths in a row, by index. */
  readonly #deaths = new Map<number, number>();
  readonly #restarts = new Map<number, Cancel>();
  #addresses: Addresses | undefined;
  /**
   * The addresses that the present workers were told to listen on. Workers that were told port 0 share one port, while one
   * of them lives.
   */
  #told: Pick<ProxyFlags, 'listen' | 'http'>;
  #phase: 'starting' | 'serving' | 'stopping' = 'starting';
  #isNodeReady = false;
  #exitCode: number = exitCodes.ok;
  #changed: () => void = () => undefined;
  /** Set if this process answers questions, too. */
  #own: Siblings | undefined;

  /** @param plan of the proxy that all workers run together */
  constructor(plan: WorkerPlan, log: Logger) {
    const { flags } = plan;
    this.#plan = plan;
    this.#flags = flags;
    this.#log = log;
    this.#told = flags;
    this.#gatherings = new Gatherings(systemClock, (index, message) => {
      const worker = this.#running.get(index);
      if (index === primary) this.#own?.heard(message);
      else if (worker !== undefined) tell(worker, message);
    });
  }

  /** From now on questions to all go to this process, too. Returns the way to ask all. */
  answerWith(telemetry: ProcessTelemetry): Siblings {
    this.#own = new Siblings((message) => this.#gather(primary, message));
    this.#own.answersFor(telemetry);
    this.#gatherings.joined(primary);
    return this.#own;
  }

  nodeIsReady(isReady: boolean): void {
    this.#isNodeReady = isReady;
    for (const worker of this.#running.values()) tell(worker, { type: 'node', isReady });
  }

  /** Returns the addresses of all workers, or the exit code of the first worker that ended before. */
  async start(): Promise<Addresses | number> {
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
    const { workers = 1 } = this.#flags;
    if (this.#exitCode === exitCodes.ok && this.#phase === 'starting') {
      for (let index = 2; index <= workers; index += 1) this.#fork(index);
    }
    await this.#until(() => this.#listening() === workers || this.#exitCode !== exitCodes.ok);
    if (this.#exitCode !== exitCodes.ok || this.#addresses === undefined) return this.#exitCode;
    if (this.#phase === 'starting') this.#phase = 'serving';
    return this.#addresses;
  }

  /**
   * Workers finish their running requests. Resolves when all have ended, with the exit code of the first one that failed. The next
   * signal ends this process and all workers at once, with unfinished requests.
   */
  async stop(): Promise<number> {
    this.#phase = 'stopping';
    for (const cancel of this.#restarts.values()) cancel();
    for (const signal of ['SIGINT', 'SIGTERM'] as const) {
      process.once(signal, () => {
        for (const worker of this.#running.values()) worker.process.process.kill('SIGKILL');
        // No listener is left for this signal, so it ends the process.
        process.kill(process.pid, signal);
      });
    }
    const all = [...this.#running.values()];
    for (const { listens, process } of all) if (!listens) process.process.kill('SIGTERM');
    const [last, ...others] = all.filter(({ listens }) => listens);
    for (const worker of others) this.#dismiss(worker);
    // Connections that arrive while the last worker leaves are cut off, so wait until none is under way.
    await this.#handoffs.settled();
    if (last !== undefined) this.#dismiss(last);
    await this.#until(() => this.#running.size === 0);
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

  #fork(index: number): void {
    const forked = cluster.fork();
    const worker = {
      ...{ index, process: forked, begunAt: performance.now() },
      ...{ listens: false, isLeaving: false },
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
        if (this.#listening() === 0 && this.#addresses !== undefined) {
          const { grpc: listen, http } = this.#addresses;
          this.#told = this.#flags.http === undefined ? { listen } : { listen, http };
        }
        tell(worker, {
          type: 'run',
          plan: { ...this.#plan, worker: index, flags: { ...this.#flags, ...this.#told } },
        });
        tell(worker, { type: 'node', isReady: this.#isNodeReady });
        return;
      case 'leaves':
        void this.#handoffs.settled().then(() => {
          // By now this process has got a signal that went to all of them.
          if (this.#phase !== 'stopping') this.#dismiss(worker);
        });
        return;
      case 'listens': {
        const { grpc, http } = message;
        worker.listens = true;
        this.#addresses ??= { grpc, http };
        this.#gatherings.joined(index);
        if (this.#phase === 'serving') this.#log.info({ worker: index }, `worker ${index} serves`);
        this.#changed();
        return;
      }
      default:
        this.#gather(index, message);
    }
  }

  #gather(index: number, message: Telling): void {
    if (message.type === 'answer') {
      this.#gatherings.answered(index, message.id, message.answer);
      return;
    }
    if (message.question.kind === 'log-level') this.#log.level = message.question.level;
    this.#gatherings.ask(index, message.id, message.question);
  }

  #ended(worker: RunningWorker, code: number | null, signal: string | null): void {
    const { index } = worker;
    if (this.#running.get(index) !== worker) return;
    this.#running.delete(index);
    this.#gatherings.left(index);
    const how = signal === null ? `ended with exit code ${code}` : `was ended by ${signal}`;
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

  #restart({ index, begunAt }: RunningWorker, how: string): void {
    const isCalm = performance.now() - begunAt > calmMs;
    const deaths = isCalm ? 0 : (this.#deaths.get(index) ?? 0);
    this.#deaths.set(index, deaths + 1);
    const pauseMs = Math.min(pauseMsFirst * 2 ** deaths, pauseMsLongest);
    const text = `worker ${index} ${how}; it is started again in ${pauseMs} ms`;
    this.#log.error({ worker: index, pause_ms: pauseMs }, text);
    this.#restarts.set(
      index,
      systemClock.after(pauseMs, () => this.#fork(index)),
    );
  }
}

/** Sends nothing to a worker that has just ended. */
function tell({ process }: RunningWorker, message: FromPrimary): void {
  if (process.process.connected) process.process.send(message, () => undefined);
}
