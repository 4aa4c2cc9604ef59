import { noBytes, toMapKey } from '../../base/bytes.js';
import type { Cancel, Clock } from '../../base/clock.js';
import { reasonStatus } from '../../base/errors.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import type { OperationResult } from '../../gen/keychaindb/v1/kv.js';
import type { EntryId, Envelope, HopRecord, RequestId } from '../../gen/keychaindb/v1/log.js';
import type { EventLog, LogBlock } from '../../log/event-log.js';
import type { Store } from '../../log/open-log.js';
import { revisionIn } from '../../model/operations/lookup.js';
import { isHead, type Name, processIn, roleOf, sameName, servingOf } from '../../model/view.js';
import { contextOf, isSampled, parentIdOf, traceIdOf } from '../../rpc/streams/trace-context.js';
import { isWithinRatio } from '../../telemetry/sampler.js';
import {
  placeAttributes,
  revisionAttribute,
  type Span,
  type SpanFacts,
  SpanKind,
  type SpanSink,
  spanOf,
} from '../../telemetry/span.js';
import { spanIdOf, writeNamed } from '../../telemetry/span-ids.js';
import { changeSpanOf } from '../../telemetry/view-spans.js';
import {
  blockSpans,
  nodeInstance,
  partId,
  traceOfEntry,
  type WriteSpanOptions,
  writeSpans,
} from '../../telemetry/write-spans.js';
import { indexOf, revisionOf } from '../ledger/fold.js';
import type { ChainEvent } from '../protocol/events.js';
import type { NodeState } from '../protocol/state.js';
import { followsIn, predecessorOf } from '../protocol/views.js';
import type { Pending } from '../requests/pending.js';
import { entryOfRevision } from '../store/entry-of-revision.js';
import { HopStore } from './hop-store.js';
import type { Hops, Place } from './hops.js';
import type { NodeMeter } from './meter.js';

/** The receivers of a node's measurements; only the meter is set if nothing is recorded. */
export interface NodeTelemetry {
  readonly meter: NodeMeter;
  readonly sink?: SpanSink;
  /** The part of the head's own entries that is recorded, such as the expiry of a lease. */
  readonly ratio?: number;
  /** Milliseconds since 1970 at which the monotonic clock was 0. */
  readonly originMs?: () => number;
  /** Bytes of keys and values that spans show. */
  readonly contentBytes?: number;
}

/** Selects the spans of a trace, an entry or a request: one of the three is set. */
interface Wanted {
  readonly traceId?: string | undefined;
  readonly id?: EntryId | undefined;
  readonly request?: RequestId | undefined;
}

/** Milliseconds before the spans of finished blocks are made, so that no answer waits for them. */
const gatherMs = 20;

/** The spans of one incarnation: made of hop records and envelopes, after the fact. */
export class NodeTracing {
  readonly #state: NodeState;
  readonly #log: EventLog;
  readonly #clock: Clock;
  readonly #telemetry: NodeTelemetry;
  readonly #hops: Hops;
  readonly #store: HopStore;
  #place: Place | undefined;
  #over: { readonly hop: HopRecord; readonly entries: readonly Envelope[] }[] = [];
  #cancel: Cancel | undefined;
  #closed = false;
  #seen: { readonly epoch: number; readonly at: number } | undefined;

  constructor(
    state: NodeState,
    { log, records }: Store,
    clock: Clock,
    telemetry: NodeTelemetry,
    hops: Hops,
  ) {
    this.#state = state;
    this.#log = log;
    this.#clock = clock;
    this.#telemetry = telemetry;
    this.#hops = hops;
    this.#store = new HopStore(records, clock);
  }

  /** Is there a sink that takes spans? */
  get isOn(): boolean {
    return this.#telemetry.sink !== undefined;
  }

