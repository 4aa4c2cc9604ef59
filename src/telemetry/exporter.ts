import { type Clock, waitAtMost } from '../base/clock.js';
import type { Span } from './span.js';
import type { SpanExporter } from './traces.js';

/** Spans of a request that the collector has not taken. */
export interface Loss {
  readonly why: string;
  /** Absent: all of them. */
  readonly count?: number;
}

/** OpenTelemetry's SDK, once it runs. */
export interface Sdk {
  record(span: Span): void;
  /** Sends the waiting spans. */
  close(): Promise<void>;
}

/** Is called when a request with so many spans has ended, after its last retry. */
export type Sent = (count: number, loss: Loss | undefined) => void;

export interface ExporterOptions {
  readonly queueMax: number;
  readonly start: (sent: Sent) => Promise<Sdk>;
  readonly clock: Clock;
  /** Called when spans begin to be lost, and when spans go out again; not in between. */
  readonly losing: (isLosing: boolean, why: string) => void;
}

/** Milliseconds that the last spans may take when the process ends. */
const closeMs = 2_000;
/** After this many milliseconds without a loss the collector counts as healthy again. */
const calmMs = 5_000;

/**
 * Hands spans to the SDK, and counts what becomes of them: the SDK would drop them without a word. It is loaded only by `begin`, since
 * that takes a tenth of a second of CPU. Until then spans wait here, within the same limit.
 */
export class CollectorExporter implements SpanExporter {
  readonly #options: ExporterOptions;
  readonly #early: Span[] = [];
  #sdk: Sdk | undefined;
  #loading: Promise<void> | undefined;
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
    this.#loading ??= this.#options.start(this.#sent).then((sdk) => {
      this.#sdk = sdk;
      for (const span of this.#early.splice(0)) sdk.record(span);
    });
    return this.#loading;
  }

  record(span: Span): void {
    const { queueMax } = this.#options;
    if (this.#isClosed) return;
    if (this.#queued >= queueMax) {
      this.#lose(1, `${queueMax} spans wait for the collector`);
      return;
    }
    this.#queued += 1;
    if (this.#sdk === undefined) this.#early.push(span);
    else this.#sdk.record(span);
  }

  get meter() {
    const { queueMax: limit } = this.#options;
    return { exported: this.#exported, dropped: this.#dropped, queued: this.#queued, limit };
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    const closing = this.begin().then(() => this.#sdk?.close());
    // Spans that the collector doesn't take now are lost: the process ends.
    await waitAtMost(this.#options.clock, closeMs, Promise.allSettled([closing]));
  }

  readonly #sent: Sent = (count, loss) => {
    const lost = loss === undefined ? 0 : Math.min(loss.count ?? count, count);
    this.#queued -= count;
    this.#exported += count - lost;
    if (loss !== undefined) this.#lose(lost, loss.why);
    else if (this.#isLosing && this.#options.clock.monotonic() - this.#lostAt >= calmMs) {
      this.#isLosing = false;
      this.#options.losing(false, '');
    }
  };

  /** Reports the loss once; `#sent` reports when no span was lost for a while. */
  #lose(count: number, why: string): void {
    this.#dropped += count;
    this.#lostAt = this.#options.clock.monotonic();
    if (!this.#isLosing) this.#options.losing(true, why);
    this.#isLosing = true;
  }
}
