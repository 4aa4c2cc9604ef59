import { merge, type Observable, Subject, switchMap, take, tap } from 'rxjs';
import { KeychainError, reasonStatus } from '../base/errors.js';
import { LineLimit } from '../base/line-limit.js';
import type { Random } from '../base/random.js';
import type { View } from '../gen/keychaindb/v1/coordinator.js';
import type { Operation, OperationResult } from '../gen/keychaindb/v1/kv.js';
import type { RequestId } from '../gen/keychaindb/v1/log.js';
import type { Events } from '../log/loop/loop.js';
import { isRead, keysOf, revisionIn, verbOf } from '../model/operations/lookup.js';
import { madeRevision } from '../model/operations/made-revision.js';
import type { Call, Connection } from '../rpc/call.js';
import type { Edge } from '../rpc/operations.js';
import { contextOf, isSampled, parentIdOf, traceIdOf } from '../rpc/streams/trace-context.js';
import type { RequestMeter } from '../telemetry/request-meter.js';
import { isWithinRatio, type Sampler } from '../telemetry/sampler.js';
import {
  type Instance,
  revisionAttribute,
  type Span,
  SpanKind,
  type SpanSink,
  spanOf,
} from '../telemetry/span.js';
import { FreshIds } from '../telemetry/span-ids.js';
import { keyReads } from '../telemetry/traffic.js';
import { changeSpanOf } from '../telemetry/view-spans.js';
import { keysText, requestAttributes } from '../telemetry/write-spans.js';
import type { ClientMeter, RequestFields } from './client-meter.js';
import type { Audit } from './login/audit.js';
import type { Resend } from './login/logins.js';
import { attemptTrace } from './routing/core.js';
import type { Attempt, Pending, ProxyEvent, ProxyInput } from './routing/state.js';

/** The loss and return of a server make about five views. */
const changesMax = 16;

/** The receivers of a proxy's reports. */
export interface ProxyTelemetry {
  readonly meter: RequestMeter;
  readonly own: Instance;
  readonly sink: SpanSink;
  readonly sampler: Sampler;
  /** A write that takes at least this many milliseconds counts as slow and is kept. */
  readonly slowMs: number;
  /** Bytes of keys and values that spans show. */
  readonly contentBytes: number;
  /** Microseconds since 1970 of a monotonic time. */
  readonly micros: (monotonicMs: number) => number;
  /** Asks the nodes to keep what they remember of a write that wasn't sampled; resolves to the spans that were found. */
  readonly keep: (request: RequestId, traceId: string) => Promise<readonly Span[]>;
  /** Told of every answer; it must be quick. */
  readonly answered: (
    verb: string,
    reason: string,
    milliseconds: number,
    trace: Uint8Array,
  ) => void;
  /** Absent: no audit log is written. */
  readonly audit?: Audit;
  /** Absent: clients are not counted. */
  readonly clients?: ClientMeter;
  /** Told of a write that failed or was slow. */
  readonly noted: (write: NotedWrite) => void;
}

export interface NotedWrite {
  readonly traceId: string;
  readonly verb: string;
  readonly milliseconds: number;
  /** '' if the write was only slow. */
  readonly reason: string;
  /** Of a slow write of a client. */
  readonly request?: RequestFields;
  /** Failed or slow writes since the last reported one that were not reported. */
  readonly unsaid: number;
}

/** An operation, and where it came from. */
export interface Asking {
  readonly operation: Operation;
  readonly edge: Edge;
  /** Undefined: the process itself asks. */
  readonly client?: Connection | undefined;
  readonly beganAt: number;
  /** The caller's context, or no bytes. */
  readonly parent: Uint8Array;
  request: RequestId | undefined;
  attempts: number;
}

/** An operation with a waiting caller. */
export interface Caller extends Asking {
  readonly answer: (result: OperationResult) => void;
  readonly resend?: Resend | undefined;
}

/** The spans of operations at a proxy. */
export class ProxyTracing {
  readonly #telemetry: ProxyTelemetry;
  readonly #random: Random;
  readonly #ids: FreshIds;
  /** The attempt that each sampled operation waits for. */
  readonly #open = new Map<Pending, { readonly attempt: Attempt; readonly number: number }>();
  readonly #sampled = new Subject<void>();
  /** For failed or slow writes. Keeping one costs a call to every member: more would keep an overloaded cluster slow. */
  readonly #notes = new LineLimit();
  readonly #unserved = new LineLimit();
  /** The newest changes of the chain, and when they arrived. */
  #changes: readonly { readonly view: View; readonly at: number }[] = [];

  constructor(telemetry: ProxyTelemetry, random: Random) {
    this.#telemetry = telemetry;
    this.#random = random;
    this.#ids = new FreshIds(random.bytes(16));
  }

