import { systemClock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import type { Host, ProcessTelemetry } from '../../server/host.js';
import type { Load } from '../../telemetry/load.js';
import type { LogLevel } from '../../telemetry/log-levels.js';
import type { MetricSamples } from '../../telemetry/metrics-sum.js';
import type { Span } from '../../telemetry/span.js';
import type { TrafficSlot } from '../../telemetry/traffic.js';

/*
 * The processes of one proxy or server count as one: whichever is asked answers with the metrics and spans of all. It asks the
 * primary, which asks every worker and combines their answers.
 */

/** Asked by one process, answered by all of them. */
export type Question =
  | { readonly kind: 'metrics' }
  | { readonly kind: 'traffic' }
  | { readonly kind: 'load' }
  | { readonly kind: 'spans'; readonly traceId: string }
  | { readonly kind: 'noted'; readonly slowMs: number }
  | { readonly kind: 'log-level'; readonly level: LogLevel };

/** Fields that weren't asked for are absent. */
export interface Answer {
  /** Of one process. */
  readonly samples?: MetricSamples;
  /** The sum of all samples, as /metrics shows it. */
  readonly metrics?: string;
  readonly spans?: readonly Span[];
  readonly traffic?: readonly TrafficSlot[];
  /** Of each process; null: it has not answered. */
  readonly loads?: readonly (Load | null)[];
}

export type Exchange =
  | { readonly type: 'question'; readonly id: number; readonly question: Question }
  | { readonly type: 'answer'; readonly id: number; readonly answer: Answer };

/** Resolves with undefined if there is no answer. */
type Ask = (question: Question) => Promise<Answer | undefined>;

/** One end of the channel between a worker and the primary. Both ends ask and answer. */
export class Channel {
  readonly #send: (message: Exchange) => void;
  readonly #timeoutMs: number;
  readonly #answer: Ask;
  readonly #waiting = new Map<number, (answer?: Answer) => void>();
  #nextId = 1;

  constructor(send: (message: Exchange) => void, timeoutMs: number, answer: Ask) {
    this.#send = send;
    this.#timeoutMs = timeoutMs;
    this.#answer = answer;
  }

  readonly ask: Ask = (question) =>
    new Promise((resolve) => {
      const id = this.#nextId;
      this.#nextId += 1;
      const settle = (answer?: Answer): void => {
        cancel();
        this.#waiting.delete(id);
        resolve(answer);
      };
      const cancel = systemClock.after(this.#timeoutMs, () => settle());
      this.#waiting.set(id, settle);
      this.#send({ type: 'question', id, question });
    });

  async heard(message: Exchange): Promise<void> {
    const { id } = message;
    if (message.type === 'answer') return this.#waiting.get(id)?.(message.answer);
    const answer = await this.#answer(message.question);
    if (answer !== undefined) this.#send({ type: 'answer', id, answer });
  }

  /** The other end is gone. */
  close(): void {
    for (const settle of this.#waiting.values()) settle();
  }
}

/** The answer of this process alone. */
export async function ownAnswer(
  question: Question,
  { log, metrics, traces, traffic, load }: ProcessTelemetry,
): Promise<Answer> {
  try {
    switch (question.kind) {
      case 'metrics':
        return { samples: await metrics.samples() };
      case 'traffic':
        return { traffic: traffic.slots };
      case 'load':
        return { loads: [load.report(systemClock.monotonic())] };
      case 'spans':
        return { spans: traces.spansOf(question.traceId) };
      case 'noted':
        return { spans: traces.noted(question.slowMs) };
      case 'log-level':
        log.level = question.level;
        return {};
    }
  } catch (error) {
    log.error({ question: question.kind }, String(error));
    return {};
  }
}

/** @param askAll resolves with the combined answer of all processes */
export function siblingsOf(askAll: Ask): NonNullable<Host['siblings']> {
  const ask = async (question: Question): Promise<Answer> => {
    const answer = await askAll(question);
    if (answer !== undefined) return answer;
    throw new KeychainError('DEADLINE', 'the other workers do not answer');
  };
  return {
    spansOf: async (traceId) => (await ask({ kind: 'spans', traceId })).spans ?? [],
    noted: async (slowMs) => (await ask({ kind: 'noted', slowMs })).spans ?? [],
    traffic: async () => (await ask({ kind: 'traffic' })).traffic ?? [],
    loads: async () => (await ask({ kind: 'load' })).loads ?? [],
    setLogLevel: async (level) => void (await ask({ kind: 'log-level', level })),
    text: async () => {
      const { metrics } = await ask({ kind: 'metrics' });
      if (metrics === undefined) throw new KeychainError('INTERNAL', 'the metrics have no sum');
      return metrics;
    },
  };
}