  /** Is the entry's trace recorded? No proxy has sampled an entry of the head's own, so every node decides alike, by the trace id. */
  records(entry: Envelope): boolean {
    if (!this.isOn) return false;
    if (entry.request !== undefined || entry.trace.byteLength > 0) return isSampled(entry.trace);
    const { ratio = 0 } = this.#telemetry;
    return ratio > 0 && isWithinRatio(traceOfEntry(entry, this.#options), ratio);
  }

  /** Where this node stands in the active view. A spare may change its source within a view. */
  get place(): Place | undefined {
    const source = this.#state.up?.to.id;
    if (
      this.#place?.role === 'replica' &&
      source !== undefined &&
      source !== this.#place.predecessor
    )
      this.#place = { ...this.#place, predecessor: source };
    return this.#place;
  }

  /** A view was seen, became active, or its tail has taken authority. */
  changed(event: ChainEvent, now: number): void {
    const { active, self } = this.#state;
    if (event.type === 'ViewSeen') {
      this.#seen = { epoch: event.view.epoch, at: now };
    } else if (event.type === 'Activated') {
      this.#place = placeIn(event.view, self);
      this.#hops.stand(isHead(event.view, self));
      const began = this.#seen?.epoch === event.view.epoch ? this.#seen.at : now;
      this.#activated(event.view, this.#place, 'chain.activate', began, now);
    } else if (event.type === 'AuthorityTaken' && active !== undefined) {
      const place = this.#place ?? placeIn(active, self);
      this.#activated(active, place, 'chain.authority', this.#seen?.at ?? now, now);
    }
  }

  #activated(view: View, place: Place, name: string, from: number, to: number): void {
    const { traceId, spanId: parentId } = changeSpanOf(view);
    const spanId = spanIdOf(traceId, this.#state.self.id, name);
    const attributes = { 'keychaindb.chain.id': view.chainId, ...placeAttributes(place) };
    const [startUs, endUs] = [this.#micros(from), this.#micros(to)];
    this.#span({ traceId, spanId, parentId, name, startUs, endUs, attributes });
  }

  /** A block is over. */
  passed(slot: number, block: LogBlock | undefined, cut: boolean): void {
    this.#hops.measure(slot, this.#telemetry.meter);
    if (block === undefined || this.#closed) return;
    const entries = block.entries.filter((entry) => this.records(entry));
    this.#over.push({ hop: this.#record(slot, cut), entries });
    this.#cancel ??= this.#clock.after(gatherMs, () => this.#gather());
  }

  /** The context that goes to the watches with the changes of an entry. Undefined: the write is not recorded. */
  contextOf(entry: Envelope): Uint8Array | undefined {
    if (!this.records(entry)) return undefined;
    const traceId = traceOfEntry(entry, this.#options);
    return contextOf(traceId, partId(traceId, entry, this.#state.self.id, 'watch'), true);
  }

  /** Watches were told of an entry that is recorded. @param events each change counts once for each watch */
  told(entry: Envelope, events: number): void {
    const endUs = this.#micros(this.#clock.monotonic());
    const slot = this.#hops.find(entry);
    const committed = slot === undefined ? 0 : this.#record(slot, false).committed;
    const traceId = traceOfEntry(entry, this.#options);
    this.#span({
      traceId,
      spanId: partId(traceId, entry, this.#state.self.id, 'watch'),
      parentId: partId(traceId, entry, this.#state.self.id, 'hop'),
      name: 'chain.watch',
      kind: SpanKind.PRODUCER,
      startUs: committed || endUs,
      endUs,
      attributes: {
        'keychaindb.revision': revisionOf(entry),
        'keychaindb.events': events,
      },
    });
  }

  /** A request was answered here. */
  answered(answered: Pending, result: OperationResult['result']): void {
    const { operation, request, beganAt } = answered;
    const now = this.#clock.monotonic();
    const reason = result?.$case === 'error' ? result.value.reason : '';
    const { requests } = this.#telemetry.meter;
    requests.observe(operation.verb, reasonStatus(reason), reason, now - beganAt);
    const hasEntry = !operation.isRead && reason === '';
    if (isSampled(request.trace) && this.isOn && !hasEntry)
      this.#served(answered, result, reason, now);
  }

  /** The spans of a trace that this node still remembers, also of writes that were not sampled. */
  async find(wanted: Wanted): Promise<readonly Span[]> {
    const spans: Span[] = [];
    const seen = new Set<number>();
    const take = async (slot: number, isWanted: (entry: Envelope) => boolean): Promise<void> => {
      if (seen.has(slot)) return;
      seen.add(slot);
      const hop = this.#record(slot, false);
      const block = await this.#block(hop);
      const entries = block?.filter(isWanted) ?? [];
      spans.push(...entries.flatMap((entry) => writeSpans(hop, entry, this.#options)));
    };
    const id = await this.#idOf(wanted);
    if (id !== undefined) {
      const slot = this.#hops.find(id);
      if (slot !== undefined) await take(slot, (entry) => entry.index === id.index);
    }
    const { traceId } = wanted;
    if (traceId !== undefined) {
      for (const slot of this.#hops.tracedSlots()) {
        await take(slot, (entry) => traceIdOf(entry.trace) === traceId);
      }
    }
    return spans;
  }

  close(): void {
    this.#gather();
    this.#store.flush();
    this.#closed = true;
  }

  /** Clients name an entry by its revision alone: then `generation` is 0, and `index` the revision. */
  async #idOf(wanted: Wanted): Promise<EntryId | undefined> {
    const { id } = wanted;
    if (id === undefined) return this.#named(wanted);
    if (id.generation > 0) return id;
    const { watermark } = this.#state.ledger;
    return entryOfRevision(this.#log, watermark.index, id.index);
  }

  /** The entry that a trace id of KeychainDB or a known request names. */
  #named({ traceId, request }: Wanted): EntryId | undefined {
    const { ledger, chainId } = this.#state;
    if (request !== undefined) {
      const session = ledger.sessions.get(toMapKey(request.clientId));
      const outcome = session?.outcomes.get(request.seq);
      if (outcome !== undefined) return { generation: outcome.generation, index: indexOf(outcome) };
      return session?.staged.get(request.seq);
    }
    if (traceId === undefined) return undefined;
    const name = writeNamed(this.#options.clusterId, traceId);
    return name.chainId === chainId ? name.id : undefined;
  }

  /** The entries of a block that passed; undefined if the block isn't in the log any more. */
  async #block(hop: HopRecord): Promise<readonly Envelope[] | undefined> {
    const { end } = hop;
    for (const staged of this.#state.ledger.staged) {
      if (staged.end.index === end?.index) return staged.entries.map(({ envelope }) => envelope);
    }
    const before = await this.#log.blockEndingAt(end?.index ?? 0);
    return before?.end.generation === end?.generation ? before?.entries : undefined;
  }

  #gather(): void {
    this.#cancel?.();
    this.#cancel = undefined;
    const over = this.#over.splice(0);
    const { sink } = this.#telemetry;
    if (over.length === 0 || sink === undefined || this.#closed) return;
    for (const { hop, entries } of over) {
      this.#store.keep(hop);
      try {
        for (const span of blockSpans(hop, entries, this.#options)) sink.record(span);
      } catch {
        // A trace is lost; the node goes on.
      }
    }
  }

  /** The spans of a request that made no entry here: a read, or a write that was refused. */
  #served(answered: Pending, result: OperationResult['result'], reason: string, now: number): void {
    const { operation, request, beganAt, handedAt = beganAt, tailAt } = answered;
    const { trace } = request;
    const { self, chainId, ledger, active } = this.#state;
    const [traceId, parentId] = [traceIdOf(trace), parentIdOf(trace)];
    const name = operation.isRead ? 'chain.read' : 'chain.refuse';
    const spanId = spanIdOf(traceId, parentId, self.id, name);
    this.#span({
      traceId,
      spanId,
      parentId,
      name,
      kind: SpanKind.SERVER,
      startUs: this.#micros(beganAt),
      endUs: this.#micros(now),
      attributes: {
        'db.operation.name': operation.verb,
        'keychaindb.chain.id': chainId,
        ...(operation.isRead && {
          'db.system.name': 'keychaindb',
          'keychaindb.asked_tail': tailAt > 0,
          [revisionAttribute(false)]: result?.$case === 'error' ? 0 : revisionIn(result?.value),
          'keychaindb.watermark': ledger.watermark.index,
        }),
        ...(this.#place && placeAttributes(this.#place)),
      },
      error: operation.isRead && reason === 'KEY_NOT_FOUND' ? '' : reason,
    });
    if (!operation.isRead || tailAt === 0) return;
    this.#span({
      traceId,
      spanId: spanIdOf(traceId, parentId, self.id, 'tail'),
      parentId: spanId,
      name: 'chain.tail_query',
      kind: SpanKind.CLIENT,
      startUs: this.#micros(handedAt),
      endUs: this.#micros(tailAt),
      attributes: { 'keychaindb.tail': (active && servingOf(active).at(-1)?.id) ?? '' },
    });
  }

  #span(facts: SpanFacts): void {
    this.#telemetry.sink?.record(spanOf(nodeInstance(this.#state.self.id), facts));
  }

  #record(slot: number, cut: boolean): HopRecord {
    return this.#hops.record(slot, this.#state.self.id, this.#telemetry.originMs?.() ?? 0, cut);
  }

  #micros(monotonicMs: number): number {
    return (monotonicMs + (this.#telemetry.originMs?.() ?? 0)) * 1_000;
  }

  get #options(): WriteSpanOptions {
    return {
      chainId: this.#state.chainId,
      clusterId: this.#state.seen?.clusterId ?? noBytes,
      contentBytes: this.#telemetry.contentBytes ?? 0,
    };
  }
}

/** Where a process stands in a view. */
export function placeIn(view: View, self: Name): Place {
  const serving = servingOf(view);
  const index = serving.findIndex((member) => sameName(member, self));
  const own = processIn(view, self);
  const role = followsIn(view, self) ? 'replica' : (own && roleOf(own, view)) || 'joining';
  const position = role === 'replica' ? 0 : index < 0 ? serving.length + 1 : index + 1;
  return { epoch: view.epoch, position, role, predecessor: predecessorOf(view, self)?.id ?? '' };
}
