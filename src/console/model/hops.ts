/* The way of one write, from the spans that the processes remember (docs/monitoring.md). */

/** A span, as GET /v1/traces/{id} shows it. */
export interface TraceSpan {
  readonly traceId: string;
  readonly spanId: string;
  readonly parentId: string;
  readonly name: string;
  readonly instance: string;
  /** Microseconds since 1970. */
  readonly startUs: number;
  readonly endUs: number;
  readonly attributes: Readonly<Record<string, unknown>> | undefined;
  readonly error: string;
}

/** Microseconds since the first span of the write. */
export interface Extent {
  readonly from: number;
  readonly to: number;
}

/** The part of one process, in the order of the chain: the proxy first, the tail last. */
export interface Hop {
  readonly instance: string;
  /** proxy, head, middle, tail or only. */
  readonly role: string;
  readonly whole: Extent;
  /** The block is written and synced. */
  readonly syncs: Extent | undefined;
  /** Told the predecessor that the write is committed. */
  readonly acknowledges: Extent | undefined;
}

export interface Way {
  readonly traceId: string;
  readonly revision: string;
  /** Microseconds since 1970. */
  readonly startUs: number;
  readonly lengthUs: number;
  readonly hops: readonly Hop[];
  readonly error: string;
  /** The hops lead from the head to the tail without a gap. */
  readonly isWhole: boolean;
}

const nodeSpans = new Set(['chain.write', 'chain.apply']);

/** Undefined: the spans are none of a write, or no node has told of it yet. */
export function wayOf(spans: readonly TraceSpan[]): Way | undefined {
  const request = spans.find(({ name }) => name.startsWith('keychaindb.v1.KV/'));
  const nodes = spans
    .filter(({ name }) => nodeSpans.has(name))
    .sort((a, b) => positionOf(a) - positionOf(b));
  const first = request ?? nodes[0];
  if (first === undefined) return undefined;
  const startUs = Math.min(first.startUs, ...nodes.map((span) => span.startUs));
  const within = (span: TraceSpan): Extent => ({
    from: span.startUs - startUs,
    to: span.endUs - startUs,
  });
  const partOf = (node: TraceSpan, name: string): Extent | undefined => {
    const part = spans.find((span) => span.name === name && span.parentId === node.spanId);
    return part && within(part);
  };
  const hops = nodes.map((node) => ({
    instance: node.instance,
    role: String(node.attributes?.['keychaindb.role'] ?? ''),
    whole: within(node),
    syncs: partOf(node, 'rocksdb.write'),
    acknowledges: partOf(node, 'chain.ack'),
  }));
  const none = { syncs: undefined, acknowledges: undefined };
  const atProxy = request && { instance: request.instance, role: 'proxy', whole: within(request) };
  const revision = [...nodes, ...(request ? [request] : [])]
    .map(({ attributes }) => Number(attributes?.['keychaindb.revision'] ?? 0))
    .find((number) => number > 0);
  return {
    traceId: first.traceId,
    revision: revision === undefined ? '' : String(revision),
    startUs,
    lengthUs: Math.max(...[first, ...nodes].map((span) => span.endUs - startUs)),
    hops: [...(atProxy ? [{ ...atProxy, ...none }] : []), ...hops],
    error: request?.error ?? '',
    isWhole: isWhole(nodes),
  };
}

/** @param nodes in the order of their positions */
function isWhole(nodes: readonly TraceSpan[]): boolean {
  const roles = nodes.map(({ attributes }) => attributes?.['keychaindb.role']);
  const [head, tail] = [nodes[roles.indexOf('head')], nodes[roles.indexOf('tail')]];
  if (head === undefined || tail === undefined) return roles.includes('only');
  return (
    roles.filter((role) => role === 'middle').length >= positionOf(tail) - positionOf(head) - 1
  );
}

function positionOf({ attributes }: TraceSpan): number {
  return Number(attributes?.['keychaindb.position'] ?? 0);
}

/** `412 µs`, `1.35 ms`, `2.04 s`. */
export function timeText(micros: number): string {
  if (micros < 999.5) return `${Math.round(micros)} µs`;
  if (micros < 999_950) return `${(micros / 1_000).toFixed(2)} ms`;
  return `${(micros / 1_000_000).toFixed(2)} s`;
}
