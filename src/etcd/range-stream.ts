import { status } from '@grpc/grpc-js';
import type { Clock } from '../base/clock.js';
import { pageBytesMax } from '../data/limits.js';
import {
  RangeRequest_SortOrder as Order,
  type RangeRequest,
  type RangeStreamResponse,
  RangeRequest_SortTarget as Target,
} from '../gen/etcdserverpb/kv.js';
import type { Call as RpcCall } from '../rpc/call.js';
import { stallMsMax } from '../rpc/response-budget.js';
import type { Channel, ChannelHandler } from '../wire/channel.js';
import type { Call } from './call.js';
import { EtcdError, failStream } from './errors.js';
import { isOneKey } from './keys.js';
import { smallRange } from './range.js';
import { checkRange, hasFilters, Pages, planOf, shown } from './range-plan.js';
import { newestRevision, serializable, type Way } from './revision.js';

/** Keys in the first part: the client can begin early. */
const firstMax = 10;

/**
 * A range in parts, which show one state. The last part has the header and the count, beside its keys: the API server of Kubernetes stops
 * reading at the last key that it asked for.
 */
export async function* rangeStream(
  call: Call,
  request: RangeRequest,
): AsyncGenerator<RangeStreamResponse, void> {
  checkStream(request);
  // The parts that have left cannot be taken back, so the way is chosen before the first one.
  const choose = (way: Way) => newestRevision(call, way).then(() => way.local === true);
  const way = { local: request.serializable && (await serializable(call, choose)) };
  if (request.countOnly || isOneKey(request)) {
    yield { rangeResponse: await smallRange(call, request, way) };
    return;
  }
  const newest = request.revision > 0 ? await newestRevision(call, way) : 0;
  const pages = new Pages(call, request, way);
  const plan = planOf(request);
  let page = await pages.next(plan, firstMax);
  const { count } = page;
  const header = call.header(Math.max(newest, page.revision));
  for (; !pages.isDone; page = await pages.next(plan)) {
    yield { rangeResponse: { ...shown(request, page.entries, 0), header: undefined } };
  }
  yield { rangeResponse: { ...shown(request, page.entries, count), header } };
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

/** Reads the next part of a range when the client has taken the one before, and the budget has room for a page. */
export function acceptRange(
  call: Call,
  channel: Channel<RangeStreamResponse>,
  origin: RpcCall,
  clock: Clock,
): ChannelHandler<RangeRequest> {
  const send = async (request: RangeRequest): Promise<void> => {
    let parts: ReturnType<typeof rangeStream> | undefined;
    for (let isLast = false; !isLast; ) {
      const release = await origin.connection.budget.streams.reserve(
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
