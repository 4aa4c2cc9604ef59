import { status } from '@grpc/grpc-js';
import { equalBytes } from '../../base/bytes.js';
import { deadlineMsMax, valueBytesMaxDefault } from '../../base/limits.js';
import { KVService, type RangeRequest } from '../../gen/etcdserverpb/kv.js';
import { LeaseService } from '../../gen/etcdserverpb/lease.js';
import { MaintenanceService } from '../../gen/etcdserverpb/maintenance.js';
import { WatchService } from '../../gen/etcdserverpb/watch.js';
import { ElectionService } from '../../gen/v3electionpb/election.js';
import { LockService } from '../../gen/v3lockpb/lock.js';
import { type OperationLimits, pageBytesMax } from '../../model/operations/limits.js';
import type { Call } from '../../rpc/call.js';
import { type Definition, EncodedMessage, type Method, stream, unary } from '../../rpc/method.js';
import { type ResponseKind, smallMessageBytes } from '../../rpc/response-budget.js';
import type { ClientWatches } from '../../rpc/retry/watches.js';
import type { Acceptor, Channel, ChannelHandler } from '../../rpc/streams/channel.js';
import { asOf } from '../../rpc/token-as-of.js';
import type { Metrics } from '../../telemetry/metrics.js';
import { authTranslations } from './auth.js';
import { EtcdCall, type EtcdContext, type Translation, translation } from './call.js';
import { type ClusterOptions, clusterTranslations } from './cluster.js';
import type { PreviousValues } from './deferred-events.js';
import { lengthOf, type Piece, partsOf } from './encoded.js';
import { EtcdError, endOfResumable, etcdError, toEtcdError } from './errors.js';
import { isOneKey } from './keys.js';
import { acceptKeepAlives, leaseTranslations } from './lease.js';
import { acceptObservers, lockTranslations } from './locks.js';
import { acceptSnapshots, type SaveBackup } from './maintenance.js';
import { callMetrics, MethodCounts } from './metrics.js';
import { range, rangeNow } from './range.js';
import { acceptRange, encodePart } from './range-stream.js';
import { lacksLeader } from './revision.js';
import { LeaderCheck } from './streams.js';
import { txn, txnOnlyReads } from './txn.js';
import { acceptWatches } from './watch-stream.js';
import { watchResponsePieces } from './watcher.js';
import { compact, deleteRange, put } from './writes.js';

export interface EtcdOptions {
  readonly cluster: ClusterOptions;
  readonly watches: ClientWatches;
  readonly save: SaveBackup;
  readonly metrics: Metrics;
  /** '' if this server has its copy and its vote, and at a separate proxy. */
  readonly whyUnready: () => string;
}

/** The methods of etcd's API that have a translation. gRPC and HTTP serve the same ones. */
export function etcdMethods(context: EtcdContext, options: EtcdOptions): readonly Method[] {
  const { cluster, watches, save, metrics } = options;
  // Each request of a stream has a deadline of its own.
  const begin = (token?: string): EtcdCall => new EtcdCall(context, token);
  const { clock, settings } = context;
  const beginLong = (token?: string): EtcdCall => begin(asOf(token, clock.wall()));
  const leader = new LeaderCheck(clock, begin);
  const led =
    <Response, Request>(accept: Acceptor<Response, Request>) =>
    (call: Call, channel: Channel<Response>) =>
      (requiresLeader(call) ? leader.required(accept) : accept)(channel);
  const translations = [
    rangeTranslation(options),
    translation(KVService.put, put),
    translation(KVService.deleteRange, deleteRange),
    { ...translation(KVService.txn, txn), onlyReads: txnOnlyReads },
    translation(KVService.compact, compact),
    ...leaseTranslations,
    ...authTranslations,
    ...clusterTranslations(cluster),
    ...lockTranslations(watches),
  ];
  const counted = [
    ...translations.map((each) => unaryMethod(context, each)),
    streamMethod({ ...KVService.rangeStream, responseSerialize: encodePart }, (call, channel) =>
      acceptRange(EtcdCall.of(context, call), channel, call, clock),
    ),
    streamMethod(
      { ...WatchService.watch, responsePieces: watchResponsePieces },
      (call, channel) => {
        const previousValues = previousValuesFor(context, call, asOf(channel.token, clock.wall()));
        const accept = acceptWatches({ watches, clock, begin, settings, previousValues });
        return led(accept)(call, channel);
      },
    ),
    streamMethod(LeaseService.leaseKeepAlive, (call, channel) => {
      const renewal = (token?: string): EtcdCall => new EtcdCall(context, token, undefined, call);
      return led(acceptKeepAlives(renewal, clock))(call, channel);
    }),
    streamMethod(MaintenanceService.snapshot, led(acceptSnapshots(beginLong, save))),
    streamMethod(ElectionService.observe, led(acceptObservers(begin, watches))),
  ];
  callMetrics(
    metrics,
    counted.map(({ counts }) => counts),
  );
  return counted.map(({ method }) => method);
}

