import { type Span, SpanKind, type SpanLink } from '../gen/keychaindb/v1/telemetry.js';

export { type Span, SpanKind, type SpanLink } from '../gen/keychaindb/v1/telemetry.js';

/** Takes finished spans. Called on the data path: it must be quick and never throws. */
export interface SpanSink {
  record(span: Span): void;
}

/** Identifies a process: `service.name` and `service.instance.id`. */
export interface Instance {
  readonly service: string;
  readonly instance: string;
  /** The id of the server that the process belongs to. */
  readonly server?: string | undefined;
}

/** Jaeger labels and colours spans by `service.name`, so each server is a service. */
export function serviceNameOf({ service, server }: Instance): string {
  if (server === undefined) return service;
  return server.startsWith('keychaindb') ? server : `keychaindb-${server}`;
}

export type Attributes = Readonly<Record<string, string | number | boolean>>;

/** The fields of a span. By default it is an internal root span without attributes, links or error. */
export type SpanFacts = Pick<Span, 'traceId' | 'spanId' | 'name' | 'startUs' | 'endUs'> &
  Partial<Pick<Span, 'parentId' | 'kind' | 'links' | 'error'> & { attributes: Attributes }>;

/** Makes a span. It never ends before it began, even if clocks disagree. */
export function spanOf({ service, instance }: Instance, facts: SpanFacts): Span {
  return {
    traceId: facts.traceId,
    spanId: facts.spanId,
    parentId: facts.parentId ?? '',
    name: facts.name,
    kind: facts.kind ?? SpanKind.INTERNAL,
    service,
    instance,
    startUs: facts.startUs,
    endUs: Math.max(facts.startUs, facts.endUs),
    attributes: facts.attributes ?? noAttributes,
    links: facts.links ?? noLinks,
    error: facts.error ?? '',
  };
}

/** Orders spans by their start, whichever process has answered first. */
export function byStart(a: Span, b: Span): number {
  return a.startUs - b.startUs || compare(a.name, b.name) || compare(a.spanId, b.spanId);
}

function compare(a: string, b: string): number {
  return a < b ? -1 : a > b ? 1 : 0;
}

const noAttributes: Attributes = {};
const noLinks: readonly SpanLink[] = [];

/**
 * The name under which a span shows a revision. Only the write that made it uses the first name, so that a search finds one trace.
 * Reads, and writes that changed no key, have only seen it.
 */
export function revisionAttribute(isMade: boolean): string {
  return isMade ? 'keychaindb.revision' : 'keychaindb.seen_revision';
}

/** The attributes that show a node's place in the chain, the same for every span. */
export function placeAttributes(place: {
  readonly epoch: number;
  readonly position: number;
  readonly role: string;
}): Attributes {
  return {
    'keychaindb.epoch': place.epoch,
    'keychaindb.position': place.position,
    'keychaindb.role': place.role,
  };
}
