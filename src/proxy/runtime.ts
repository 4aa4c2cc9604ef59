import {
  distinctUntilChanged,
  filter,
  type Observable,
  ReplaySubject,
  type Subscription,
} from 'rxjs';
import { noBytes, toHex } from '../base/bytes.js';
import { type Cancel, type Clock, waitAtMost } from '../base/clock.js';
import { KeychainError, reasonStatus } from '../base/errors.js';
import type { ProcessUsage } from '../base/process-usage.js';
import type { Random } from '../base/random.js';
import { RenewingMap } from '../base/renewing-map.js';
import type { ProxySettings } from '../base/settings.js';
import type { Timing } from '../base/timing.js';
import type { View } from '../gen/keychaindb/v1/coordinator.js';
import type {
  LogPosition,
  Operation,
  OperationResult,
  SessionRequest,
  SessionResponse,
} from '../gen/keychaindb/v1/kv.js';
import type { RelayRequest } from '../gen/keychaindb/v1/server.js';
import { Loop } from '../log/loop/loop.js';
import type { OfKind, Subscribers } from '../log/loop/subscribers.js';
import {
  isKeyRead,
  isLocalRead,
  isRead,
  memberOf,
  validateOperation,
} from '../model/operations/lookup.js';
import { isReadOnly } from '../model/operations/txn.js';
import { isShort } from '../model/view.js';
import type { Call } from '../rpc/call.js';
import { callerWaits, senderAt } from '../rpc/call.js';
import type { Edge, NearResult } from '../rpc/operations.js';
import type { Dialer } from '../rpc/streams/channel.js';
import { Keepalive } from '../rpc/streams/keepalive.js';
import { errorResult } from '../rpc/streams/operation-error.js';
import { pings } from '../rpc/streams/pings.js';
import { contextBytes } from '../rpc/streams/trace-context.js';
import { allViews$, type ViewSources } from './coordinator-views.js';
import { FairQueue } from './fair-queue.js';
import { type Enabling, Logins, type Resend } from './login/logins.js';
import type { NodeLinkOptions } from './node-link.js';
import { proxyPipelines } from './pipelines.js';
import { runAsRead } from './read-only-txn.js';
import { RecentAnswers } from './recent-answers.js';
import { RoutedLink, throughRelays } from './relay.js';
import { goesNear, isSameCluster, step } from './routing/core.js';
import { drainMs, shortMs, tickMs } from './routing/limits.js';
import {
  initialState,
  type NodePlace,
  type ProxyEffect,
  type ProxyEvent,
  type ProxyInput,
  type ProxyState,
} from './routing/state.js';
import { SharedWaits } from './shared-waits.js';
import { type Asking, type Caller, type ProxyTelemetry, ProxyTracing } from './tracing.js';

export interface ProxyOptions {
  readonly id: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly usage?: ProcessUsage | undefined;
  readonly timing: Timing;
  readonly views: ViewSources;
  readonly nodes: Dialer<SessionRequest, SessionResponse>;
  readonly relays?: Dialer<RelayRequest, SessionResponse>;
  /** The node in the same process. */
  readonly near?: NodePlace;
  /** Asks that node by a call. @param newest the revision that it has named in a strong read which began after this one */
  readonly readNear?: ((operation: Operation, newest?: number) => NearResult) | undefined;
  /** Does that node serve, or is it a spare that is current? */
  readonly nearReady$?: Observable<boolean> | undefined;
  /** Its watermark; undefined while it does not serve (R15). */
  readonly nearWatermark$?: Observable<LogPosition | undefined> | undefined;
  /** Notices about processes of other clusters that the handshake has turned away. Errors repeat the first one. */
  readonly strangers$?: Observable<string> | undefined;
  /** By default it does. */
  readonly certificateNamesUser?: boolean;
  readonly jwtKey?: string | undefined;
  readonly enabling?: Enabling | undefined;
  readonly settings: ProxySettings;
  readonly telemetry?: ProxyTelemetry;
  fatal(error: unknown): void;
  /** Tells an operator of a problem. */
  notice?(text: string): void;
}

/** Milliseconds that a failover takes at most, with the default timeouts. */
const stalledMs = 2_000;

