import type { Cancel, Clock } from '../base/clock.js';
import type { WatchResponse } from '../gen/keychaindb/v1/kv.js';
import type { ChannelHandler } from '../rpc/streams/channel.js';
import { parentIdOf, traceIdOf } from '../rpc/streams/trace-context.js';
import { SpanKind, spanOf } from '../telemetry/span.js';
import { spanIdOf } from '../telemetry/span-ids.js';
import type { ProxyTelemetry } from './tracing.js';

export type WatchTelemetry = Pick<ProxyTelemetry, 'own' | 'sink' | 'micros'>;

/** A recorded write that goes to the watches of this proxy. */
interface Passing {
  readonly trace: Uint8Array;
  readonly revision: number;
  readonly from: number;
  through: number;
  events: number;
}

/** Milliseconds in which a node sends all messages about one write, usually: they share a span. */
const gatherMs = 20;

/** The spans of recorded writes on their way through this proxy to the watches. */
export class WatchTraces {
  readonly #telemetry: WatchTelemetry;
  readonly #clock: Clock;
  #passing = new Map<string, Passing>();
  #cancel: Cancel | undefined;

  constructor(telemetry: WatchTelemetry, clock: Clock) {
    this.#telemetry = telemetry;
    this.#clock = clock;
  }

  /** Passes a message on to the handler. */
  pass(response: WatchResponse, handler: ChannelHandler<WatchResponse>): void {
    const { ids, changes } = response;
    if (changes.every(({ trace }) => trace === undefined)) {
      handler.message(response);
      return;
    }
    const from = this.#clock.monotonic();
    handler.message(response);
    const through = this.#clock.monotonic();
    for (const { trace, revision } of changes) {
      if (trace === undefined) continue;
      const name = parentIdOf(trace);
      const passing = this.#passing.get(name) ?? { trace, revision, from, through, events: 0 };
      passing.through = through;
      passing.events += ids.length;
      this.#passing.set(name, passing);
    }
    this.#cancel ??= this.#clock.after(gatherMs, () => this.#record());
  }

  close(): void {
    this.#cancel?.();
    this.#record();
  }

  #record(): void {
    this.#cancel = undefined;
    const { own, sink, micros } = this.#telemetry;
    const all = this.#passing;
    this.#passing = new Map();
    for (const [parentId, { trace, revision, from, through, events }] of all) {
      const traceId = traceIdOf(trace);
      sink.record(
        spanOf(own, {
          traceId,
          spanId: spanIdOf(traceId, parentId, own.instance, 'watch'),
          parentId,
          name: 'keychaindb.v1.KV/Watch',
          kind: SpanKind.CONSUMER,
          startUs: micros(from),
          endUs: micros(through),
          attributes: { 'keychaindb.revision': revision, 'keychaindb.events': events },
        }),
      );
    }
  }
}
