import { type ChildProcess, spawn } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import type { Lab } from './cluster.js';
import { type Holdings, holdingsIn, type LockReport } from './holdings.js';

export const lockName = 'contest/lock';
/** Each holder writes its fencing number here. */
export const guardedKey = 'contest/guarded';

export interface ContestOptions {
  readonly lab: Lab;
  readonly processes: number;
  readonly clientsOfProcess: number;
  readonly ttlSeconds: number;
  readonly say: (text: string) => void;
}

export interface ContestReport extends Holdings {
  /** Writes of holders that had lost the lock. */
  readonly refusals: number;
  /** Numbers in the guarded key that are lower than a number before. */
  readonly reversals: readonly string[];
  readonly guardedWrites: number;
}

const contender = fileURLToPath(new URL('lock-contender.js', import.meta.url));

/** Many clients want one lock while its holders are killed or put to sleep. */
export class LockContest {
  readonly #options: ContestOptions;
  readonly #reports: LockReport[] = [];
  readonly #children = new Set<ChildProcess>();
  readonly #listeners = new Set<(report: LockReport, child: ChildProcess) => void>();
  #printed = 0;

  constructor(options: ContestOptions) {
    this.#options = options;
    for (let count = 0; count < options.processes; count += 1) this.#spawn();
  }

  #spawn(): void {
    const { lab, clientsOfProcess, ttlSeconds } = this.#options;
    const endpoints = lab.of('proxy').map(({ grpc }) => grpc);
    const args = [contender, endpoints.join(), `${clientsOfProcess}`, `${ttlSeconds}`];
    const child = spawn(process.execPath, args, { stdio: ['pipe', 'pipe', 'inherit'] });
    this.#children.add(child);
    createInterface({ input: child.stdout }).on('line', (line) => {
      const report = JSON.parse(line) as LockReport;
      this.#reports.push(report);
      for (const listener of this.#listeners) listener(report, child);
    });
  }

  /** Resolves when so many more clients have held the lock. */
  async holders(count: number): Promise<void> {
    const fences = new Set<number>();
    const newest = Math.max(0, ...this.#reports.map(({ fence }) => fence));
    await this.#until(({ type, fence }) => {
      if (type === 'holds' && fence > newest) fences.add(fence);
      return fences.size >= count;
    });
  }

  /** Resolves right after a report that is as wanted, with the process that it came from. */
  #until(isSo: (report: LockReport) => boolean): Promise<ChildProcess> {
    return new Promise((resolve) => {
      const listener = (report: LockReport, child: ChildProcess): void => {
        if (!isSo(report)) return;
        this.#listeners.delete(listener);
        resolve(child);
      };
      this.#listeners.add(listener);
    });
  }

  /** Waits for so many more holders, and prints the times since the round before. */
  async round(holders: number): Promise<void> {
    await this.holders(holders);
    const { count, handoverMs, turnMs, expiryMs } = holdingsIn(this.#reports.slice(this.#printed));
    this.#printed = this.#reports.length;
    this.#options.say(
      `${count} holders, a new one after at most ${Math.round(turnMs)} ms; none for at most ${Math.round(handoverMs)} ms after a release` +
        (expiryMs > 0 ? `, ${Math.round(expiryMs)} ms after a holder that was lost` : ''),
    );
  }

  async killHolder(): Promise<void> {
    const child = await this.#until(({ type }) => type === 'holds');
    child.kill('SIGKILL');
    this.#children.delete(child);
    this.#spawn();
  }

  /** The holder sleeps until others have had the lock. Then it writes, as if nothing had happened. */
  async pauseHolder(): Promise<void> {
    const child = await this.#until(({ type }) => type === 'holds');
    child.kill('SIGSTOP');
    await this.holders(2);
    child.kill('SIGCONT');
  }

  killAll(): void {
    for (const child of this.#children) child.kill('SIGKILL');
  }

  /** Ends the contenders, and compares what they and the store say. */
  async end(): Promise<ContestReport> {
    this.killAll();
    await Promise.all([...this.#children].map(({ stdout }) => stdout && ended(stdout)));
    const { lab } = this.#options;
    const lines = this.#reports.map((report) => `${JSON.stringify(report)}\n`);
    writeFileSync(join(lab.dir, 'reports'), lines.join(''));
    const client = lab.client();
    const fences: number[] = [];
    for await (const { value } of client.versions(guardedKey)) {
      fences.unshift(Number(Buffer.from(value).toString()));
    }
    const reversals = fences.flatMap((fence, place) => {
      const before = fences[place - 1] ?? 0;
      return fence < before ? [`${fence} after ${before}`] : [];
    });
    const refusals = this.#reports.filter(({ type }) => type === 'refused').length;
    return {
      ...holdingsIn(this.#reports),
      ...{ refusals, reversals, guardedWrites: fences.length },
    };
  }
}

/** Resolves when everything that a process wrote was read. */
async function ended(stream: NodeJS.ReadableStream): Promise<void> {
  while (stream.readable) await pause(5);
}
