import { equalBytes } from '../base/bytes.js';
import type { Clock } from '../base/clock.js';
import { reasonStatus } from '../base/errors.js';
import { keyText } from '../base/key-text.js';
import { LineLimit } from '../base/line-limit.js';
import { escaped } from '../base/terminal-text.js';
import type { KeyChange, Operation, OperationResult, WatchStart } from '../gen/keychaindb/v1/kv.js';
import {
  answerBytesOf,
  type Extent,
  extentOf,
  firstKeyOf,
  requestBytesOf,
} from '../model/operations/extent.js';
import { endOf } from '../model/operations/key-range.js';
import { isRead } from '../model/operations/lookup.js';
import type { Asked } from '../model/operations/operation.js';
import { type Call, type CallSum, type Connection, hostOf } from '../rpc/call.js';
import type { Method, StreamMethod, UnaryMethod } from '../rpc/method.js';
import { noWeights, type Weights } from '../telemetry/heavy-hitters.js';
import { clientId, type NamedClient, prefixOf, type RecentLoad } from '../telemetry/load.js';
import type { Attributes } from '../telemetry/span.js';
import { claimedUser } from './login/audit.js';

/** Who sent a request, which keys it named, and its size. It has no value. */
export interface RequestFields {
  /** host:port. */
  readonly client: string;
  readonly user?: string | undefined;
  readonly certificate?: string | undefined;
  readonly key?: string;
  readonly prefix?: string;
  readonly from?: string;
  /** '': through the last key. */
  readonly to?: string;
  readonly bytes: number;
}

export interface SlowRequest extends RequestFields {
  readonly verb: string;
  readonly ms: number;
  /** '' if the request succeeded. */
  readonly reason: string;
  /** Slow requests since the last reported one that were not reported. */
  readonly unsaid: number;
}

export interface ClientMeterOptions {
  readonly load: RecentLoad;
  readonly clock: Pick<Clock, 'monotonic'>;
  readonly slowMs: number;
  /** Spans leave the server, so with --authors=false they name no client. */
  readonly isAnonymousInSpans?: boolean;
  slow(request: SlowRequest, kind: 'read' | 'write'): void;
}

/** Bytes of a key, and characters of a name, that are shown: the client chooses both. */
const shownMax = 128;
/** A call that goes on is counted in steps of this many milliseconds. */
const uncountedMsMax = 500;

/** These streams carry operations, which count by themselves. */
const ofOperations = /\/(Session|RangeStream)$/;
/** These calls wait for other clients, which is no work. */
const ofWaiters = /\/(Lock|Campaign)$/;

/** Counts the requests of clients for `keychaindb top`, and reports the slow ones. A get or a put causes no allocation here. */
export class ClientMeter {
  readonly #options: ClientMeterOptions;
  readonly #lines = new LineLimit();
  /** The last caller on each connection. */
  readonly #callers = new WeakMap<Connection, { token: string | undefined; client: NamedClient }>();
  /** Reused for each request. */
  readonly #weights = noWeights();

  constructor(options: ClientMeterOptions) {
    this.#options = options;
  }

  /** An operation of a client is over. @param now monotonic milliseconds */
  answered(call: Call, operation: Operation, answer: Answered, ms: number, now: number): void {
    const { operation: asked } = operation;
    const { sum } = call;
    const reason = reasonOf(answer);
    const bytes = requestBytesOf(asked) + answerBytesOf(answer);
    const isSlow = ms >= this.#options.slowMs;
    if (sum !== undefined && !sum.isOver) {
      if (extentOf(sum.asked) === undefined) sum.asked = asked;
      sum.bytes += bytes;
      sum.operationMs += ms;
      sum.reason = reason;
      sum.hasSlowWrite ||= isSlow && !isRead(asked);
      this.#countSoFar(call, sum, now);
      return;
    }
    // The later pages of a large response are read after the end of its call.
    const requests = sum === undefined ? 1 : 0;
    const client = this.#clientOf(call, operation.token, reason);
    this.#add(client, extentOf(asked), this.#weigh(requests, bytes, ms), now);
    // `ProxyTracing` reports a slow write, with its trace.
    if (!isSlow || !isRead(asked) || !this.#mayReport(asked, now)) return;
    this.#report(asked.$case, asked, fieldsOf(call, client, asked, bytes), ms, reason);
  }

  /** A sort may run for minutes, and the operator looks for it meanwhile. */
  #countSoFar(call: Call, sum: CallSum, now: number): void {
    const ms = Math.min(sum.operationMs, now - sum.beganAt) - sum.countedMs;
    if (ms < uncountedMsMax) return;
    sum.countedMs += ms;
    const client = this.#clientOf(call, call.token, sum.reason);
    this.#add(client, extentOf(sum.asked), this.#weigh(0, 0, ms), now);
  }

