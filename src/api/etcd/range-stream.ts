import { status } from '@grpc/grpc-js';
import { noBytes } from '../../base/bytes.js';
import type { Clock } from '../../base/clock.js';
import { encoded } from '../../base/message-writer.js';
import {
  RangeRequest_SortOrder as Order,
  type RangeRequest,
  RangeResponse,
  type RangeStreamResponse,
  RangeRequest_SortTarget as Target,
} from '../../gen/etcdserverpb/kv.js';
import { pageBytesMax } from '../../model/operations/limits.js';
import type { Call } from '../../rpc/call.js';
import { stallMsMax } from '../../rpc/response-budget.js';
import type { Channel, ChannelHandler } from '../../rpc/streams/channel.js';
import type { EtcdCall } from './call.js';
import { asField } from './encoded.js';
import { EtcdError, failStream } from './errors.js';
import { isOneKey } from './keys.js';
import { smallRange } from './range.js';
import { checkRange, hasFilters, hasMore, Pages, planOf } from './range-plan.js';
import { headerOf, newestRevision, type ReadOptions, serializable } from './revision.js';
import { encodedKeys } from './selection.js';

/** Keys in the first part: the client can begin early. */
const firstMax = 10;

/** A message of the stream, with further keys as a node has encoded them. */
export interface RangePart extends RangeStreamResponse {
  readonly kvs?: Uint8Array;
}

export function encodePart({ rangeResponse = noKeys, kvs = noBytes }: RangePart): Buffer {
  return Buffer.concat(asField(1, [encoded(RangeResponse, rangeResponse), kvs]));
}

const noKeys = RangeResponse.decode(noBytes);

/**
 * A range in parts, which show one state. The last part has the header and the count, beside its keys: the API server of Kubernetes stops
 * reading at the last key that it asked for.
 */
export async function* rangeStream(
  call: EtcdCall,
  request: RangeRequest,
): AsyncGenerator<RangePart, void> {
  checkStream(request);
  // The parts that have left cannot be taken back, so the way to read is chosen with the first one.
  const begin = <Result>(read: (how: ReadOptions) => Promise<Result>): Promise<Result> =>
    request.serializable ? serializable(call, read, request.revision) : read({});
  if (request.countOnly || isOneKey(request)) {
    yield { rangeResponse: await begin((how) => smallRange(call, request, how)) };
    return;
  }
  const plan = { ...planOf(request), isEncoded: true };
  let { pages, page, header } = await begin(async (how) => {
    const newest = request.revision > 0 ? await newestRevision(call, how) : 0;
    const pages = new Pages(call, request, how);
    const page = await pages.next(plan, firstMax);
    return { pages, page, header: headerOf(call, Math.max(newest, page.revision), how) };
  });
  const { count } = page;
  for (; !pages.isDone; page = await pages.next(plan)) {
    yield { rangeResponse: noKeys, kvs: encodedKeys(page) };
  }
  const more = hasMore(request, count, count);
  yield { rangeResponse: { header, kvs: [], more, count }, kvs: encodedKeys(page) };
}

function checkStream(request: RangeRequest): void {
  checkRange(request);
  const { sortOrder, sortTarget } = request;
  if (sortOrder === Order.DESCEND || sortTarget !== Target.KEY) {
    throw notOffered('RangeStream does not support custom sort orders');
  }
  if (hasFilters(request)) throw notOffered('RangeStream does not support revision filters');
}

function notOffered(message: string): EtcdError {
  return new EtcdError(status.UNIMPLEMENTED, message);
}

/** Reads the next part of a range when the client has taken the one before, and the budget has memory for a page. */
export function acceptRange(
  call: EtcdCall,
  channel: Channel<RangePart>,
  origin: Call,
  clock: Clock,
): ChannelHandler<RangeRequest> {
  const send = async (request: RangeRequest): Promise<void> => {
    let parts: ReturnType<typeof rangeStream> | undefined;
    for (let isLast = false; !isLast;) {
      const release = await origin.connection.account.responses.streams.reserve(
        call,
        pageBytesMax,
        call.leftMs,
      );
      try {
        // The default timeout of an operation begins after the wait.
        parts ??= rangeStream(call.renewed(call.leftMs), request);
        const { value: part } = await parts.next();
        if (!part || !channel.send(part)) return;
        isLast = part.rangeResponse?.header !== undefined;
        const cancel = clock.after(stallMsMax, () => origin.reset());
        await channel.drained();
        cancel();
      } finally {
        release();
      }
    }
    channel.close('the range is complete');
  };
  const ignore = (): void => undefined;
  return {
    message: (request) => void send(request).catch((thrown) => failStream(channel, thrown)),
    finished: ignore,
    drain: ignore,
    closed: ignore,
  };
}
