import assert from 'node:assert/strict';
import t from 'tap';
import { EtcdCall, type EtcdContext } from '../../../src/api/etcd/call.js';
import { lengthOf, type Piece, partsOf } from '../../../src/api/etcd/encoded.js';
import { range } from '../../../src/api/etcd/range.js';
import { shown } from '../../../src/api/etcd/range-plan.js';
import { entryBytes, SortMemory } from '../../../src/api/etcd/sort-memory.js';
import { noBytes } from '../../../src/base/bytes.js';
import type { ProcessUsage } from '../../../src/base/process-usage.js';
import { StoredState } from '../../../src/chain/store/stored-state.js';
import { Figures } from '../../../src/chain/store/version-figures.js';
import { VersionStore } from '../../../src/chain/store/version-store.js';
import {
  RangeRequest_SortOrder as Order,
  RangeRequest,
  RangeResponse,
  RangeRequest_SortTarget as Target,
} from '../../../src/gen/etcdserverpb/kv.js';
import { type RangeRequest as PageRequest, Served } from '../../../src/gen/keychaindb/v1/kv.js';
import { openLog } from '../../../src/log/open-log.js';
import type { StateRead } from '../../../src/model/operations/operation.js';
import { range as rangeOperation } from '../../../src/model/operations/range.js';
import type { StateView } from '../../../src/model/operations/state-read.js';
import { PlainCall } from '../../../src/rpc/call.js';
import type { Reservation } from '../../../src/rpc/response-budget.js';
import { MemoryEngine } from '../../../tools/lab/base/memory-engine.js';
import { newConnection } from '../../support/connections.js';
import { ManualClock } from '../../support/manual-clock.js';

/* Lists that select more keys than a call may keep. */

const count = 50_000;
const leases = [1n, 2n ** 28n - 1n, 2n ** 28n, 2n ** 32n, 2n ** 63n - 1n, 2n ** 64n - 1n].map(
  String,
);
/** From key 25,000 on, only every 100th key is newer than revision 2, and none of the last 10,000 but one. */
const stored = Array.from({ length: count }, (_, at) => ({
  key: Buffer.from(`${at}`.padStart(5, '0')),
  value: Buffer.alloc(at % 7, at),
  revision: at < 25_000 || (at < 40_000 && at % 100 === 0) || at === count - 1 ? 3 + at : 2,
  createRevision: 2,
  version: 1 + (at % 300),
  lease: leases[at % 11],
}));

const { log, records } = await openLog({
  engine: new MemoryEngine(),
  fatal: (error) => t.fail(String(error)),
});
const store = new VersionStore({ log, records }, { cacheBytes: 64 << 20 });
for (const each of stored.toSorted((a, b) => a.revision - b.revision))
  store.commit(each.key, { ...each, index: each.revision, replaced: undefined });
let pauses = 0;

async function pageOf(asked: PageRequest) {
  const { page, held, revision } = asked;
  assert(page.length === 0 || (held && revision === 2 * count), 'later pages read the held state');
  const state = new StoredState(store, 2 * count, async () => {
    pauses += 1;
  });
  const view = Object.assign(state, { clusterId: Buffer.alloc(16), hold: () => undefined });
  const plan = rangeOperation.plan(asked) as StateRead;
  return plan.answer(view as unknown as StateView, Served.decode(noBytes));
}

function ask(asked: Partial<RangeRequest>, sorts = new SortMemory(undefined), onlyReads = true) {
  const execute = async ({ operation }: { operation: { value: PageRequest } }) => ({
    result: await pageOf(operation.value),
  });
  const clock = new ManualClock();
  const context = {
    handler: { execute },
    clock,
    sorts,
    named: { revision: 0 },
    name: 's1',
    view: () => undefined,
  };
  const origin = new PlainCall('grpc', newConnection());
  const memory = onlyReads ? ({ grow: () => undefined } as unknown as Reservation) : undefined;
  const call = EtcdCall.of(context as unknown as EtcdContext, origin, memory);
  const all = { key: Buffer.from('0'), rangeEnd: Buffer.from('a') };
  const request = { ...RangeRequest.decode(noBytes), ...all, ...asked };
  return { origin, call, request, answer: range(call, request) as Promise<readonly Piece[]> };
}