  /** For the log line of a slow write. */
  describe(call: Call, { operation: asked, token }: Operation, answer: Answered): RequestFields {
    const client = this.#clientOf(call, token, reasonOf(answer));
    return fieldsOf(call, client, asked, requestBytesOf(asked) + answerBytesOf(answer));
  }

  /** For the span of a request. They name what `top` shows, so that its rows lead to traces. */
  attributes(
    call: Call,
    { operation: asked, token }: Partial<Operation>,
    answer: Answered,
  ): Attributes {
    const { address, user, certificate } = this.#clientOf(call, token, reasonOf(answer));
    const extent = extentOf(asked);
    const prefix = extent === undefined ? '' : prefixOf(firstKeyOf(extent));
    const attributes: Record<string, string> = {};
    if (prefix !== '') attributes['keychaindb.prefix'] = prefix;
    if (this.#options.isAnonymousInSpans) return attributes;
    attributes['client.address'] = address;
    if (user !== '') attributes['user.name'] = user;
    if (certificate !== '') attributes['keychaindb.certificate'] = certificate;
    return attributes;
  }

  /** A watch gets changes. They count for its prefix here, and for its client when the stream sends them. */
  told({ key, keys }: WatchStart, changes: readonly KeyChange[]): void {
    if (changes.length === 0) return;
    const { load, clock } = this.#options;
    let bytes = 0;
    for (const change of changes) bytes += bytesOfChange(change);
    load.addToPrefixes(firstKeyOf(keys ?? key), this.#weigh(0, bytes, 0), clock.monotonic());
  }

  /** Counts a stream as one request, and then the bytes that it sends. */
  opened(call: Call): void {
    const { load, clock } = this.#options;
    const client = this.#clientOf(call, call.token, '');
    load.addToClient(client, this.#weigh(1, 0, 0), clock.monotonic());
    call.onSent = (bytes) => load.addToClient(client, this.#weigh(0, bytes, 0), clock.monotonic());
  }

  /** The same methods, with their streams counted. */
  withStreams(methods: readonly Method[]): readonly Method[] {
    return methods.map((method) => (method.kind === 'stream' ? this.#stream(method) : method));
  }

  /** The same, for methods that make several operations of one call, and work between them. Such a call is one request. */
  withCalls(methods: readonly Method[]): readonly Method[] {
    return methods.map((each) => (each.kind === 'stream' ? this.#stream(each) : this.#unary(each)));
  }

  #stream(method: StreamMethod): StreamMethod {
    if (ofOperations.test(method.definition.path)) return method;
    const accept: StreamMethod['accept'] = (call, channel) => {
      this.opened(call);
      return method.accept(call, channel);
    };
    return { ...method, accept };
  }

  #unary(method: UnaryMethod): UnaryMethod {
    const { clock, slowMs } = this.#options;
    const verb = method.definition.path.slice(1);
    const waits = ofWaiters.test(verb);
    const ended = (call: Call, sum: CallSum): void => {
      const { asked, bytes, reason } = sum;
      const now = clock.monotonic();
      const ms = waits ? sum.operationMs : now - sum.beganAt;
      const client = this.#clientOf(call, call.token, reason);
      sum.isOver = true;
      // The call may last as long as its response, and must not keep the values of its request.
      sum.asked = undefined;
      this.#add(client, extentOf(asked), this.#weigh(1, bytes, ms - sum.countedMs), now);
      if (ms < slowMs || sum.hasSlowWrite || !this.#mayReport(asked, now)) return;
      this.#report(verb, asked, fieldsOf(call, client, asked, bytes), ms, reason);
    };
    const run: UnaryMethod['run'] = (call, request) => {
      const sum = emptySum(clock.monotonic());
      call.sum = sum;
      const response = method.run(call, request);
      if (response instanceof Promise) {
        const end = (): void => ended(call, sum);
        response.then(end, end);
      } else ended(call, sum);
      return response;
    };
    return { ...method, run };
  }

  #weigh(requests: number, bytes: number, milliseconds: number): Weights {
    const weights = this.#weights;
    weights.requests = requests;
    weights.bytes = bytes;
    weights.milliseconds = milliseconds;
    return weights;
  }

  #add(client: NamedClient, extent: Extent | undefined, weights: Weights, now: number): void {
    const { load } = this.#options;
    load.addToClient(client, weights, now);
    if (extent !== undefined) load.addToPrefixes(firstKeyOf(extent), weights, now);
  }

  /** A login waits for its turn by design, and the audit log has it. */
  #mayReport(asked: Asked | undefined, now: number): boolean {
    return asked?.$case !== 'login' && this.#lines.allows(now);
  }

  #report(
    verb: string,
    asked: Asked | undefined,
    fields: RequestFields,
    ms: number,
    reason: string,
  ): void {
    const request = { verb, ...fields, ms: Math.round(ms), reason };
    const kind = asked === undefined || isRead(asked) ? 'read' : 'write';
    this.#options.slow({ ...request, unsaid: this.#lines.takeUnsaid() }, kind);
  }

  /** Anybody can write a name into a token, so a token that a node has refused names nobody. */
  #clientOf({ connection }: Call, given: string | undefined, reason: string): NamedClient {
    const token = reason !== '' && reasonStatus(reason) === 'UNAUTHENTICATED' ? undefined : given;
    const last = this.#callers.get(connection);
    if (last !== undefined && last.token === token) return last.client;
    const { peer } = connection;
    const name = {
      address: hostOf(peer),
      user: nameText(claimedUser(token)),
      certificate: nameText(peer.identity?.commonName ?? ''),
    };
    const client = { ...name, id: clientId(name) };
    this.#callers.set(connection, { token, client });
    return client;
  }
}

type Answered = OperationResult['result'];

/** A get of an absent key is no failure. */
function reasonOf(result: Answered): string {
  if (result?.$case !== 'error' || result.value.reason === 'KEY_NOT_FOUND') return '';
  return result.value.reason;
}

function emptySum(beganAt: number): CallSum {
  return {
    beganAt,
    asked: undefined,
    bytes: 0,
    operationMs: 0,
    countedMs: 0,
    reason: '',
    hasSlowWrite: false,
    isOver: false,
  };
}

function bytesOfChange({ key, value, previous }: KeyChange): number {
  return key.length + value.length + (previous?.value.length ?? 0);
}

function fieldsOf(
  { connection }: Call,
  { user, certificate }: NamedClient,
  asked: Asked | undefined,
  bytes: number,
): RequestFields {
  const caller = { user: user || undefined, certificate: certificate || undefined };
  return { client: connection.peer.address, ...caller, ...keyFields(extentOf(asked)), bytes };
}

function keyFields(extent: Extent | undefined): Partial<RequestFields> {
  if (extent === undefined) return {};
  if (extent instanceof Uint8Array) return { key: shownKey(extent) };
  const { prefix, from, to } = extent;
  if (prefix.length > 0) return { prefix: shownKey(prefix) };
  const end = endOf(from);
  if (end !== undefined && equalBytes(end, to)) return { prefix: shownKey(from) };
  return { from: shownKey(from), to: shownKey(to) };
}

function shownKey(key: Uint8Array): string {
  return keyText(key.subarray(0, shownMax)) + (key.length > shownMax ? '…' : '');
}

function nameText(name: string): string {
  return escaped(name.slice(0, shownMax));
}
