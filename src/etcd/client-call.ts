import type { Cancel, Clock } from '../base/clock.js';
import { type OperationLimits, operationLimitsDefault } from '../data/limits.js';
import { askedOf, responseTo } from '../data/lookup.js';
import type { RequestOf, ResponseOf, Verb } from '../data/operation.js';
import type { ResponseHeader } from '../gen/etcdserverpb/header.js';
import type { View } from '../gen/keychaindb/v1/coordinator.js';
import { timeoutOf } from '../rpc/call.js';
import { type Executor, failureOf } from '../rpc/operations.js';
import type { AskedServer, Call } from './call.js';
import { Headers } from './header.js';

/** What the calls of all clients share. */
export interface CallsOptions {
  readonly handler: Executor & { readonly isStalled?: boolean };
  readonly limits?: OperationLimits;
  /** The name of this process. */
  readonly name: string;
  readonly clock: Clock;
  readonly view: () => View | undefined;
}

export interface CallPlace {
  /** Milliseconds that the client waits; undefined: it names no deadline. */
  readonly leftMs: number | undefined;
  readonly trace: Uint8Array;
  /** Of the user; undefined: none has logged in. */
  readonly token: string | undefined;
  /** host:port at which the client reaches this process. */
  readonly address: string;
  readonly hasTls?: boolean;
  /** As in Call. Absent: nobody waits for the call alone. */
  readonly whenGone?: Call['whenGone'];
}

/** Begins calls of clients. */
export class Calls {
  readonly #options: CallsOptions;
  readonly #headers: Headers;

  constructor(options: CallsOptions) {
    this.#options = options;
    this.#headers = new Headers(options.name, options.view);
  }

  begin(place: CallPlace): Call {
    return new ClientCall(this.#options, this.#headers, place);
  }
}

class ClientCall implements Call {
  readonly #options: CallsOptions;
  readonly #headers: Headers;
  readonly #place: CallPlace;
  readonly #until: number;
  /** The client's own, in monotonic milliseconds. */
  readonly #deadline: number | undefined;

  constructor(options: CallsOptions, headers: Headers, place: CallPlace) {
    this.#options = options;
    this.#headers = headers;
    this.#place = place;
    this.#deadline =
      place.leftMs === undefined ? undefined : options.clock.monotonic() + place.leftMs;
    this.#until = options.clock.monotonic() + timeoutOf(place.leftMs);
  }

  get token(): string | undefined {
    return this.#place.token;
  }

  get isStalled(): boolean {
    return this.#options.handler.isStalled === true;
  }

  get limits(): OperationLimits {
    return this.#options.limits ?? operationLimitsDefault;
  }

  get server(): AskedServer {
    const { name, view } = this.#options;
    const { address, hasTls } = this.#place;
    return { name, address, hasTls, view: view() };
  }

  async run<V extends Verb>(
    verb: V,
    request: RequestOf<V>,
    withinMs = Number.POSITIVE_INFINITY,
  ): Promise<ResponseOf<V>> {
    const { handler, clock } = this.#options;
    // Each page of a list has its own time, so only the client's deadline ends a read that makes progress.
    const now = clock.monotonic();
    const isPage = verb === 'range';
    const ownMs = isPage ? timeoutOf(this.#deadline && this.#deadline - now) : this.#until - now;
    const leftMs = Math.min(ownMs, withinMs);
    const { result } = await handler.execute({
      id: 0,
      timeoutMs: Math.max(1, Math.round(leftMs)),
      trace: this.#place.trace,
      token: this.#place.token,
      operation: askedOf(verb, request),
    });
    const response = responseTo(verb, result);
    if (response === undefined) throw failureOf(result);
    return response;
  }

  header(revision: number): ResponseHeader {
    return this.#headers.of(revision);
  }

  renewed(leftMs?: number): Call {
    return new ClientCall(this.#options, this.#headers, { ...this.#place, leftMs });
  }

  whenGone(listener: () => void): Cancel {
    return this.#place.whenGone?.(listener) ?? (() => undefined);
  }
}
