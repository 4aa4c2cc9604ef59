import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import type { KeychainClient } from '../../../src/client/client.js';
import { SeededRandom } from '../base/seeded-random.js';
import { type Lab, servingIds } from '../processes/cluster.js';
import { pause } from '../processes/faults.js';
import type { Load } from '../processes/load.js';
import type { Network } from '../processes/network.js';
import { Recorder } from '../processes/recorder.js';
import { flags } from './flags.js';
export interface RunningLoad {
  /** Resolves when the clients have worked for a while. */
  work(): Promise<unknown>;
  /** Stops the clients, checks what they saw, and returns their figures. */
  stop(): Promise<string>;
}

/** Milliseconds in which a cluster must recover after a fault. */
const recoveryMs = 60_000;
/** Milliseconds after which clients that should have finished count as hung. */
const hungMs = 300_000;

/** What the fault and the load of one cluster share. */
export class Run {
  readonly lab: Lab;
  readonly network: Network | undefined;
  readonly random = new SeededRandom(flags.seed);
  readonly recorder = new Recorder();
  /** Any entry fails the run. */
  readonly problems: string[] = [];
  /** The clients of the steady load. A fault may exchange them. */
  readonly clients: KeychainClient[] = [];
  load: RunningLoad | undefined;
  /** The load, if it is an open loop: only that measures gaps. */
  meter: Load | undefined;

  constructor(lab: Lab, network: Network | undefined) {
    this.lab = lab;
    this.network = network;
  }

  readonly say = (text: string): void => {
    const line = `[${process.uptime().toFixed(1)} s] ${text}\n`;
    process.stdout.write(line);
    appendFileSync(join(this.lab.dir, 'chaos.log'), line);
  };

  readonly work = async (): Promise<void> => {
    await unlessHung(this.load?.work());
  };

  expect(isSo: boolean, problem: string): void {
    if (!isSo) this.problems.push(problem);
  }

  /** Notes an error and goes on, so that the history is checked all the same. */
  async attempt(what: string, work: () => Promise<unknown>): Promise<void> {
    await work().catch((error: unknown) => this.problems.push(`${what}: ${String(error)}`));
  }

  /** Prints how long a step took, and what clients noticed of it until they have worked again. */
  async step(name: string, work: () => Promise<unknown>): Promise<void> {
    const { meter } = this;
    const [from, failedBefore] = [performance.now(), meter?.failures ?? 0];
    meter?.restartGaps();
    await work();
    const took = `${name}: ${Math.round(performance.now() - from)} ms`;
    await this.work();
    if (meter === undefined) return this.say(took);
    const gaps = `writes ${meter.gaps.writeGapMs} ms, reads ${meter.gaps.readGapMs} ms`;
    this.say(`${took}; longest gap of ${gaps}; ${meter.failures - failedBefore} failed`);
  }

  /** Resolves with the chain, head first, when it consists of the nodes that run. */
  async chain(): Promise<readonly string[]> {
    const { lab } = this;
    const running = lab.of('node').flatMap(({ id }) => (lab.isRunning(id) ? [id] : []));
    return servingIds(await lab.serving(running, recoveryMs));
  }
}

export function unlessHung<T>(work: Promise<T> | undefined): Promise<T | undefined> {
  const hung = pause(hungMs).then(() => Promise.reject(new Error('the clients hang')));
  return Promise.race([work, hung]);
}
