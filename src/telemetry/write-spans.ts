import { toHex } from '../base/bytes.js';
import type { Named } from '../data/named.js';
import { type LogRecord, writesOf } from '../data/records.js';
import { ChainRecord, type Envelope, type HopRecord } from '../gen/keychaindb/v1/log.js';
import { isSampled, parentIdOf, traceIdOf } from '../wire/trace-context.js';
import {
  type Attributes,
  type Instance,
  placeAttributes,
  type Span,
  type SpanFacts,
  SpanKind,
  type SpanLink,
  spanOf,
} from './span.js';
import { spanIdOf, traceIdNamed, writeTraceId } from './span-ids.js';

/*
 * Makes the spans of a write at one node from the write's envelope and the hop record of its block; nothing else is stored.
 * Names and attributes: docs/monitoring.md.
 */

export interface WriteSpanOptions {
  readonly chainId: number;
  readonly clusterId: Uint8Array;
  /** Show the key, and this many bytes of the value; 0: neither. */
  readonly contentBytes: number;
}

/** Links that one span may carry: the limit that collectors assume. */
export const linksMax = 128;

export function nodeInstance(node: string): Instance {
  return { service: 'keychaindb-node', instance: node };
}

/** The trace of an entry: the caller's, or one computed from the entry's place in the log. */
export function traceOfEntry(entry: Envelope, options: WriteSpanOptions): string {
  const traceId = traceIdOf(entry.trace);
  if (traceId !== '') return traceId;
  const { generation, index } = entry;
  return writeTraceId(options.clusterId, { chainId: options.chainId, id: { generation, index } });
}

/** The spans of one write at one node: one for its whole stay there, with one child for each part. */
export function writeSpans(
  hop: HopRecord,
  entry: Envelope,
  options: WriteSpanOptions,
): readonly Span[] {
  const traceId = traceOfEntry(entry, options);
  const id = (node: string, part: string): string =>
    spanIdOf(traceId, entry.generation, entry.index, node, part);
  const own = nodeInstance(hop.node);
  const isSpare = hop.role === 'replica';
  const isHead = hop.predecessor === '' && !isSpare;
  const whole = id(hop.node, 'hop');
  const arrived = (isHead ? hop.arrivals[entry.index - hop.first] : 0) || hop.arrived;
  return [
    spanOf(own, {
      traceId,
      spanId: whole,
      // No write waits for a spare, so its source has no span for the forwarding.
      parentId: isHead ? parentIdOf(entry.trace) : id(hop.predecessor, isSpare ? 'hop' : 'forward'),
      name: isHead ? 'chain.write' : isSpare ? 'chain.replicate' : 'chain.apply',
      kind: isHead ? SpanKind.SERVER : SpanKind.CONSUMER,
      startUs: arrived,
      endUs: hop.acknowledged || hop.committed || hop.acked || hop.synced || hop.appended,
      attributes: isHead ? headAttributes(hop, entry, options) : hopAttributes(hop, entry, options),
      error: commitError(hop),
    }),
    ...partsOf(hop, arrived).map(
      ({ idPart, kind = SpanKind.INTERNAL, attributes = none, ...part }) =>
        spanOf(own, {
          ...part,
          traceId,
          spanId: id(hop.node, idPart),
          parentId: whole,
          kind,
          attributes,
        }),
    ),
  ];
}

/** Names the span of a node that tells its watches of a write. */
export function watchSpanId({ trace, generation, index }: Envelope, node: string): string {
  return spanIdOf(traceIdOf(trace), generation, index, node, 'watch');
}

/**
 * From the commit of a write at a node until the node has told its watches.
 * @param events each change counts once for each watch
 */
export function watchSpan(
  entry: Envelope,
  node: string,
  events: number,
  { startUs, endUs }: Pick<SpanFacts, 'startUs' | 'endUs'>,
): Span {
  const { trace, generation, index, revision = index } = entry;
  const traceId = traceIdOf(trace);
  return spanOf(nodeInstance(node), {
    traceId,
    spanId: watchSpanId(entry, node),
    parentId: spanIdOf(traceId, generation, index, node, 'hop'),
    name: 'chain.watch',
    kind: SpanKind.PRODUCER,
    startUs,
    endUs,
    attributes: { 'keychaindb.revision': revision, 'keychaindb.events': events },
  });
}

function commitError({ cut, committed }: HopRecord): string {
  if (cut) return 'cut from the log: it was never committed here';
  return committed === 0 ? 'not committed here' : '';
}

/** One part of a write's stay at a node. */
interface HopPart
  extends Pick<SpanFacts, 'name' | 'startUs' | 'endUs' | 'error'>,
    Partial<Pick<SpanFacts, 'kind' | 'attributes'>> {
  /** The span's id is computed from this word. */
  readonly idPart: string;
}