/** Undefined: the transport of this watch can't send a message in parts. */
function previousValuesFor(
  context: EtcdContext,
  call: Call,
  token: string | undefined,
): PreviousValues | undefined {
  if (call.transport !== 'grpc') return undefined;
  return {
    begin: () => new EtcdCall(context, token, deadlineMsMax, call),
    reserve: (bytes) =>
      call.connection.account.responses.streams.reserve(call, bytes, deadlineMsMax),
  };
}

const probedKey = Buffer.from('health');

/**
 * `etcdctl endpoint health` sends nothing but a strong get of the key `health`. A server that is not ready refuses this get, as etcd
 * refuses all of them. A client that really wants the key tries another server.
 */
function rangeTranslation({ whyUnready }: EtcdOptions): Translation {
  const checked = (request: RangeRequest): RangeRequest => {
    const isProbe =
      equalBytes(request.key, probedKey) && isOneKey(request) && !request.serializable;
    const why = isProbe ? whyUnready() : '';
    if (why !== '') throw new EtcdError(status.UNAVAILABLE, `etcdserver: ${why}`);
    return request;
  };
  return {
    ...translation(KVService.range, (call, request) => range(call, checked(request))),
    runNow: (call, request) => rangeNow(call, checked(request as RangeRequest)),
    onlyReads: () => true,
  };
}

/** Calls that wait for other clients. */
const waitingPaths: ReadonlySet<string> = new Set([
  LockService.lock.path,
  ElectionService.campaign.path,
]);

/** Streams that clients open again when they end. */
const resumedPaths: ReadonlySet<string> = new Set([
  WatchService.watch.path,
  LeaseService.leaseKeepAlive.path,
  ElectionService.observe.path,
]);

interface Counted {
  readonly method: Method;
  readonly counts: MethodCounts;
}

/** Clients say in a header whether a call is to end without a leader. */
function requiresLeader(call: Call): boolean {
  return (call.header('hasleader') ?? call.header('grpc-metadata-hasleader')) === 'true';
}

/** A request that is too large is not decoded. A response is encoded here, so that the budget of the connection can count it. */
function unaryMethod(context: EtcdContext, translated: Translation): Counted {
  const { definition, run, runNow, onlyReads } = translated;
  const { clock, limits, handler } = context;
  const counts = new MethodCounts(definition);
  const requestBytesMax = requestBytesOf(limits);
  const refusal = (bytes: number): EtcdError => tooLarge(bytes, requestBytesMax);
  const requestDeserialize = (bytes: Buffer): unknown => {
    counts.receivedBytes += bytes.byteLength;
    if (bytes.byteLength > requestBytesMax) throw refusal(bytes.byteLength);
    return definition.requestDeserialize(bytes);
  };
  const kind: ResponseKind<object, EncodedMessage> = {
    encode: (response) => messageOf(definition, response),
    bytesOf: ({ heldBytes }) => heldBytes,
    smallBytes: smallMessageBytes,
    isPredictable: false,
    isWrite: false,
  };
  const respond = async (call: Call, request: unknown): Promise<EncodedMessage> => {
    const { responses } = call.connection.account;
    if (waitingPaths.has(definition.path)) call.lasts();
    if (
      requiresLeader(call) &&
      handler.isStalled &&
      (await lacksLeader(EtcdCall.of(context, call)))
    ) {
      throw etcdError('noLeader');
    }
    if (onlyReads?.(request) === true) {
      return await responses.load(call, call.leftMs, kind, (memory) =>
        run(EtcdCall.of(context, call, memory), request),
      );
    }
    const response = kind.encode(await run(EtcdCall.of(context, call), request));
    responses.charge(call, response.heldBytes);
    return response;
  };
  const succeeded = (response: EncodedMessage, startedAt: number): EncodedMessage => {
    counts.sentBytes += response.bytes;
    counts.ended(status.OK);
    counts.seconds.observe((clock.monotonic() - startedAt) / 1_000);
    return response;
  };
  const failed = (thrown: unknown, startedAt: number): Promise<never> => {
    const error = toEtcdError(thrown);
    counts.ended(error.code);
    counts.seconds.observe((clock.monotonic() - startedAt) / 1_000);
    return Promise.reject(error);
  };
  const serve = (call: Call, request: unknown): EncodedMessage | Promise<EncodedMessage> => {
    const startedAt = clock.monotonic();
    counts.started += 1;
    try {
      const found = runNow?.(EtcdCall.of(context, call), request);
      if (found !== undefined) return succeeded(kind.encode(found), startedAt);
    } catch (thrown) {
      return failed(thrown, startedAt);
    }
    return respond(call, request).then(
      (response) => succeeded(response, startedAt),
      (thrown: unknown) => failed(thrown, startedAt),
    );
  };
  const limit = { bytesMax: requestBytesMax + overheadBytes, refusal };
  return { method: unary({ ...definition, requestDeserialize }, serve, limit), counts };
}

