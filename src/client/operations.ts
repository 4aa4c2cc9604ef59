import type { MethodDefinition } from '@grpc/grpc-js';
import { noBytes } from '../base/bytes.js';
import { type Clock, waitAtMost } from '../base/clock.js';
import { KeychainError, overloaded } from '../base/errors.js';
import { deadlineMsDefault, deadlineMsMax, messageBytesMax } from '../base/limits.js';
import { checkedSize } from '../base/message-check.js';
import type { Random } from '../base/random.js';
import type { GetRequest, GetResponse, OperationResult } from '../gen/keychaindb/v1/kv.js';
import { Operation } from '../gen/keychaindb/v1/kv.js';
import {
  askedOf,
  isLongRead,
  isRead,
  responseTo,
  withRequestId,
} from '../model/operations/lookup.js';
import type { Asked, RequestOf, ResponseOf, Verb } from '../model/operations/operation.js';
import type { SecureConnector } from '../net/tls/secure-connector.js';
import { WriteIds } from '../rpc/retry/request-ids.js';
import type { LastCluster } from '../rpc/retry/watches.js';
import { fromOperationError } from '../rpc/streams/operation-error.js';
import { parseTraceparent } from '../rpc/streams/trace-context.js';
import { type AttemptResult, isFailed, runOperation } from './attempts.js';
import { Score } from './balancer.js';
import { unlessAborted } from './cancellation.js';
import { Endpoint } from './endpoint.js';
import type { ConnectOptions, OperationOptions } from './keychain-client.js';
import { operationOverheadBytes, operationsMax, watchStartMs } from './limits.js';
import { Login } from './login.js';
import { lost, SessionCall } from './operation-stream.js';
import { ProxyConnection } from './proxy-connection.js';
import { ReadServers, type Target } from './read-servers.js';
import { Rotation } from './rotation.js';

export interface OperationsParts {
  readonly addresses: readonly string[];
  /** Undefined: without TLS. */
  readonly connector: SecureConnector | undefined;
  readonly clock: Clock;
  readonly random: Random;
}

type Result = OperationResult['result'];
/** Turns the result of an attempt into its answer or its refusal. */
type ResultReader<Response> = (result: Result) => AttemptResult<Response>;

/** Runs the operations of a client as its user: gives each write an id, and chooses the server of each attempt. */
export class Operations {
  readonly clock: Clock;
  /** The given endpoints. The current one is used until it fails. */
  readonly targets: Rotation<Target>;
  /** Undefined: the client has no user. */
  readonly login: Login | undefined;
  readonly lastCluster: LastCluster = { id: undefined };
  readonly #timeoutMs: number;
  /** Undefined: reads go to the current endpoint too. */
  readonly #readServers: ReadServers | undefined;
  readonly #writeIds: WriteIds;
  /** Operations that wait for their answer. */
  #waiting = 0;
  readonly #closing = new AbortController();
  /** Pending while a watch "from now on" is about to begin. */
  #barrier: Promise<unknown> | undefined;