export interface ProxyHandle {
  /**
   * Runs one operation. `timeoutMs` is the caller's whole deadline: 0 is the default of 5 s, more than 60 s
   * is 60 s. Never rejects: an error is a result.
   * The operations of clients take turns.
   */
  execute(operation: Operation, edge?: Edge): Promise<OperationResult>;
  /** The result of a clean read of one key, from the node in this process. Undefined: nothing has happened, and `execute` must run it. */
  executeNow(operation: Operation, edge?: Edge): OperationResult | undefined;
  /** Leaves a span of a request that was refused before it became an operation. */
  unread(call: Call, error: Error): void;
  readonly queue: Pick<FairQueue, 'bytes' | 'limit'>;
  /** For /metrics; nobody outside the room changes it. */
  readonly state: ProxyState;
  /** The newest view, or undefined before the first. */
  readonly view: View | undefined;
  readonly logins: Pick<Logins, 'watch' | 'useToken'>;
  /** Why clients should go to another proxy, judged by the last answers; '' if there is no reason. */
  readonly trouble: string;
  /** Too few members have served, or one has been out of reach, for longer than a failover takes. The chain is then unlikely to answer. */
  readonly isStalled: boolean;
  /** Starts with the present view, if there is one; epochs only grow. */
  readonly view$: Observable<View>;
  /** Refuses new operations, and waits a while for the running ones. */
  close(): Promise<void>;
}

export function startProxy(options: ProxyOptions): ProxyHandle {
  return new RunningProxy(options);
}

/** @param theirs the id of the stranger's cluster in hex, and `ours` that of the proxy's */
export function strangerNotice(stranger: string, theirs: string, ours: string): string {
  return `${stranger} belongs to cluster ${theirs}, this proxy to cluster ${ours}: if the cluster was created again, restart this proxy; if not, correct its --coordinators`;
}

/** One proxy: the loop of its core, and the links to the nodes. Nothing is stored. */
class RunningProxy implements ProxyHandle {
  readonly view$: Observable<View>;
  readonly #options: ProxyOptions;
  readonly #clock: Clock;
  readonly state: ProxyState;
  readonly #tracing: ProxyTracing | undefined;
  readonly #views = new ReplaySubject<View>(1);
  readonly #watch: Subscription;
  readonly #links = new Map<string, RoutedLink>();
  /** Since when a node has not been heard, in monotonic milliseconds; only nodes without a working link. */
  readonly #lostAt = new Map<string, number>();
  readonly #startedAt: number;
  /** Since when the views have been short. */
  #shortSince: number | undefined;
  readonly #keepalive: Keepalive;
  /** Opens operation streams that close when they are dead. */
  readonly #dialer: ProxyOptions['nodes'];
  /** By token; bounded by the core's `operationsMax`. */
  readonly #callers = new RenewingMap<number, Caller>();
  readonly #recent = new RecentAnswers();
  readonly logins: Logins;
  readonly queue: FairQueue;
  readonly #waits: SharedWaits;
  readonly #loop: Loop<ProxyInput, ProxyEvent, ProxyEffect>;
  #nextToken = 1;
  #cancelTick: Cancel | undefined;
  #closing: Promise<void> | undefined;
  #drained: () => void = () => undefined;

