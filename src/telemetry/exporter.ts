import { type Cancel, type Clock, waitAtMost } from '../base/clock.js';
import type { CollectorSettings } from './otel-settings.js';
import type { Span } from './span.js';
import { SpanBatch } from './span-batch.js';
import type { SpanExporter } from './traces.js';

/** Spans of a request that the collector has not taken. */
export interface Loss {
  readonly why: string;
  /** Absent: all of them. */
  readonly count?: number;
}

/** The way to a collector. */
export interface Transport {
  /** Resolves after the last retry. It never rejects. */
  send(spans: Uint8Array): Promise<Loss | undefined>;
  close(): Promise<void>;
}

export interface ExporterOptions
  extends Pick<CollectorSettings, 'delayMs' | 'batchMax' | 'queueMax'> {
  readonly connect: () => Promise<Transport>;
  readonly clock: Clock;
  /** Called when spans begin to be lost, and when spans go out again; not in between. */
  readonly losing: (isLosing: boolean, why: string) => void;
}

/** A batch goes out at this size. Collectors refuse more than 4 MiB over gRPC. */
const batchBytes = 1 << 20;
/** Milliseconds that the last spans may take when the process ends. */
const closeMs = 2_000;
/** After this many milliseconds without a loss the collector counts as healthy again. */
const calmMs = 5_000;

/**
 * Exports spans to the collector, in batches, one request at a time. OpenTelemetry's libraries are loaded only by `begin`, since
 * loading takes a tenth of a second of CPU. Until then spans wait, within the same limit.
 */
export class CollectorExporter implements SpanExporter {
  readonly #options: ExporterOptions;
  readonly #open = new SpanBatch();
  readonly #waiting: { readonly count: number; readonly spans: Uint8Array }[] = [];
  #transport: Transport | undefined;
  #loading: Promise<void> | undefined;
  #sending: Promise<void> | undefined;
  #cancelDelay: Cancel | undefined;
  #isClosed = false;
  #queued = 0;
  #exported = 0;
  #dropped = 0;
  #isLosing = false;
  #lostAt = 0;

  constructor(options: ExporterOptions) {
    this.#options = options;
  }

  begin(): Promise<void> {
    this.#loading ??= this.#options.connect().then((transport) => {
      this.#transport = transport;
      this.#flush();
    });
    return this.#loading;
  }

  record(span: Span): void {
    const { queueMax, batchMax, delayMs, clock } = this.#options;
    if (this.#isClosed) return;
    if (this.#queued >= queueMax) {
      this.#lose(1, `${queueMax} spans wait for the collector`);
      return;
    }
    this.#queued += 1;
    this.#open.add(span);
    if (this.#open.count >= batchMax || this.#open.byteLength >= batchBytes) this.#flush();
    else this.#cancelDelay ??= clock.after(delayMs, () => this.#flush());
  }

  get meter() {
    const { queueMax: limit } = this.#options;
    return { exported: this.#exported, dropped: this.#dropped, queued: this.#queued, limit };
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#flush();
    const sendAll = async (): Promise<void> => {
      await this.begin();
      await this.#sending;
      await this.#transport?.close();
    };
    // Spans that the collector doesn't take now are lost: the process ends.
    await waitAtMost(this.#options.clock, closeMs, Promise.allSettled([sendAll()]));
  }

  #flush(): void {
    this.#cancelDelay?.();
    this.#cancelDelay = undefined;
    const { count } = this.#open;
    if (count > 0) this.#waiting.push({ count, spans: this.#open.take() });
    if (this.#transport !== undefined && this.#waiting.length > 0)
      this.#sending ??= this.#send(this.#transport);
  }

  async #send(transport: Transport): Promise<void> {
    for (let next = this.#waiting.shift(); next !== undefined; next = this.#waiting.shift()) {
      const loss = await transport.send(next.spans);
      const lost = loss === undefined ? 0 : Math.min(loss.count ?? next.count, next.count);
      this.#queued -= next.count;
      this.#exported += next.count - lost;
      if (loss === undefined) this.#sent();
      else this.#lose(lost, loss.why);
    }
    this.#sending = undefined;
  }

  #sent(): void {
    if (!this.#isLosing || this.#options.clock.monotonic() - this.#lostAt < calmMs) return;
    this.#isLosing = false;
    this.#options.losing(false, '');
  }

  /** Reports the loss once; `#sent` reports when no span was lost for a while. */
  #lose(count: number, why: string): void {
    this.#dropped += count;
    this.#lostAt = this.#options.clock.monotonic();
    if (!this.#isLosing) this.#options.losing(true, why);
    this.#isLosing = true;
  }
}
