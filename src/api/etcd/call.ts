import { noBytes } from '../../base/bytes.js';
import type { Cancel, Clock } from '../../base/clock.js';
import type { ProxySettings } from '../../base/settings.js';
import type { ResponseHeader } from '../../gen/etcdserverpb/header.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import type { OperationResult } from '../../gen/keychaindb/v1/kv.js';
import { memberNumberIn, numberOf } from '../../model/etcd-numbers.js';
import type { OperationLimits } from '../../model/operations/limits.js';
import { askedOf, isRead, responseTo } from '../../model/operations/lookup.js';
import type { RequestOf, ResponseOf, Verb } from '../../model/operations/operation.js';
import { type Call, timeoutOf } from '../../rpc/call.js';
import type { Definition } from '../../rpc/method.js';
import { type Executor, failureOf } from '../../rpc/operations.js';
import { LacksMemory, type Reservation, smallBytes } from '../../rpc/response-budget.js';
import type { Piece } from './encoded.js';
import type { SortMemory } from './sort-memory.js';

/** The version of etcd that this API follows. Clients decide by it what a server can do. */
export const etcdVersion = '3.6.17';
export const clusterVersion = '3.6.0';
export const storageVersion = '3.6.0';

/** The translation of a method with one request and one response. */
export interface Translation {
  readonly definition: Definition;
  /** Throws, or rejects with, EtcdError and KeychainError. */
  run(call: EtcdCall, request: unknown): Promise<object>;
  /** The small response to a request that can end in this turn. Undefined: nothing has happened, and `run` must have it. May throw. */
  runNow?(call: EtcdCall, request: unknown): object | undefined;
  /** True: the request may run again, if its response finds no memory. */
  onlyReads?(request: unknown): boolean;
}

/** @param run may answer with the pieces of an encoded response */
export function translation<Request, Response extends object>(
  definition: Definition<Request, Response>,
  run: (call: EtcdCall, request: Request) => Promise<NoInfer<Response> | readonly Piece[]>,
): Translation {
  return { definition: definition as Definition, run };
}

/** What the calls of all clients share. */
export interface EtcdContext {
  readonly handler: Executor & { readonly isStalled?: boolean };
  readonly limits: OperationLimits;
  readonly settings: ProxySettings;
  /** The name of this process. */
  readonly name: string;
  readonly clock: Clock;
  readonly view: () => View | undefined;
  readonly sorts: SortMemory;
  /** The highest revision in a header of this process so far. */
  readonly named: { revision: number };
}

type Numbers = Pick<ResponseHeader, 'clusterId' | 'memberId'>;

/** Every header needs them, so they are computed once for each view. */
const numbers = new WeakMap<View, Numbers & { readonly name: string }>();

function numbersIn(view: View | undefined, name: string): Numbers {
  if (view === undefined) return { clusterId: '0', memberId: memberNumberIn(view, name) };
  let known = numbers.get(view);
  if (known?.name !== name) {
    const clusterId = view.clusterId.byteLength === 0 ? '0' : numberOf(view.clusterId);
    known = { name, clusterId, memberId: memberNumberIn(view, name) };
    numbers.set(view, known);
  }
  return known;
}

/** One call of a client. It is the port of all translations. */
export class EtcdCall {
  /** Of the user; undefined: none has logged in. */
  readonly token: string | undefined;
  /** Set if the call only reads, and so may run again. */
  readonly memory: Reservation | undefined;
  /** Memory that the lists of the answer keep so far. A transaction may have many. */
  readonly kept = { keys: 0, valueBytes: 0 };
  readonly #context: EtcdContext;
  readonly #origin: Call | undefined;
  /** Monotonic milliseconds: the client's own deadline, and the end of the time for operations. */
  readonly #deadline: number | undefined;
  readonly #until: number;

  /** @param leftMs milliseconds that the client waits; undefined: it names no deadline */
  constructor(
    context: EtcdContext,
    token?: string,
    leftMs?: number,
    origin?: Call,
    memory?: Reservation,
  ) {
    const now = context.clock.monotonic();
    this.token = token;
    this.memory = memory;
    this.#context = context;
    this.#origin = origin;
    this.#deadline = leftMs === undefined ? undefined : now + leftMs;
    this.#until = now + timeoutOf(leftMs);
  }