  constructor(options: ProxyOptions) {
    this.#options = options;
    this.#clock = options.clock;
    this.#startedAt = options.clock.monotonic();
    const { clock, timing, nodes } = options;
    const { heartbeatMs: everyMs, detectionMs: silenceMs } = timing;
    this.logins = new Logins({
      clock,
      random: options.random,
      audit: options.telemetry?.audit,
      meter: options.telemetry?.clients,
      enabling: options.enabling,
      jwtKey: options.jwtKey,
      namesUsers: options.certificateNamesUser,
      route: (operation, edge, resend, client) => this.#route(operation, edge, resend, client),
    });
    this.queue = new FairQueue({ clock, usage: options.usage, isStalled: () => this.isStalled });
    this.#waits = new SharedWaits({
      clock,
      near: options.near?.id ?? '',
      send: (asked, edge) => this.logins.execute(asked, edge),
      readAfter: (asked, edge, beganAt, newest) => this.#readNear(asked, edge, beganAt, newest),
    });
    this.#keepalive = new Keepalive({ clock, everyMs, silenceMs });
    this.#dialer = this.#keepalive.dialer(nodes, pings.session);
    this.state = initialState(options.random.bytes(16), options.near);
    const { telemetry } = options;
    this.#tracing = telemetry && new ProxyTracing(telemetry, options.random);
    this.#loop = new Loop({
      step: (input) => step(this.state, input),
      effects: this.#effects(),
      fatal: options.fatal,
    });
    const viewSeen = (view: View): void => this.#viewSeen(view);
    this.#loop.follow(proxyPipelines(this.#loop, { tracing: this.#tracing, viewSeen }));
    this.view$ = this.#views.pipe(distinctUntilChanged((a, b) => a.epoch === b.epoch));
    this.#watch = allViews$(options.views, options)
      .pipe(
        filter(
          // A cluster that was made anew counts its epochs anew.
          (view) => this.#isOurs(view, 'a coordinator') && view.epoch > (this.view?.epoch ?? -1),
        ),
      )
      .subscribe({
        next: (view) =>
          this.#loop.give({ type: 'ViewReceived', view, now: this.#clock.monotonic() }),
        error: (error: unknown) => options.fatal(error),
      });
    this.#watch.add(
      options.nearReady$?.subscribe((isReady) =>
        this.#loop.give({ type: 'NearReported', isReady, now: clock.monotonic() }),
      ),
    );
    this.#watch.add(
      options.nearWatermark$?.subscribe((watermark) =>
        this.#loop.give({ type: 'NearCommitted', watermark, now: clock.monotonic() }),
      ),
    );
    this.#watch.add(
      options.strangers$
        ?.pipe(filter(() => this.state.stranger === ''))
        .subscribe((notice) =>
          this.#loop.give({ type: 'StrangerMet', notice, now: clock.monotonic() }),
        ),
    );
  }

  #viewSeen(view: View): void {
    this.#tracing?.viewSeen(view, this.#clock.monotonic());
    this.#shortSince = isShort(view) ? (this.#shortSince ?? this.#clock.monotonic()) : undefined;
    this.#views.next(view);
  }

  get view(): View | undefined {
    return this.state.view;
  }

  /**
   * The first view says which cluster this proxy serves. The proxy never changes to another cluster, because clients would
   * find their keys absent. Processes of other clusters are logged once for each view.
   */
  #isOurs(view: View, shownBy: string): boolean {
    const own = this.view;
    if (own === undefined || isSameCluster(view, own)) return true;
    if (this.state.stranger === '') {
      const notice = strangerNotice(shownBy, toHex(view.clusterId), toHex(own.clusterId));
      this.#options.notice?.(notice);
      this.#loop.give({ type: 'StrangerMet', notice, now: this.#clock.monotonic() });
    }
    return false;
  }

  execute(given: Operation, edge: Edge = 'grpc'): Promise<OperationResult> {
    const result = this.executeNow(given, edge);
    if (result !== undefined) return Promise.resolve(result);
    const run = (asked: Operation): Promise<OperationResult> =>
      this.#run(withoutBadTrace(asked), edge);
    const queued = (asked: Operation): Promise<OperationResult> =>
      typeof edge === 'string'
        ? run(asked)
        : this.queue.execute(edge.connection.account, asked, run);
    const { operation } = given;
    return operation?.$case === 'txn' && isReadOnly(operation.value)
      ? runAsRead(given, operation.value, this.#clock, queued)
      : queued(given);
  }

  executeNow(given: Operation, edge: Edge = 'grpc'): OperationResult | undefined {
    const asked = withoutBadTrace(given);
    if (!this.#mayReadNear(asked)) return undefined;
    const read = (now: number): OperationResult | undefined => {
      const result = this.#readNear(asked, edge, now);
      return result === 'dirty' ? undefined : result;
    };
    if (typeof edge === 'string') return read(this.#clock.monotonic());
    return this.queue.executeNow(edge.connection.account, read);
  }

  unread(call: Call, error: Error): void {
    this.#tracing?.unread(call, error, this.#clock.monotonic());
  }

  /** An operation has its turn. A read that has waited for it may be clean by now. */
  #run(asked: Operation, edge: Edge): Promise<OperationResult> {
    const result = this.#mayReadNear(asked)
      ? this.#readNear(asked, edge, this.#clock.monotonic())
      : undefined;
    if (typeof result === 'object') return Promise.resolve(result);
    // The queue does not bound the operations of a stalled chain: the router does.
    if (result === 'dirty' && !this.isStalled) return this.#waits.add(asked, edge);
    return this.logins.execute(asked, edge);
  }

  #mayReadNear(asked: Operation): boolean {
    const { operation } = asked;
    if (this.#options.readNear === undefined || this.#closing !== undefined) return false;
    if (!isKeyRead(operation) || !goesNear(this.state, operation)) return false;
    return validateOperation(asked, this.#options.settings) === undefined;
  }

  #readNear(asked: Operation, edge: Edge, beganAt: number, newest?: number): NearResult {
    const sent = this.logins.withToken(asked);
    const result = this.#options.readNear?.(sent, newest);
    if (typeof result !== 'object') return result;
    const operation = this.#tracing?.begin(sent) ?? sent;
    this.#report(
      { operation, edge, beganAt, parent: sent.trace, request: undefined, attempts: 1 },
      result,
    );
    return result;
  }

  #route(
    asked: Operation,
    edge: Edge,
    resend?: Resend,
    client = typeof edge === 'string' ? undefined : edge.connection,
  ): Promise<OperationResult> {
    if (this.#closing !== undefined) {
      const error = new KeychainError('SHUTTING_DOWN', 'this proxy is shutting down');
      return Promise.resolve(errorResult(asked.id, error));
    }
    const operation = this.#tracing?.begin(asked) ?? asked;
    const invalid = validateOperation(asked, this.#options.settings);
    return new Promise((answer) => {
      const now = this.#clock.monotonic();
      const caller: Caller = {
        answer,
        operation,
        edge,
        client,
        beganAt: now,
        parent: asked.trace,
        request: undefined,
        attempts: 0,
        resend,
      };
      if (invalid !== undefined) {
        const result = errorResult(asked.id, invalid);
        this.#tracing?.answered(caller, result.result, now);
        answer(result);
        return;
      }
      const token = this.#nextToken;
      this.#nextToken += 1;
      this.#callers.set(token, caller);
      const timeoutMs = callerWaits(asked);
      const isNamed = this.#options.settings.authors && !isRead(asked.operation);
      const sender = isNamed && client !== undefined ? senderAt(client) : undefined;
      this.#loop.give({ type: 'OperationReceived', token, operation, sender, timeoutMs, now });
      this.#tickSoon();
    });
  }

  close(): Promise<void> {
    this.queue.close();
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    if (this.#callers.size > 0) {
      await waitAtMost(this.#clock, drainMs, new Promise<void>((done) => (this.#drained = done)));
    }
    this.#loop.give({ type: 'Closed', now: this.#clock.monotonic() });
    this.#cancelTick?.();
    this.#watch.unsubscribe();
    this.#keepalive.close();
    for (const link of this.#links.values()) link.close('the proxy is shutting down');
    this.#links.clear();
    this.#views.complete();
    this.#loop.close();
  }

  #effects(): Subscribers<ProxyEffect> {
    return {
      send: ({ node, operation, bytes }) => this.#links.get(node)?.send(operation, bytes),
      cancel: ({ node, id }) => {
        if (this.#links.get(node)?.cancel(id) !== true) return;
        this.#loop.give({ type: 'ReadTakenBack', id, now: this.#clock.monotonic() });
      },
      answer: (effect) => this.#answer(effect),
      dial: ({ node, address }) => this.#dial(node, address),
      hangUp: ({ node }) => {
        this.#links.get(node)?.close('the node left the chain');
        this.#links.delete(node);
        this.#lostAt.delete(node);
      },
    };
  }

  #answer({ token, result, pending }: OfKind<ProxyEffect, 'answer'>): void {
    const caller = this.#callers.get(token);
    if (caller === undefined) return;
    this.#callers.delete(token);
    caller.request = pending?.request;
    caller.attempts = pending?.history.begun ?? 0;
    const replacement = caller.resend?.(result);
    if (replacement !== undefined) {
      void replacement.then((again) => {
        if ('operation' in again)
          void this.#route(again, caller.edge, caller.resend, caller.client).then(caller.answer);
        else this.#finish(caller, again);
      });
    } else this.#finish(caller, result);
    if (this.#callers.size > 0) return;
    this.#drained();
    // A lone request causes no wake-up after its answer.
    this.#cancelTick?.();
    this.#cancelTick = undefined;
  }

  #finish(caller: Caller, result: OperationResult): void {
    caller.answer(result);
    // Without the value this is no final answer: the caller asks again, and only that answer counts.
    if (result.withheldBytes === undefined) this.#report(caller, result);
  }

  #report(asking: Asking, result: OperationResult): void {
    const now = this.#clock.monotonic();
    this.#count(result, asking, now);
    this.#tracing?.answered(asking, result.result, now);
  }

  /**
   * Some answers say nothing about this proxy: to a read of a named node, to a time-out that is too short, and to a local read, which
   * any node answers.
   */
  #count(
    { result }: OperationResult,
    { operation: { operation, timeoutMs } }: Asking,
    now: number,
  ): void {
    const reason = result?.$case === 'error' ? result.value.reason : '';
    if (memberOf(operation) !== '' || isLocalRead(operation)) return;
    if (timeoutMs < shortMs && reasonStatus(reason) === 'DEADLINE_EXCEEDED') return;
    // These would keep the proxy unready for seconds after a switch.
    if (reason === 'STANDBY') return;
    this.#recent.count(reasonStatus(reason), now);
  }

  get trouble(): string {
    return this.#recent.trouble(this.#clock.monotonic());
  }

  get isStalled(): boolean {
    const before = this.#clock.monotonic() - stalledMs;
    const { serving } = this.state;
    if (serving.length === 0) return this.#startedAt < before;
    if ((this.#shortSince ?? before) < before) return true;
    return serving.some(({ id }) => (this.#lostAt.get(id) ?? before) < before);
  }

  #dial(node: string, address: string): void {
    const { clock, random } = this.#options;
    this.#lostAt.set(node, clock.monotonic());
    const options: NodeLinkOptions = {
      address,
      dialer: this.#dialer,
      clock,
      random,
      isOurs: (view) => this.#isOurs(view, `${node} at ${address}`),
      connected: () => this.#loop.give({ type: 'NodeConnected', node, now: clock.monotonic() }),
      message: ({ results, view }) => {
        this.#lostAt.delete(node);
        this.#loop.give({ type: 'ResultsReceived', node, results, view, now: clock.monotonic() });
      },
      lost: (unsent) => {
        if (!this.#lostAt.has(node)) this.#lostAt.set(node, clock.monotonic());
        this.#loop.give({ type: 'NodeLost', node, unsent, now: clock.monotonic() });
      },
    };
    this.#links.set(node, new RoutedLink(options, () => this.#relaysTo(node)));
  }

  /** N5. Only servers relay. */
  #relaysTo(node: string): ProxyOptions['nodes'] | undefined {
    const { relays, near } = this.#options;
    const isServing = this.state.serving.some(({ id }) => id === node);
    if (relays === undefined || this.view?.ofServers !== true || !isServing || node === near?.id)
      return undefined;
    const servers = (): readonly string[] =>
      this.state.serving.flatMap(({ id, address }) =>
        id === node || id === near?.id ? [] : address,
      );
    return this.#keepalive.dialer(throughRelays(relays, node, servers), pings.session);
  }

  /** Runs a timer only while callers wait. */
  #tickSoon(): void {
    if (this.#cancelTick !== undefined || this.#callers.size === 0) return;
    this.#cancelTick = this.#clock.after(tickMs, () => {
      this.#cancelTick = undefined;
      this.#loop.give({ type: 'Ticked', now: this.#clock.monotonic() });
      this.#tickSoon();
    });
  }
}

/** Drops an invalid trace context: it would be sent on, uncounted, in a message with the operations of other callers. */
function withoutBadTrace(operation: Operation): Operation {
  const { byteLength } = operation.trace;
  if (byteLength === 0 || byteLength === contextBytes) return operation;
  return { ...operation, trace: noBytes };
}