function streamMethod<Request, Response>(
  definition: Definition<Request, Response>,
  accept: (call: Call, channel: Channel<Response>) => ChannelHandler<Request>,
): Counted {
  const counts = new MethodCounts(definition as Definition);
  const requestDeserialize = (bytes: Buffer): Request => {
    counts.receivedBytes += bytes.byteLength;
    return definition.requestDeserialize(bytes);
  };
  const responseSerialize = (response: Response): Buffer => {
    const bytes = definition.responseSerialize(response);
    counts.sentBytes += bytes.byteLength;
    return bytes;
  };
  const sized = { ...definition, requestDeserialize, responseSerialize };
  const method = stream(sized, (call, channel) => {
    counts.started += 1;
    call.whenGone(() => counts.ended(statusOf(call)));
    return accept(call, channel);
  });
  const errorOf = resumedPaths.has(definition.path) ? endOfResumable : undefined;
  return { method: { ...method, errorOf }, counts };
}

function statusOf({ ending }: Call): status {
  if (ending === undefined) return status.CANCELLED;
  return ending === 'complete' ? status.OK : toEtcdError(ending).code;
}

/** Bytes that etcd takes from the network beyond its largest request. */
const overheadBytes = 512 << 10;

/** Without its own flag a request may be as large as a value, and never less than etcd's default. */
function requestBytesOf({ maxRequestBytes, valueBytesMax }: OperationLimits): number {
  return maxRequestBytes ?? Math.max(valueBytesMax, valueBytesMaxDefault);
}

function tooLarge(bytes: number, requestBytesMax: number): EtcdError {
  const receivedBytesMax = requestBytesMax + overheadBytes;
  if (bytes <= receivedBytesMax) return etcdError('tooLarge');
  const message = `grpc: received message larger than max (${bytes} vs. ${receivedBytesMax})`;
  return new EtcdError(status.RESOURCE_EXHAUSTED, message);
}

/** gRPC's limit for one message. */
const messageBytesMax = 2 ** 31 - 1;
/** Above this size a copy of the pieces costs more than sending them one by one. */
const joinedBytesMax = 64 << 10;

/** The length of a list leaves first, then each page when the client has taken the one before. */
function messageOf({ responseSerialize }: Definition, response: object): EncodedMessage {
  if (!Array.isArray(response)) {
    const whole = responseSerialize(response);
    return new EncodedMessage(whole.length, whole);
  }
  const pieces: readonly Piece[] = response;
  const bytes = lengthOf(pieces);
  if (bytes > messageBytesMax) {
    const message = `the answer has ${bytes} bytes, and gRPC takes ${messageBytesMax}: set a limit`;
    throw new EtcdError(status.RESOURCE_EXHAUSTED, message);
  }
  const loaded = pieces.filter((piece) => piece instanceof Uint8Array);
  if (loaded.length === pieces.length && bytes <= joinedBytesMax) {
    return new EncodedMessage(bytes, Buffer.concat(loaded));
  }
  const heldBytes = Math.min(bytes, lengthOf(loaded) + 2 * pageBytesMax);
  return new EncodedMessage(bytes, partsOf(pieces), heldBytes);
}
