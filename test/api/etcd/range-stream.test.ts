import t from 'tap';
import type { EtcdCall } from '../../../src/api/etcd/call.js';
import { acceptRange, encodePart, rangeStream } from '../../../src/api/etcd/range-stream.js';
import { noBytes } from '../../../src/base/bytes.js';
import { type RangeRequest, RangeStreamResponse } from '../../../src/gen/etcdserverpb/kv.js';
import type {
  RangeRequest as PageRequest,
  RangeResponse,
} from '../../../src/gen/keychaindb/v1/kv.js';
import { type Connection, PlainCall } from '../../../src/rpc/call.js';
import { ResponseMemory, ResponseShare } from '../../../src/rpc/response-budget.js';
import { StreamChannel } from '../../../src/rpc/streams/stream-channel.js';
import { ManualClock } from '../../support/manual-clock.js';

const keyCount = 25;

/** Answers ranges over 25 keys, as of revision 7. The page token is the number of the next key. */
const call = {
  run: (_verb: string, { page, limit, count }: PageRequest): Promise<RangeResponse> => {
    const first = Number(Buffer.from(page).toString());
    const end = Math.min(keyCount, first + limit);
    const entries = Array.from({ length: end - first }, (_, i) => ({
      ...{ key: Buffer.from(`${first + i}`), value: noBytes, revision: 2, createRevision: 2 },
      ...{ version: 1, lease: undefined },
    }));
    const next = end < keyCount ? Buffer.from(`${end}`) : noBytes;
    const all = count ? keyCount : 0;
    return Promise.resolve({ entries, revision: 7, count: all, page: next, served: undefined });
  },
  header: (revision: number) => ({ clusterId: '1', memberId: '1', revision, raftTerm: 1 }),
  renewed: (): EtcdCall => call,
  leftMs: 600_000,
  whenGone: () => () => undefined,
} as unknown as EtcdCall;

const request: RangeRequest = {
  ...{ key: Buffer.from('a'), rangeEnd: Buffer.from('b'), limit: 0, revision: 0, sortOrder: 0 },
  ...{ sortTarget: 0, serializable: false, keysOnly: false, countOnly: false },
  ...{ minModRevision: 0, maxModRevision: 0, minCreateRevision: 0, maxCreateRevision: 0 },
};

async function partsOf(asked: Partial<RangeRequest>): Promise<RangeStreamResponse[]> {
  const parts: RangeStreamResponse[] = [];
  for await (const part of rangeStream(call, { ...request, ...asked }))
    parts.push(RangeStreamResponse.decode(encodePart(part)));
  return parts;
}

const shownIn = ({ rangeResponse }: RangeStreamResponse): readonly unknown[] => {
  const { header, kvs, more, count } = rangeResponse ?? {};
  return [header?.revision, kvs?.length, more, count];
};

t.test('a stream begins with few keys, and its last keys come with the header', async (t) => {
  t.same((await partsOf({})).map(shownIn), [
    [undefined, 10, false, 0],
    [7, 15, false, 25],
  ]);
});

t.test('a stream ends at its limit, and counts all keys', async (t) => {
  t.same((await partsOf({ limit: 12 })).map(shownIn), [
    [undefined, 10, false, 0],
    [7, 2, true, 25],
  ]);
  t.same((await partsOf({ limit: 10 })).map(shownIn), [[7, 10, true, 25]]);
});

t.test('a stream has the order of the keys', async (t) => {
  const message = 'RangeStream does not support custom sort orders';
  await t.rejects(partsOf({ sortOrder: 2 }), { message });
  t.same(await partsOf({ sortOrder: 1 }), await partsOf({}), 'by key, ascending');
});

t.test('streams wait for memory, and a stalled one loses it', async (t) => {
  const clock = new ManualClock();
  const memory = new ResponseMemory(clock);
  const budget = new ResponseShare(memory, () => undefined);
  const untaken: (() => void)[] = [];
  const ends: boolean[] = [];
  for (let i = 0; i < 68; i += 1) {
    const channel = new StreamChannel<RangeStreamResponse, RangeRequest>();
    const origin = new PlainCall('grpc', { account: { responses: budget } } as Connection);
    origin.whenGone(() => {
      ends.push(false);
      channel.ended('reset');
    });
    channel.attach(
      {
        hasRoom: () => true,
        write: (_part, taken) => void untaken.push(taken),
        end: (_reason, error) => void ends.push(error === undefined),
      },
      acceptRange(call, channel, origin, clock),
    );
    channel.arrived(request);
  }
  await clock.pass(59_999);
  t.equal(untaken.splice(0).length, 64);
  t.same([memory.bytes, budget.bytes], [64 << 20, 0], 'other reads of the connection have room');
  await clock.pass(1);
  t.same(ends.splice(0), Array(64).fill(false));
  for (; untaken.length > 0; await clock.pass(1)) untaken.shift()?.();
  await clock.pass(1_000);
  t.same([ends, memory.bytes, clock.timers], [Array(4).fill(true), 0, 0]);
});