  /** The span of an operation links to the changes through which it has waited: their traces say why. */
  viewSeen(view: View, at: number): void {
    this.#changes = [...this.#changes.slice(1 - changesMax), { view, at }];
  }

  /**
   * Returns the operation to pass on. A recorded operation carries the context of its span, which is made when the operation is
   * answered.
   */
  begin(operation: Operation): Operation {
    const { trace } = operation;
    if (!this.#isRecorded(trace)) {
      if (!isSampled(trace)) return operation;
      return { ...operation, trace: contextOf(traceIdOf(trace), parentIdOf(trace), false) };
    }
    this.#sampled.next();
    const traceId = traceIdOf(trace) || this.#ids.traceId();
    return { ...operation, trace: contextOf(traceId, this.#ids.spanId(), true) };
  }

  #isRecorded(trace: Uint8Array): boolean {
    const { ratio, followsCaller } = this.#telemetry.sampler;
    if (trace.byteLength > 0)
      return followsCaller ? isSampled(trace) : isWithinRatio(traceIdOf(trace), ratio);
    return ratio === 1 || (ratio > 0 && this.#random.float() < ratio);
  }

  /** Follows the attempts of operations, from the first sampled one on: a proxy that traces nothing pays nothing. */
  pipeline(events: Events<ProxyInput, ProxyEvent>): Observable<unknown> {
    return this.#sampled.pipe(
      take(1),
      switchMap(() => this.#attempts(events)),
    );
  }

  #attempts(events: Events<ProxyInput, ProxyEvent>): Observable<unknown> {
    const ended = (attempt: Attempt, error: string): void =>
      this.#ended(attempt, events.input.now, error);
    return merge(
      events.eventsOf('AttemptBegun').pipe(
        tap(({ pending }) => {
          const { current, operation, history } = pending;
          if (current === undefined || !isSampled(operation.trace)) return;
          this.#open.set(pending, { attempt: current, number: history.begun });
        }),
      ),
      events.eventsOf('AttemptEnded').pipe(
        tap(({ attempt, outcome }) => {
          const error = outcome.type === 'refused' ? outcome.reason : outcome.type;
          ended(attempt, outcome.type === 'answered' ? '' : error);
        }),
      ),
      events
        .eventsOf('AttemptAbandoned')
        .pipe(tap(({ attempt }) => ended(attempt, 'no answer in time'))),
      events.eventsOf('OperationSettled').pipe(
        tap(({ pending }) => {
          const open = this.#open.get(pending);
          if (open !== undefined) ended(open.attempt, 'no answer in time');
        }),
      ),
    );
  }

  /** An operation is over. Records its span if it was sampled, is a write that failed or was slow, or is a read that no node has served. */
  answered(caller: Asking, result: OperationResult['result'], now: number): void {
    const { meter, clients, sink, slowMs } = this.#telemetry;
    const { operation, edge, beganAt } = caller;
    const verb = verbOf(operation);
    const reason = result?.$case === 'error' ? result.value.reason : '';
    const milliseconds = now - beganAt;
    meter.observe(verb, reasonStatus(reason), reason, milliseconds);
    this.#telemetry.answered(verb, reason, milliseconds, operation.trace);
    this.#telemetry.audit?.answered(operation, reason, caller.client);
    if (typeof edge !== 'string') clients?.answered(edge, operation, result, milliseconds, now);
    const isInvalid = reasonStatus(reason) === 'INVALID_ARGUMENT';
    const isWrite = !isRead(operation.operation);
    const isFailed = reason !== '' && !isInvalid;
    const isNoted = isWrite && (isFailed || milliseconds >= slowMs) && this.#notes.allows(now);
    // No node has a part in these, so the span of the proxy says everything.
    const isUnserved = isWrite ? isInvalid && !isNoted : isUnservedRead(verb, reason);
    if (isSampled(operation.trace)) sink.record(this.#span(caller, result, now, operation.trace));
    else if (isUnserved && this.#unserved.allows(now)) {
      const traceId = traceIdOf(caller.parent) || this.#ids.traceId();
      sink.record(this.#span(caller, result, now, contextOf(traceId, this.#ids.spanId(), true)));
    }
    if (!isNoted) return;
    const isNamed = milliseconds >= slowMs && typeof edge !== 'string';
    const request = isNamed ? clients?.describe(edge, operation, result) : undefined;
    const write = { verb, milliseconds, reason, ...(request && { request }) };
    if (isSampled(operation.trace)) this.#note({ traceId: traceIdOf(operation.trace), ...write });
    else void this.#keep(caller, result, now, write);
  }

  /** Its verb and its keys are unknown. */
  unread(call: Call, error: Error, now: number): void {
    if (!this.#unserved.allows(now)) return;
    const { own, sink, micros, clients } = this.#telemetry;
    sink.record(
      spanOf(own, {
        traceId: traceIdOf(call.trace) || this.#ids.traceId(),
        spanId: this.#ids.spanId(),
        parentId: parentIdOf(call.trace),
        name: 'keychaindb.v1.KV/Unread',
        kind: SpanKind.SERVER,
        startUs: micros(now),
        endUs: micros(now),
        attributes: {
          'keychaindb.edge': interfaceOf(call),
          ...clients?.attributes(call, {}, undefined),
        },
        error: error instanceof KeychainError ? `${error.reason}: ${error.message}` : error.message,
      }),
    );
  }

  /** Keeps the trace of a failed or slow write that wasn't sampled: an operator will ask about it. */
  async #keep(
    caller: Asking,
    result: OperationResult['result'],
    now: number,
    write: Omit<NotedWrite, 'traceId' | 'unsaid'>,
  ): Promise<void> {
    const { keep, sink } = this.#telemetry;
    const given = traceIdOf(caller.parent);
    const found = caller.request ? await keep(caller.request, given).catch(() => []) : [];
    const traceId = given || found[0]?.traceId || this.#ids.traceId();
    sink.record(this.#span(caller, result, now, contextOf(traceId, this.#ids.spanId(), true)));
    this.#note({ traceId, ...write });
  }

  #note(write: Omit<NotedWrite, 'unsaid'>): void {
    this.#telemetry.noted({ ...write, unsaid: this.#notes.takeUnsaid() });
  }

  #span(caller: Asking, result: OperationResult['result'], now: number, context: Uint8Array): Span {
    const { own, micros, contentBytes, clients } = this.#telemetry;
    const { operation, edge, beganAt, parent, request, attempts } = caller;
    const asked = operation.operation;
    const verb = verbOf(operation);
    const failure = result?.$case === 'error' ? result.value : undefined;
    const code = reasonStatus(failure?.reason ?? '');
    const answer = result?.$case === 'error' ? undefined : result?.value;
    const isFault = failure !== undefined && failure.reason !== 'KEY_NOT_FOUND';
    // The message names the keys that the user has no right to.
    const isHidden = failure?.reason === 'NOT_PERMITTED' && contentBytes === 0;
    return spanOf(own, {
      traceId: traceIdOf(context),
      spanId: parentIdOf(context),
      parentId: parentIdOf(parent),
      name: `keychaindb.v1.KV/${verb.charAt(0).toUpperCase()}${verb.slice(1)}`,
      kind: SpanKind.SERVER,
      links: this.#changes.filter(({ at }) => at > beganAt).map(({ view }) => changeSpanOf(view)),
      startUs: micros(beganAt),
      endUs: micros(now),
      attributes: {
        'rpc.status_code': code,
        'db.operation.name': verb,
        'keychaindb.edge': interfaceOf(edge),
        'keychaindb.attempts': attempts,
        [revisionAttribute(madeRevision(asked, result))]: revisionIn(answer),
        'keychaindb.epoch': answer?.served?.epoch ?? 0,
        'keychaindb.chain.id': answer?.served?.chainId ?? 0,
        'keychaindb.node': answer?.served?.node ?? '',
        ...requestAttributes(request),
        ...(typeof edge !== 'string' && clients?.attributes(edge, operation, result)),
        ...(contentBytes > 0 &&
          asked && { 'keychaindb.key': keysText(keysOf(asked), contentBytes) }),
      },
      error: isFault
        ? `${failure.reason}: ${isHidden ? 'the user lacks a right' : failure.message}`
        : '',
    });
  }

  /** Records the span of an attempt. If an abandoned attempt is answered later, its span already exists. */
  #ended(attempt: Attempt, now: number, error: string): void {
    const open = this.#open.get(attempt.pending);
    if (open?.attempt !== attempt) return;
    this.#open.delete(attempt.pending);
    const { number } = open;
    const { own, micros, sink } = this.#telemetry;
    const { trace } = attempt.pending.operation;
    const traceId = traceIdOf(trace);
    sink.record(
      spanOf(own, {
        traceId,
        spanId: parentIdOf(attemptTrace(trace, attempt.id)),
        parentId: parentIdOf(trace),
        name: 'chain.route',
        kind: SpanKind.CLIENT,
        startUs: micros(attempt.beganAt),
        endUs: micros(now),
        attributes: {
          'keychaindb.node': attempt.node.id,
          'server.address': attempt.node.address,
          'keychaindb.attempt': number,
        },
        error: error === 'KEY_NOT_FOUND' ? '' : error,
      }),
    );
  }
}

function isUnservedRead(verb: string, reason: string): boolean {
  if (reason === '') return false;
  const status = reasonStatus(reason);
  return (status === 'UNAVAILABLE' || status === 'DEADLINE_EXCEEDED') && keyReads.includes(verb);
}

function interfaceOf(edge: Edge): string {
  if (typeof edge === 'string') return edge;
  return edge.transport === 'http' ? 'http' : 'grpc';
}
