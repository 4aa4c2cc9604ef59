import { status } from '@grpc/grpc-js';
import { noBytes } from '../base/bytes.js';
import type { Clock } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { type OperationLimits, pageBytesMax } from '../data/limits.js';
import { KVService, type RangeRequest, type RangeStreamResponse } from '../gen/etcdserverpb/kv.js';
import { LeaseService } from '../gen/etcdserverpb/lease.js';
import { MaintenanceService } from '../gen/etcdserverpb/maintenance.js';
import { WatchService } from '../gen/etcdserverpb/watch.js';
import { ElectionService } from '../gen/v3electionpb/election.js';
import type { Watching } from '../retry/watches.js';
import type { Call } from '../rpc/call.js';
import { type Definition, EncodedMessage, type Method, stream, unary } from '../rpc/method.js';
import type { Acceptor, Channel, ChannelHandler } from '../wire/channel.js';
import type { Call as EtcdCall } from './call.js';
import type { Calls } from './client-call.js';
import { type ClusterOptions, clusterCalls } from './cluster.js';
import { acceptObservers } from './election.js';
import { lengthOf, type Piece, partsOf } from './encoded.js';
import { EtcdError, etcdError, toEtcdError, toStreamError } from './errors.js';
import { acceptKeepAlives } from './keep-alive-stream.js';
import { LeaderCheck } from './leader-check.js';
import { lockCalls } from './lock-calls.js';
import { rangeStream } from './range-stream.js';
import { sizeFault } from './request-size.js';
import { lacksLeader } from './revision.js';
import { acceptSnapshots, type SaveBackup } from './snapshot.js';
import { type UnaryCall, unaryCalls } from './unary-calls.js';
import { acceptWatches } from './watch-stream.js';

export interface EtcdOptions {
  readonly clock: Clock;
  readonly limits: OperationLimits;
  readonly cluster: ClusterOptions;
  readonly watches: Watching;
  readonly save: SaveBackup;
  readonly progressNotifyMs?: number | undefined;
}

/** The methods of etcd's API that have a translation. gRPC and HTTP serve the same ones. */
export function etcdMethods(calls: Calls, options: EtcdOptions): readonly Method[] {
  const { clock, watches, progressNotifyMs, save } = options;
  /** For the requests of a stream: each has a deadline of its own. */
  const begin = (token: string | undefined): EtcdCall =>
    calls.begin({ leftMs: undefined, trace: noBytes, token, address: '' });
  const leader = new LeaderCheck(clock, () => begin(undefined));
  /** Clients say in a header whether a stream is to end without a leader. */
  const led = <Request, Response>(
    definition: Definition<Request, Response>,
    accept: Acceptor<Response, Request>,
  ): Method =>
    stream(definition, (call, channel) =>
      (call.header('hasleader') === 'true' ? leader.required(accept) : accept)(channel),
    );
  const translations = [...unaryCalls, ...clusterCalls(options.cluster), ...lockCalls(watches)];
  return [
    ...translations.map((translation) => unaryMethod(calls, translation, options.limits)),
    stream(KVService.rangeStream, (call, channel) => acceptRange(beginCall(calls, call), channel)),
    led(WatchService.watch, acceptWatches({ watches, clock, begin, progressNotifyMs })),
    led(LeaseService.leaseKeepAlive, acceptKeepAlives(begin)),
    led(MaintenanceService.snapshot, acceptSnapshots(begin, save)),
    led(ElectionService.observe, acceptObservers({ watches, begin })),
  ];
}

function beginCall(calls: Calls, call: Call): EtcdCall {
  return calls.begin({
    leftMs: call.leftMs,
    trace: call.trace,
    token: call.token,
    address: call.authority,
    hasTls: call.connection.peer.hasTls,
    whenGone: (listener) => call.whenGone(listener),
  });
}

/** A request that is too large is not decoded. A response is encoded here, so that the budget of the connection can count it. */
function unaryMethod(calls: Calls, { method, run }: UnaryCall, limits: OperationLimits): Method {
  const requestDeserialize = (bytes: Buffer): unknown => {
    const fault = sizeFault(bytes.byteLength, limits);
    if (fault !== undefined) throw fault;
    return method.requestDeserialize(bytes);
  };
  // Only a range may run again, if its response finds no memory.
  const isRange = method.path === KVService.range.path;
  return unary({ ...method, requestDeserialize }, async (call, request) => {
    const { budget } = call.connection;
    const answer = async (): Promise<EncodedMessage> =>
      messageOf(method, await run(beginCall(calls, call), request));
    try {
      if (call.header('hasleader') === 'true' && (await lacksLeader(beginCall(calls, call)))) {
        throw etcdError('noLeader');
      }
      if (isRange) return await budget.load(call, answer);
      const response = await answer();
      if (budget.charge(call, response)) return response;
      throw new KeychainError(
        'OUTCOME_UNKNOWN',
        'the call has run, and its response finds no memory',
      );
    } catch (thrown) {
      throw toEtcdError(thrown);
    }
  });
}

/** gRPC's limit for one message. */
const messageBytesMax = 2 ** 31 - 1;
/** Above this size a copy of the pieces costs more than sending them one by one. */
const joinedBytesMax = 64 << 10;

/** The length of a list leaves first, then each page when the client has taken the one before. */
function messageOf({ responseSerialize }: Definition, response: object): EncodedMessage {
  const pieces: readonly Piece[] = Array.isArray(response)
    ? response
    : [responseSerialize(response)];
  const bytes = lengthOf(pieces);
  if (bytes > messageBytesMax) {
    const message = `the answer has ${bytes} bytes, and gRPC takes ${messageBytesMax}: set a limit`;
    throw new EtcdError(status.RESOURCE_EXHAUSTED, message);
  }
  const loaded = pieces.filter((piece) => piece instanceof Uint8Array);
  if (loaded.length < pieces.length || (pieces.length > 1 && bytes > joinedBytesMax)) {
    const heldBytes = Math.min(bytes, lengthOf(loaded) + 2 * pageBytesMax);
    return new EncodedMessage(bytes, partsOf(pieces), heldBytes);
  }
  return new EncodedMessage(
    bytes,
    loaded.length === 1 && loaded[0] ? loaded[0] : Buffer.concat(loaded),
  );
}

/** Reads the next part of a range when the client has taken the one before. */
function acceptRange(
  call: EtcdCall,
  channel: Channel<RangeStreamResponse>,
): ChannelHandler<RangeRequest> {
  const send = async (request: RangeRequest): Promise<void> => {
    for await (const part of rangeStream(call, request)) {
      if (!channel.send(part)) return;
      await channel.drained();
    }
    channel.close('the range is complete');
  };
  const ignore = (): void => undefined;
  return {
    message: (request) =>
      void send(request).catch((thrown: unknown) =>
        channel.close('the range failed', toStreamError(thrown)),
      ),
    finished: ignore,
    drain: ignore,
    closed: ignore,
  };
}