  constructor(options: ConnectOptions, { addresses, connector, clock, random }: OperationsParts) {
    const { user, password = '', spreadReads = true, discover = true } = options;
    this.clock = clock;
    this.#timeoutMs = options.timeoutMs ?? deadlineMsDefault;
    this.#writeIds = new WriteIds(random.bytes(16));
    if (user !== undefined) {
      const asked = askedOf('login', { user, password, key: noBytes, local: false });
      this.login = new Login(() => this.#send(asked, {}, readerOf('login')), clock, this.closed);
    }
    const token = this.login?.token;
    const targetAt = (address: string, isLearned: boolean): Target => {
      const connection = new ProxyConnection(address, clock, connector, isLearned);
      const endpoint = new Endpoint({
        connection,
        clock,
        random,
        token,
        lastCluster: this.lastCluster,
      });
      return { connection, endpoint, score: new Score() };
    };
    const given = new Rotation(addresses.map((address) => targetAt(address, false)));
    const learn = discover ? (address: string): Target => targetAt(address, true) : undefined;
    const hasTls = connector !== undefined;
    this.targets = given;
    if (spreadReads)
      this.#readServers = new ReadServers({ clock, random, given, hasTls, token, learn });
  }

  /** May throw what it would reject with. */
  run<V extends Verb>(
    verb: V,
    request: RequestOf<V>,
    options: OperationOptions = {},
  ): Promise<ResponseOf<V>> {
    return this.asUser(
      () => this.#sendInOrder(askedOf(verb, request), options, readerOf(verb)),
      options,
    );
  }

  /** Like `run`, but an absent key is no error. */
  get(request: GetRequest, options: OperationOptions): Promise<GetResponse | undefined> {
    return this.asUser(() => this.#sendInOrder(askedOf('get', request), options, readGet), options);
  }

  /** Calls a method of another service on the endpoint's connection; only for methods that may safely be repeated. */
  call<Request, Response>(
    method: MethodDefinition<Request, Response>,
    request: Request,
    options?: OperationOptions,
  ): Promise<Response> {
    const { targets } = this;
    let newest = targets.current;
    return this.asUser(
      () =>
        runOperation<Response>(this.clock, {
          kind: 'read',
          signal: options?.signal,
          whySilent: this.whySilent,
          timeoutMs: this.timeoutOf(options),
          isPatient: targets.all.length === 1,
          attempt: (remainingMs, ended) => {
            const target = targets.current;
            newest = target;
            void target.connection
              .attempt(method, request, remainingMs, this.login?.token())
              .then((result) => {
                if (isFailed(result)) targets.leave(target);
                ended(result);
              });
            return () => false;
          },
          leave: () => targets.leave(newest),
        }),
      options,
    );
  }

  asUser<Response>(work: () => Promise<Response>, options?: OperationOptions): Promise<Response> {
    const { login, clock } = this;
    if (login === undefined) return work();
    // Calls share a login, which has the client's timeout. A call with a longer one waits for as many logins as fit.
    const lastLoginAt = clock.monotonic() + this.timeoutOf(options) - this.timeoutOf();
    const stillWaits = (): boolean => clock.monotonic() < lastLoginAt && !options?.signal?.aborted;
    return login.during(work, stillWaits, options?.signal);
  }

  /** Aborted when the client is closed. */
  get closed(): AbortSignal {
    return this.#closing.signal;
  }

  /** Has any of the given endpoints ever answered? */
  get hasReached(): boolean {
    return this.targets.all.some(({ connection }) => connection.hasAnswered);
  }

  readonly whySilent = (): Error =>
    new Error(this.targets.all.map(({ connection }) => connection.whySilent).join('; '));

  /** Watches have a stream of their own. Later operations wait until one has begun, or it could miss a write that follows its call. */
  holdUntil(begun: Promise<void>): void {
    const barrier = Promise.all([this.#barrier, waitAtMost(this.clock, watchStartMs, begun)]).then(
      () => {
        if (this.#barrier === barrier) this.#barrier = undefined;
      },
    );
    this.#barrier = barrier;
  }

  timeoutOf({ timeoutMs }: OperationOptions = {}): number {
    return Math.min(timeoutMs ?? this.#timeoutMs, deadlineMsMax);
  }

  close(): void {
    this.#closing.abort();
    for (const { endpoint, connection } of this.targets.all) {
      endpoint.close();
      connection.close();
    }
    this.#readServers?.close();
  }

  #sendInOrder<Response>(
    asked: Asked,
    options: OperationOptions,
    read: ResultReader<Response>,
  ): Promise<Response> {
    const { clock } = this;
    const barrier = this.#barrier;
    if (barrier === undefined) return this.#send(asked, options, read);
    const timeoutMs = Math.max(0, this.timeoutOf(options));
    const deadline = clock.monotonic() + timeoutMs;
    return unlessAborted(options.signal, () => waitAtMost(clock, timeoutMs / 2, barrier)).then(() =>
      this.#send(asked, { ...options, timeoutMs: deadline - clock.monotonic() }, read),
    );
  }

  #loginWithin(timeoutMs: number): ((refusal: KeychainError) => Promise<void>) | undefined {
    const { login, clock } = this;
    if (login === undefined) return undefined;
    const deadline = clock.monotonic() + timeoutMs;
    return login.forWriteInDoubt(() => clock.monotonic() < deadline);
  }

  /** Each attempt goes on the stream of the current endpoint, or for a spread read on that of the chosen server. */
  #send<Response>(
    asked: Asked,
    options: OperationOptions,
    read: ResultReader<Response>,
  ): Promise<Response> {
    const { clock, targets } = this;
    const timeoutMs = this.timeoutOf(options);
    const trace = parseTraceparent(options.traceparent ?? undefined);
    const bytes =
      checkedSize(Operation, { id: 0, timeoutMs: 0, trace, operation: asked }) +
      operationOverheadBytes;
    checkLimits(bytes, this.#waiting);
    let id = isRead(asked) ? undefined : this.#writeIds.take();
    this.#waiting += 1;
    const servers = this.#readServers?.admits(asked, bytes) ? this.#readServers : undefined;
    /** One for each attempt of a spread read. */
    const scores: Score[] = [];
    let newest: { readonly target: Target; readonly call: SessionCall } | undefined;
    return runOperation(clock, {
      kind: id === undefined ? 'read' : 'write',
      isLong: isLongRead(asked),
      signal: options.signal,
      whySilent: this.whySilent,
      timeoutMs,
      isPatient: targets.all.length === 1 && servers?.hasLearned !== true,
      isSpread: servers !== undefined,
      attempt: (remainingMs, ended) => {
        const now = clock.monotonic();
        // After a learned server comes a given one, which has the last word on every refusal.
        const chosen = newest?.target.connection.isLearned ? undefined : servers?.choose(now);
        const target = chosen ?? targets.current;
        const score = servers && target.score;
        const sent = isRead(asked) ? asked : withRequestId(asked, id?.request);
        const call = new SessionCall(sent, trace, bytes, now + remainingMs, (end) => {
          const result = end.type === 'heard' ? read(end.result) : end;
          if (result.type === 'answered') score?.answered(now, clock.monotonic());
          else score?.failed();
          if (isFailed(result)) targets.leave(target);
          ended(result.type !== 'answered' && target.connection.isLearned ? lost : result);
        });
        newest = { target, call };
        if (score !== undefined) scores.push(score);
        score?.sent(now);
        target.endpoint.send(call);
        return () => target.endpoint.abandon(call);
      },
      leave: () => {
        if (newest === undefined) return;
        scores.at(-1)?.failed();
        targets.leave(newest.target);
        newest.target.endpoint.doubt(newest.call);
      },
      renew: () => {
        if (id === undefined || !this.#writeIds.canRenew(id)) return false;
        id = this.#writeIds.renew(id);
        return true;
      },
      logIn: id && this.#loginWithin(timeoutMs),
      settled: () => {
        for (const score of scores) score.ended();
        if (id !== undefined) this.#writeIds.done(id);
        this.#waiting -= 1;
      },
    });
  }
}

/** Throws if an operation can't be sent at all. A message that is too large would end the stream for all operations. */
function checkLimits(bytes: number, operations: number): void {
  if (bytes > messageBytesMax) {
    const metadata = { limit: String(messageBytesMax), actual: String(bytes), flag: '' };
    const message = `key and value need ${bytes} bytes and a message has at most ${messageBytesMax}`;
    throw new KeychainError('VALUE_TOO_LARGE', message, metadata);
  }
  if (operations >= operationsMax) {
    const message = `${operations} operations wait for their answer and the limit is ${operationsMax}`;
    throw overloaded(message, operations, operationsMax);
  }
}

const absent: AttemptResult<undefined> = { type: 'answered', response: undefined };

/** The answer is undefined if the key is absent. */
function readGet(result: Result): AttemptResult<GetResponse | undefined> {
  if (result?.$case === 'get') return { type: 'answered', response: owned(result.value) };
  if (result?.$case === 'error' && result.value.reason === 'KEY_NOT_FOUND') return absent;
  return refusedBy(result);
}

function readerOf<V extends Verb>(verb: V): ResultReader<ResponseOf<V>> {
  return (result) => {
    const response = responseTo(verb, result);
    return response === undefined ? refusedBy(result) : { type: 'answered', response };
  };
}

/** Copies a value that is a small piece of a large message: otherwise the value would keep the whole message in memory. */
function owned(response: GetResponse): GetResponse {
  const { value } = response;
  if (value.byteLength * 2 >= value.buffer.byteLength) return response;
  return { ...response, value: Buffer.from(value) };
}

function refusedBy(result: Result): AttemptResult<never> {
  if (result?.$case === 'error')
    return { type: 'refused', error: fromOperationError(result.value) };
  const message = 'the proxy answered another operation than was asked';
  return { type: 'refused', error: new KeychainError('INTERNAL', message) };
}
