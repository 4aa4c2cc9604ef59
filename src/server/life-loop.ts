import { Loop } from '../log/loop/loop.js';
import type { OfKind, Subscribers } from '../log/loop/subscribers.js';
import type { Host } from './host.js';
import {
  type Job,
  type LifeEffect,
  type LifeInput,
  type LifeState,
  lifeStep,
  type PhaseName,
  startOfLife,
} from './life.js';
import type { LifeEvent } from './life-events.js';
import { type LifeFollowers, lifePipelines } from './pipelines.js';

/** One function for each job. It resolves with the next input, if there is one. Its rejection ends the life. */
export type Jobs = {
  readonly [Type in Job['type']]: (job: OfKind<Job, Type>) => Promise<LifeInput | undefined>;
};

/** The shell of life.ts: runs its jobs and timers. pipelines.ts has the followers of its events. */
export class Life {
  /** Rejects with the error of a job. */
  readonly ended: Promise<'stopped' | 'restart'>;
  readonly #state: LifeState;
  readonly #loop: Loop<LifeInput, LifeEvent, LifeEffect>;
  #resolve: (how: 'stopped' | 'restart') => void = () => undefined;
  #reject: (error: unknown) => void = () => undefined;

  constructor(isServer: boolean, jobs: Jobs, host: Host, followers: LifeFollowers) {
    const { clock, random, fatal } = host;
    this.#state = startOfLife(isServer);
    this.ended = new Promise((resolve, reject) => {
      [this.#resolve, this.#reject] = [resolve, reject];
    });
    const run = (job: Job): void => {
      const answer = this.#inPhase();
      const perform = jobs[job.type] as (job: Job) => ReturnType<Jobs[Job['type']]>;
      perform(job).then((input) => input && answer(input), this.#reject);
    };
    const ofJobs = Object.fromEntries(Object.keys(jobs).map((type) => [type, run]));
    this.#loop = new Loop({
      step: (input) => lifeStep(this.#state, input, clock.monotonic()),
      effects: {
        ...(ofJobs as Record<Job['type'], typeof run>),
        setTimer: ({ ms, isJittered }) => {
          const factor = isJittered ? 0.5 + random.float() : 1;
          const answer = this.#inPhase();
          clock.after(ms * factor, () => answer({ type: 'TimerFired' }));
        },
        end: ({ how }) => {
          this.#loop.close();
          if (how !== undefined) this.#resolve(how);
        },
      } satisfies Subscribers<LifeEffect>,
      fatal,
    });
    this.#loop.follow(lifePipelines(this.#loop, host, followers));
  }

  /** A poll ends with its phase. Otherwise one from before a removal would run beside the poll of the removed server. */
  #inPhase(): (input: LifeInput) => void {
    const { phase } = this.#state;
    return (input) => {
      const isPoll = input.type === 'Blocked' || input.type === 'TimerFired';
      if (!isPoll || phase === this.#state.phase) this.give(input);
    };
  }

  get phase(): PhaseName {
    return this.#state.phase.type;
  }

  give(input: LifeInput): void {
    this.#loop.give(input);
  }
}