const inKeyOrder: readonly Partial<RangeRequest>[] = [
  { keysOnly: true },
  { keysOnly: true, sortOrder: Order.DESCEND, limit: 40_000 },
  { minModRevision: 2 },
  { minModRevision: 3 },
  { minModRevision: 3, limit: 17_408 },
  { minModRevision: 3, maxModRevision: 17_410, limit: 17_408 },
  { minModRevision: 3, limit: 25_150 },
  { minModRevision: 3, limit: 25_151, keysOnly: true },
  { minModRevision: 50_000 },
  { minModRevision: 3, maxModRevision: 9, sortOrder: Order.DESCEND, keysOnly: true },
  { maxCreateRevision: -1 },
  { minCreateRevision: -1, maxCreateRevision: 2, limit: 5 },
];

for (const asked of inKeyOrder) {
  t.test(`a list with ${JSON.stringify(asked)}`, async (t) => {
    const { call, request, answer } = ask(asked);
    const pieces = await answer;
    t.equal(call.kept.keys, 0, 'no key is kept as an object');
    const parts: Uint8Array[] = [];
    for await (const part of partsOf(pieces)) parts.push(part);
    t.equal(lengthOf(parts), lengthOf(pieces), 'the length was known');
    const entries = asked.sortOrder === Order.DESCEND ? stored.toReversed() : stored;
    const found = RangeResponse.decode(Buffer.concat(parts));
    const expected = { header: found.header, ...shown(request, entries, count) };
    const bytesOf = (each: RangeResponse) => Buffer.from(RangeResponse.encode(each).finish());
    t.same([found.kvs.length, found.more], [expected.kvs.length, expected.more]);
    t.ok(bytesOf(found).equals(bytesOf(expected)));
  });
}

t.test('a node measures a long list in several turns', async (t) => {
  pauses = 0;
  await ask({ keysOnly: true }).answer;
  t.equal(pauses, 1);
});

t.test('a list without values or with bounds refuses a damaged version', async (t) => {
  const damaged = new VersionStore({ log, records }, { cacheBytes: 0 });
  damaged.index.add('k', Object.assign(new Figures(), { revision: 2, entry: 1, version: 1 }));
  const bounds = { minRevision: 3, maxRevision: 0, minCreateRevision: 0, maxCreateRevision: 0 };
  for (const options of [{ keysOnly: true }, { bounds }]) {
    const all = { from: noBytes, to: undefined };
    const page = new StoredState(damaged, 2).encodedPage(
      all,
      { limit: 9, bytesMax: 99, ...options },
      0,
    );
    await t.rejects(page, /is damaged/);
  }
});

const newestFirst = { sortTarget: Target.MOD, sortOrder: Order.DESCEND };

t.test('a sort that can never fit is refused with the limit and the remedy', async (t) => {
  const sorts = new SortMemory(undefined, 40_000 * entryBytes);
  const refusal = { reason: 'BAD_REQUEST', message: /more than 40000 keys.*set a limit/ };
  await t.rejects(ask(newestFirst, sorts).answer, refusal);
  await t.rejects(ask({ ...newestFirst, minModRevision: 2 }, sorts).answer, refusal);
  await t.resolves(ask({ ...newestFirst, limit: 100 }, sorts).answer);
  await t.resolves(ask({ ...newestFirst, minModRevision: 3 }, sorts).answer);
});

t.test('large sorts share their memory until their calls are gone', async (t) => {
  const sorts = new SortMemory(undefined, 80_000 * entryBytes);
  const first = ask(newestFirst, sorts);
  await first.answer;
  await t.rejects(ask(newestFirst, sorts).answer, /keep at most 80000 keys/);
  await t.resolves(ask({ ...newestFirst, limit: 100 }, sorts).answer);
  first.origin.gone();
  await t.resolves(ask(newestFirst, sorts).answer);
});

t.test('only small sorts run while the process is short of memory', async (t) => {
  const sorts = new SortMemory({ heldBytes: () => 90, limitBytes: 100 } as ProcessUsage);
  await t.rejects(ask(newestFirst, sorts).answer, /while memory is short/);
  await t.resolves(ask({ ...newestFirst, limit: 10_000 }, sorts).answer);
  await t.resolves(ask(newestFirst, sorts, false).answer, 'a write must get its response');
  const { call, request, answer } = ask({ keysOnly: true }, sorts);
  await answer;
  await t.resolves(range(call, { ...request, ...newestFirst, limit: 1 }), 'beside a long list');
});
