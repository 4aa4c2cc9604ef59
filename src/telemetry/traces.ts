import type { Instance, Span, SpanSink } from './span.js';

/** Spans that a process remembers for `keychaindb trace`. */
const rememberedSpansMax = 8_192;

/** Sends finished spans out of the process. */
export interface SpanExporter extends SpanSink {
  readonly meter: ExportMeter;
  /** Sends the waiting spans; gives up after a while. */
  close(): Promise<void>;
}

interface ExportMeter {
  readonly exported: number;
  /** Lost: the queue was full, or the collector refused or didn't answer. */
  readonly dropped: number;
  /** Waiting spans, including those under way. */
  readonly queued: number;
  readonly limit: number;
}

const nothing: ExportMeter = { exported: 0, dropped: 0, queued: 0, limit: 0 };

/** The spans of one process: remembers the newest, and exports all if there is an exporter. */
export class Traces implements SpanSink {
  readonly own: Instance;
  recorded = 0;
  readonly #exporter: SpanExporter | undefined;
  readonly #remembered: Span[] = [];
  #next = 0;

  constructor(own: Instance, exporter?: SpanExporter) {
    this.own = own;
    this.#exporter = exporter;
  }

  record(span: Span): void {
    this.recorded += 1;
    this.#remembered[this.#next] = span;
    this.#next = (this.#next + 1) % rememberedSpansMax;
    this.#exporter?.record(span);
  }

  /** The remembered spans of a trace, in the order in which they were recorded. */
  spansOf(traceId: string): readonly Span[] {
    const inOrder = [
      ...this.#remembered.slice(this.#next),
      ...this.#remembered.slice(0, this.#next),
    ];
    return inOrder.filter((span) => span.traceId === traceId);
  }

  /** The newest remembered requests that failed, or took at least this long. */
  noted(slowMs: number): readonly Span[] {
    return notedAmong(this.#remembered, slowMs);
  }

  get exports(): ExportMeter {
    return this.#exporter?.meter ?? nothing;
  }

  async close(): Promise<void> {
    await this.#exporter?.close();
  }
}

/** Requests in one list. */
const notedMax = 100;

/** The requests of clients among some spans that failed, or took at least `slowMs`: newest first. */
export function notedAmong(spans: readonly Span[], slowMs: number): readonly Span[] {
  return spans
    .filter(({ name }) => name.startsWith('keychaindb.v1.KV/') && !name.endsWith('/Watch'))
    .filter(({ error, startUs, endUs }) => error !== '' || endUs - startUs >= slowMs * 1_000)
    .sort((a, b) => b.startUs - a.startUs)
    .slice(0, notedMax);
}