/** The parts that the block has reached. */
function partsOf(hop: HopRecord, arrived: number): readonly HopPart[] {
  const { role, appended, writing, synced, forwarded, acked, committed, acknowledged } = hop;
  const parts: HopPart[] = [
    { idPart: 'inbox', name: 'chain.inbox', startUs: arrived, endUs: appended },
  ];
  if (synced > 0) {
    parts.push({
      idPart: 'sync',
      name: 'rocksdb.write',
      startUs: writing,
      endUs: synced,
      attributes: { 'db.system.name': 'rocksdb' },
    });
  }
  if (forwarded > 0) {
    parts.push({
      idPart: 'forward',
      name: 'chain.forward',
      kind: SpanKind.PRODUCER,
      startUs: forwarded,
      endUs: acked || committed || forwarded,
      error: acked === 0 && committed === 0 ? 'the successor has not acknowledged it' : '',
    });
  }
  if (committed > 0 && (role === 'tail' || role === 'only')) {
    parts.push({
      idPart: 'commit',
      name: 'chain.commit',
      startUs: Math.max(synced, role === 'tail' ? acked : 0),
      endUs: committed,
    });
  }
  if (acknowledged > 0) {
    parts.push({
      idPart: 'ack',
      name: 'chain.ack',
      kind: SpanKind.PRODUCER,
      startUs: committed,
      endUs: acknowledged,
    });
  }
  return parts;
}

/** The group commit: a trace of its own, linked to the writes that it carried. */
export function groupSpan(hop: HopRecord, links: readonly SpanLink[]): Span {
  return spanOf(nodeInstance(hop.node), {
    traceId: groupTraceId(hop),
    spanId: groupSpanId(hop),
    parentId: '',
    name: 'chain.group_commit',
    kind: SpanKind.INTERNAL,
    startUs: hop.writing || hop.appended,
    endUs: hop.synced || hop.appended,
    attributes: {
      ...placeAttributes(hop),
      'keychaindb.index.first': hop.first,
      'keychaindb.index.last': hop.end?.index ?? 0,
      'keychaindb.batch.size': sizeOf(hop),
    },
    links: links.slice(0, linksMax),
  });
}

/** The span of a write's sync at a node, to which the group commit links. */
export function syncLink(hop: HopRecord, entry: Envelope, options: WriteSpanOptions): SpanLink {
  const traceId = traceOfEntry(entry, options);
  return { traceId, spanId: spanIdOf(traceId, entry.generation, entry.index, hop.node, 'sync') };
}

/** The spans of a block: of each entry that is to be recorded, and of the group commit. */
export function blockSpans(
  hop: HopRecord,
  entries: readonly Envelope[],
  options: WriteSpanOptions,
): readonly Span[] {
  const sampled = entries.filter((entry) => isSampled(entry.trace));
  const links = sampled.slice(0, linksMax).map((entry) => syncLink(hop, entry, options));
  return [
    ...sampled.flatMap((entry) => writeSpans(hop, entry, options)),
    ...(links.length > 0 && hop.synced > 0 ? [groupSpan(hop, links)] : []),
  ];
}

const none: Attributes = {};

function groupTraceId(hop: HopRecord): string {
  return traceIdNamed(
    'group',
    hop.node,
    hop.end?.generation ?? 0,
    hop.end?.index ?? 0,
    hop.appended,
  );
}

function groupSpanId(hop: HopRecord): string {
  return spanIdOf(groupTraceId(hop), 'group');
}

function sizeOf(hop: HopRecord): number {
  return (hop.end?.index ?? hop.first) - hop.first + 1;
}

function hopAttributes(hop: HopRecord, entry: Envelope, options: WriteSpanOptions): Attributes {
  return {
    'keychaindb.chain.id': options.chainId,
    'keychaindb.index': entry.index,
    'keychaindb.revision': entry.revision ?? entry.index,
    ...placeAttributes(hop),
    'keychaindb.batch.size': sizeOf(hop),
  };
}

/** Attributes that are the same at every node are set only at the head. */
function headAttributes(hop: HopRecord, entry: Envelope, options: WriteSpanOptions): Attributes {
  const { record } = ChainRecord.decode(entry.payload);
  const { request } = entry;
  return {
    ...hopAttributes(hop, entry, options),
    'db.system.name': 'keychaindb',
    'db.operation.name': record?.$case ?? '',
    'keychaindb.generation': entry.generation,
    ...(request === undefined
      ? none
      : { 'keychaindb.request.id': `${toHex(request.clientId)}:${request.seq}` }),
    ...(options.contentBytes > 0 ? contentOf(record, options.contentBytes) : none),
  };
}

/** Keys and values, if the operator has switched them on. */
function contentOf(record: LogRecord | undefined, bytes: number): Attributes {
  const writes = record === undefined ? [] : writesOf(record);
  if (writes.length === 0) return none;
  const values = writes.flatMap(({ value }) => (value === undefined ? [] : textOf(value, bytes)));
  return {
    'keychaindb.key': keysText(writes, bytes),
    ...(values.length === 0 ? none : { 'keychaindb.value': values.join(', ') }),
  };
}

/** @param bytes the most that are shown of a key */
export function keysText(keys: readonly Named[], bytes: number): string {
  return keys.map(({ key }) => textOf(key, bytes)).join(', ');
}

/** The text if the bytes are UTF-8, else hexadecimal after 0x; `…` marks a cut. */
export function textOf(bytes: Uint8Array, most: number): string {
  const part = bytes.subarray(0, most);
  const more = bytes.byteLength > most ? '…' : '';
  try {
    // Decoded as a stream, so that a character split by the cut is left out.
    return new TextDecoder('utf-8', { fatal: true }).decode(part, { stream: more !== '' }) + more;
  } catch {
    return `0x${toHex(part)}${more}`;
  }
}
