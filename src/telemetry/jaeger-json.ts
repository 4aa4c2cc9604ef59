import { byStart, type Span, SpanKind, serviceNameOf } from './span.js';

/** A file that Jaeger's page takes under "JSON file" (its own format, not OTLP). */
export function jaegerJson(all: readonly Span[]): string {
  // Sorted by time, without duplicates: the file doesn't depend on the order in which processes answered.
  const spans = [...new Map(all.map((span) => [`${span.traceId}/${span.spanId}`, span])).values()];
  spans.sort(byStart);
  const ids = [...new Set(spans.map(({ traceId }) => traceId))];
  const data = ids.map((id) => traceOf(id, spans));
  return `${JSON.stringify({ data }, undefined, 2)}\n`;
}

function traceOf(traceID: string, all: readonly Span[]): object {
  const spans = all.filter(({ traceId }) => traceId === traceID);
  const ids = new Map<string, string>();
  const processes: Record<string, object> = {};
  const processOf = (span: Span): string => {
    const [service, instance] = [serviceNameOf(span), span.instance];
    const id = ids.get(`${service}/${instance}`) ?? `p${ids.size + 1}`;
    ids.set(`${service}/${instance}`, id);
    processes[id] = { serviceName: service, tags: [tag('service.instance.id', instance)] };
    return id;
  };
  return {
    traceID,
    spans: spans.map((span) => ({
      traceID,
      spanID: span.spanId,
      operationName: span.name,
      references: referencesOf(span),
      startTime: Math.round(span.startUs),
      duration: Math.max(0, Math.round(span.endUs - span.startUs)),
      tags: tagsOf(span),
      logs: [],
      processID: processOf(span),
      warnings: null,
    })),
    processes,
  };
}

function referencesOf({ traceId, parentId, links }: Span): readonly object[] {
  const parent = { refType: 'CHILD_OF', traceID: traceId, spanID: parentId };
  const linked = links.map((link) => ({
    refType: 'FOLLOWS_FROM',
    traceID: link.traceId,
    spanID: link.spanId,
  }));
  return parentId === '' ? linked : [parent, ...linked];
}

const kinds: ReadonlyMap<number, string> = new Map(
  Object.entries(SpanKind).map(([name, value]) => [value, name.toLowerCase()]),
);

function tagsOf({ kind, attributes, error }: Span): readonly object[] {
  const failed = [
    tag('error', true),
    tag('otel.status_code', 'ERROR'),
    tag('otel.status_description', error),
  ];
  return [
    ...(kind === SpanKind.UNSPECIFIED ? [] : [tag('span.kind', kinds.get(kind) ?? '')]),
    ...Object.entries(attributes ?? {}).map(([key, value]) => tag(key, value)),
    ...(error === '' ? [] : failed),
  ];
}

function tag(key: string, value: unknown): object {
  if (typeof value === 'boolean') return { key, type: 'bool', value };
  if (typeof value === 'object') return { key, type: 'string', value: JSON.stringify(value) };
  // JSON has no NaN and no infinity.
  if (!Number.isFinite(value)) return { key, type: 'string', value: String(value) };
  return { key, type: Number.isSafeInteger(value) ? 'int64' : 'float64', value };
}
