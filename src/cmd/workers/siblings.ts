import { systemClock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import type { ProcessTelemetry } from '../../server/host.js';
import type { LogLevel } from '../../telemetry/log-levels.js';
import type { TelemetrySiblings } from '../../telemetry/service.js';
import type { Span } from '../../telemetry/span.js';
import type { Answer, FromPrimary, Gathered, Question, Telling } from './worker-messages.js';

/** Milliseconds that the primary may take to collect the answers of all processes. */
const gatheredMs = 2_000;

type Known = Pick<ProcessTelemetry, 'log' | 'metrics' | 'traces'>;

/** The processes that count as one, as each of them sees the others: questions go through the primary. */
export class Siblings implements TelemetrySiblings {
  readonly #tell: (message: Telling) => void;
  readonly #asked = new Map<number, (gathered: Gathered) => void>();
  #telemetry: Known | undefined;
  #nextId = 1;

  constructor(tell: (message: Telling) => void) {
    this.#tell = tell;
  }

  /** From now on this process answers questions that go to all. */
  answersFor(telemetry: Known): void {
    this.#telemetry = telemetry;
  }

  heard(message: FromPrimary): void {
    if (message.type === 'question') void this.#answer(message.id, message.question);
    else if (message.type === 'gathered') this.#asked.get(message.id)?.(message.gathered);
  }

  /** The metrics of all processes, as /metrics shows them. */
  async text(): Promise<string> {
    const { metrics } = await this.#ask({ kind: 'metrics' });
    if (metrics === undefined) throw new KeychainError('INTERNAL', 'the metrics have no sum');
    return metrics;
  }

  async spansOf(traceId: string): Promise<readonly Span[]> {
    return (await this.#ask({ kind: 'spans', traceId })).spans ?? [];
  }

  async noted(slowMs: number): Promise<readonly Span[]> {
    return (await this.#ask({ kind: 'noted', slowMs })).spans ?? [];
  }

  async setLogLevel(level: LogLevel): Promise<void> {
    await this.#ask({ kind: 'log-level', level });
  }

  #ask(question: Question): Promise<Gathered> {
    const id = this.#nextId;
    this.#nextId += 1;
    return new Promise((resolve, reject) => {
      const cancel = systemClock.after(gatheredMs, () => {
        this.#asked.delete(id);
        reject(new KeychainError('DEADLINE', 'the other workers do not answer'));
      });
      this.#asked.set(id, (gathered) => {
        cancel();
        this.#asked.delete(id);
        resolve(gathered);
      });
      this.#tell({ type: 'ask', id, question });
    });
  }

  async #answer(id: number, question: Question): Promise<void> {
    const answer = await this.#answerTo(question).catch((error: unknown): Answer => {
      this.#telemetry?.log.error({ question: question.kind }, String(error));
      return {};
    });
    this.#tell({ type: 'answer', id, answer });
  }

  async #answerTo(question: Question): Promise<Answer> {
    const known = this.#telemetry;
    if (known === undefined) return {};
    const { log, metrics, traces } = known;
    switch (question.kind) {
      case 'metrics':
        return { samples: await metrics.samples() };
      case 'spans':
        return { spans: traces.spansOf(question.traceId) };
      case 'noted':
        return { spans: traces.noted(question.slowMs) };
      case 'log-level':
        log.level = question.level;
        return {};
    }
  }
}
