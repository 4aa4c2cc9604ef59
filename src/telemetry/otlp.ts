import type { ReadableSpan } from '@opentelemetry/sdk-trace';
import { type Attributes, type Instance, type Span, serviceNameOf } from './span.js';

/** The process that recorded a span, as an OpenTelemetry resource. */
export function resourceOf(own: Instance, version: string): Attributes {
  return {
    'service.name': serviceNameOf(own),
    'service.instance.id': own.instance,
    'service.version': version,
    'service.namespace': 'keychaindb',
  };
}

/** Loads the SDK. Returns a function that gives one of our spans the form of the SDK. @param version of this program */
async function spanConverter(
  version: string,
): Promise<(span: Span, own: Instance) => ReadableSpan> {
  const resources = await import('@opentelemetry/resources');
  const scope = { name: 'keychaindb', version };
  const known = new Map<string, ReadableSpan['resource']>();
  return (span, own) => {
    const name = `${own.service}/${own.instance}`;
    const resource = known.get(name) ?? resources.resourceFromAttributes(resourceOf(own, version));
    known.set(name, resource);
    return endedSpan(span, resource, scope);
  };
}

/** One ExportTraceServiceRequest in OTLP's JSON encoding, as a collector takes it at /v1/traces. */
export async function otlpJson(spans: readonly Span[], version: string): Promise<string> {
  const { JsonTraceSerializer } = await import('@opentelemetry/otlp-transformer');
  const convert = await spanConverter(version);
  const bytes = JsonTraceSerializer.serializeRequest(spans.map((span) => convert(span, span)));
  return `${new TextDecoder().decode(bytes)}\n`;
}

/** One of our spans in the form of the SDK. It is made when the span is over, without a tracer. */
export function endedSpan(
  span: Span,
  resource: ReadableSpan['resource'],
  scope: ReadableSpan['instrumentationScope'],
): ReadableSpan {
  // `parentSpanContext` is undefined at a root, as in the SDK's own spans.
  return new EndedSpan(span, resource, scope) as ReadableSpan;
}

class EndedSpan implements Omit<ReadableSpan, 'parentSpanContext'> {
  readonly resource: ReadableSpan['resource'];
  readonly instrumentationScope: ReadableSpan['instrumentationScope'];
  readonly ended = true;
  readonly events = nothing;
  readonly droppedAttributesCount = 0;
  readonly droppedEventsCount = 0;
  readonly droppedLinksCount = 0;
  readonly #span: Span;

  constructor(
    span: Span,
    resource: ReadableSpan['resource'],
    instrumentationScope: ReadableSpan['instrumentationScope'],
  ) {
    this.#span = span;
    this.resource = resource;
    this.instrumentationScope = instrumentationScope;
  }

  spanContext() {
    const { traceId, spanId } = this.#span;
    return { traceId, spanId, traceFlags: 1 };
  }

  get parentSpanContext() {
    const { traceId, parentId } = this.#span;
    return parentId === '' ? undefined : { traceId, spanId: parentId, traceFlags: 1 };
  }

  get name(): string {
    return this.#span.name;
  }

  /** OTLP counts from 1 (internal), the API from 0. */
  get kind(): number {
    return Math.max(0, this.#span.kind - 1);
  }

  get startTime(): [number, number] {
    return hrTime(this.#span.startUs);
  }

  get endTime(): [number, number] {
    return hrTime(this.#span.endUs);
  }

  get duration(): [number, number] {
    return hrTime(this.#span.endUs - this.#span.startUs);
  }

  get status() {
    return this.#span.error === '' ? unset : { code: 2, message: this.#span.error };
  }

  get attributes() {
    return this.#span.attributes ?? {};
  }

  get links() {
    return this.#span.links.map((link) => ({ context: { ...link, traceFlags: 1 } }));
  }
}

const nothing: ReadableSpan['events'] = [];
const unset = { code: 0 } as const;

/** Seconds and nanoseconds. */
function hrTime(micros: number): [number, number] {
  const seconds = Math.floor(micros / 1_000_000);
  return [seconds, Math.round((micros - seconds * 1_000_000) * 1_000)];
}
