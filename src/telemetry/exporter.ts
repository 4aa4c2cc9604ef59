import type { tracing } from '@opentelemetry/sdk-node';
import { type Clock, waitAtMost } from '../base/clock.js';
import { bypassHttpProxy } from '../base/http-proxy.js';
import { spanConverter } from './otlp.js';
import type { Instance, Span, SpanSink } from './span.js';
import type { SpanExporter } from './traces.js';

export interface ExporterOptions {
  /** Address of the collector: http://host:4318 over HTTP, http://host:4317 over gRPC. */
  readonly url: string;
  readonly protocol: 'http' | 'grpc';
  readonly own: Instance;
  readonly version: string;
  readonly clock: Clock;
  /** Called when spans begin to be lost, and when spans go out again; not in between. */
  readonly losing: (isLosing: boolean, why: string) => void;
}

/** Spans that may wait for the collector, including those under way; further ones are dropped and counted. */
const exportQueueMax = 16_384;
/** Spans in one request, and milliseconds until a smaller request goes out. Each request costs much more than a span. */
const batchMax = 512;
const delayMs = 1_000;
/** Milliseconds that the collector may take for one request. */
const requestMs = 5_000;
/** Milliseconds that the last spans may take when the process ends. */
const closeMs = 2_000;
/** After this many milliseconds without a loss the collector counts as healthy again. */
const calmMs = 5_000;

/** The part of the SDK that is loaded only if spans are exported. */
interface Sdk extends SpanSink {
  shutdown(): Promise<void>;
}

/**
 * Exports spans to the collector. OpenTelemetry's SDK is loaded only by `begin`, since loading takes a tenth of a second of
 * CPU. Until then spans wait, within the same limit.
 */
export class CollectorExporter implements SpanExporter {
  readonly #options: ExporterOptions;
  /** Spans that wait until the SDK is loaded. */
  readonly #waiting: Span[] = [];
  #sdk: Sdk | undefined;
  #loading: Promise<void> | undefined;
  #taken = 0;
  #exported = 0;
  #failed = 0;
  #refused = 0;
  #isLosing = false;
  #lostAt = 0;

  constructor(options: ExporterOptions) {
    this.#options = options;
  }

  begin(): Promise<void> {
    this.#loading ??= loadSdk(this.#options, (count, failure) => this.#sent(count, failure)).then(
      (sdk) => {
        this.#sdk = sdk;
        for (const span of this.#waiting.splice(0)) sdk.record(span);
      },
    );
    return this.#loading;
  }

  record(span: Span): void {
    if (this.#queued >= exportQueueMax) {
      this.#refused += 1;
      this.#lose(`${exportQueueMax} spans wait for the collector`);
      return;
    }
    this.#taken += 1;
    if (this.#sdk === undefined) this.#waiting.push(span);
    else this.#sdk.record(span);
  }

  get meter() {
    const dropped = this.#failed + this.#refused;
    return { exported: this.#exported, dropped, queued: this.#queued, limit: exportQueueMax };
  }

  async close(): Promise<void> {
    await this.begin();
    // Spans that the collector doesn't take now are lost: the process ends.
    await waitAtMost(this.#options.clock, closeMs, Promise.allSettled([this.#sdk?.shutdown()]));
  }

  get #queued(): number {
    return this.#taken - this.#exported - this.#failed;
  }

  #sent(count: number, failure: string | undefined): void {
    if (failure === undefined) {
      this.#exported += count;
      const isCalm = this.#options.clock.monotonic() - this.#lostAt >= calmMs;
      if (this.#isLosing && isCalm) {
        this.#isLosing = false;
        this.#options.losing(false, '');
      }
    } else {
      this.#failed += count;
      this.#lose(failure);
    }
  }

  /** Reports the loss once; `#sent` reports when no span was lost for a while. */
  #lose(why: string): void {
    this.#lostAt = this.#options.clock.monotonic();
    if (!this.#isLosing) this.#options.losing(true, why);
    this.#isLosing = true;
  }
}

/** @param sent called after each request with the number of its spans, and the reason if they are lost */
async function loadSdk(
  options: ExporterOptions,
  sent: (count: number, failure: string | undefined) => void,
): Promise<Sdk> {
  const { tracing } = await import('@opentelemetry/sdk-node');
  const convert = await spanConverter(options.version);
  const inner = await innerExporter(options);
  const counting: tracing.SpanExporter = {
    export: (spans, done) =>
      inner.export(spans, (result) => {
        const failure = result.error?.message ?? 'the collector refused';
        sent(spans.length, result.code === 0 ? undefined : failure);
        done(result);
      }),
    shutdown: () => inner.shutdown(),
  };
  const processor = new tracing.BatchSpanProcessor(counting, {
    // The SDK's own limit is never reached: this exporter counts the lost spans itself.
    maxQueueSize: 2 * exportQueueMax,
    maxExportBatchSize: batchMax,
    scheduledDelayMillis: delayMs,
    exportTimeoutMillis: 2 * requestMs,
  });
  return {
    record: (span) => processor.onEnd(convert(span, options.own)),
    shutdown: () => processor.shutdown(),
  };
}

async function innerExporter(options: ExporterOptions): Promise<tracing.SpanExporter> {
  const { url, protocol } = options;
  if (protocol === 'grpc') {
    const { OTLPTraceExporter } = await import('@opentelemetry/exporter-trace-otlp-grpc');
    bypassHttpProxy(url);
    return new OTLPTraceExporter({ url, timeoutMillis: requestMs });
  }
  const { OTLPTraceExporter } = await import('@opentelemetry/exporter-trace-otlp-proto');
  const path = new URL(url).pathname;
  const traces = path === '/' ? new URL('/v1/traces', url).href : url;
  return new OTLPTraceExporter({ url: traces, timeoutMillis: requestMs });
}