  /** A call with the token, the trace and the deadline that a transport has brought. */
  static of(context: EtcdContext, origin: Call, memory?: Reservation): EtcdCall {
    return new EtcdCall(context, origin.token, (memory ?? origin).leftMs, origin, memory);
  }

  /** The chain is unlikely to answer, so a call that can do without it waits only briefly. */
  get isStalled(): boolean {
    return this.#context.handler.isStalled === true;
  }

  /** The highest revision that this process has told any client; 0: none yet. */
  get highestNamed(): number {
    return this.#context.named.revision;
  }

  /** Milliseconds until the client's deadline; undefined: it names none. */
  get leftMs(): number | undefined {
    return this.#deadline && this.#deadline - this.#context.clock.monotonic();
  }

  get limits(): OperationLimits {
    return this.#context.limits;
  }

  get server(): AskedServer {
    const { name, view } = this.#context;
    const hasTls = this.#origin?.connection.peer.hasTls === true;
    return { name, address: this.#origin?.authority ?? '', hasTls, view: view() };
  }

  /**
   * Runs one of our operations. Rejects with KeychainError and LacksMemory.
   * @param withinMs at most this much of the time that the call has left
   */
  async run<V extends Verb>(
    verb: V,
    request: RequestOf<V>,
    withinMs = Number.POSITIVE_INFINITY,
  ): Promise<ResponseOf<V>> {
    const { handler, clock } = this.#context;
    // Each page of a list has its own time, so only the client's deadline ends a read that makes progress.
    const isPage = verb === 'range';
    const ownMs = isPage ? timeoutOf(this.leftMs) : this.#until - clock.monotonic();
    const operation = askedOf(verb, request);
    const asked = {
      id: 0,
      timeoutMs: Math.max(1, Math.round(Math.min(ownMs, withinMs))),
      trace: this.#origin?.trace ?? noBytes,
      token: this.token,
      operation,
      valueBytesMax: isRead(operation) ? this.memory?.valueBytesMax : undefined,
    };
    const { result, withheldBytes } = await handler.execute(asked, this.#origin);
    if (withheldBytes !== undefined) throw new LacksMemory(withheldBytes);
    const response = responseTo(verb, result);
    if (response === undefined) throw failureOf(result);
    return response;
  }

  /** The result of a read that can end in this turn, with a value so small that no budget counts it. Undefined: use `run`. */
  runNow<V extends Verb>(verb: V, request: RequestOf<V>): OperationResult['result'] {
    const asked = {
      id: 0,
      timeoutMs: timeoutOf(undefined),
      trace: this.#origin?.trace ?? noBytes,
      token: this.token,
      operation: askedOf(verb, request),
      valueBytesMax: smallBytes,
    };
    return this.#context.handler.executeNow?.(asked, this.#origin)?.result;
  }

  /** The sorts of this call keep so many keys. Throws as `SortMemory.hold`. */
  holdSorted(keys: number): void {
    if (this.#origin !== undefined)
      this.#context.sorts.hold(this.#origin, keys, this.memory !== undefined);
  }

  /** The header of an answer. @param revision of the data */
  header(revision: number): ResponseHeader {
    const { named } = this.#context;
    if (revision > named.revision) named.revision = revision;
    const view = this.#context.view();
    const { clusterId, memberId } = numbersIn(view, this.#context.name);
    return { clusterId, memberId, revision, raftTerm: view?.epoch ?? 0 };
  }

  /** Another call of the same client, which may outlast this one. */
  renewed(leftMs?: number): EtcdCall {
    return new EtcdCall(this.#context, this.token, leftMs, this.#origin);
  }

  /** The client has gone away. */
  get isGone(): boolean {
    return this.#origin?.isGone === true;
  }

  /** Calls the listener as soon as `isGone` holds. Returns a function that forgets the listener. */
  whenGone(listener: () => void): Cancel {
    return this.#origin?.whenGone(listener) ?? (() => undefined);
  }
}

/** The process that a client has asked. */
export interface AskedServer {
  readonly name: string;
  /** host:port at which the client reaches it. */
  readonly address: string;
  /** The client has connected with TLS. */
  readonly hasTls: boolean;
  readonly view: View | undefined;
}
