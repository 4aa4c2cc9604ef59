import { contextOf } from '../../../src/rpc/streams/trace-context.js';
import type { Span, SpanSink } from '../../../src/telemetry/span.js';
import { traceIdNamed } from '../../../src/telemetry/span-ids.js';
import { CheckFailure } from '../base/check.js';
import type { Coverage } from './coverage.js';

/**
 * Checks the spans of sampled writes under every fault: each span by itself must make sense. Only some runs are traced:
 * hop records are stored too, and are one more thing that a disk may lose.
 */
export class Spans implements SpanSink {
  /** The first span that made no sense. */
  failure: CheckFailure | undefined;
  readonly isOn: boolean;
  readonly #coverage: Coverage;
  #made = 0;

  constructor(isOn: boolean, coverage: Coverage) {
    this.isOn = isOn;
    this.#coverage = coverage;
  }

  /** The context of a client's next operation. */
  context(): Uint8Array {
    if (!this.isOn) return new Uint8Array(0);
    this.#made += 1;
    return contextOf(traceIdNamed('sim', this.#made), '', true);
  }

  record(span: Span): void {
    const { name, startUs, endUs, traceId, spanId, parentId, attributes } = span;
    const isHop = name === 'chain.write' || name === 'chain.apply';
    const isRight =
      /^[0-9a-f]{32}$/.test(traceId) &&
      /^[0-9a-f]{16}$/.test(spanId) &&
      spanId !== parentId &&
      startUs >= 1e15 &&
      endUs >= startUs &&
      (!['chain.apply', 'chain.replicate'].includes(name) || parentId !== '') &&
      (!isHop || Number(attributes?.['keychaindb.position']) >= 1);
    if (!isRight) {
      this.failure ??= new CheckFailure('spans', `a span makes no sense: ${JSON.stringify(span)}`);
    }
    if (isHop) this.#coverage.count('traced write');
  }
}
