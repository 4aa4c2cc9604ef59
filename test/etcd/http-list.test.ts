import { Readable } from 'node:stream';
import t from 'tap';
import { operationLimitsDefault } from '../../src/data/limits.js';
import type { Calls } from '../../src/etcd/call.js';
import { httpRoutes } from '../../src/etcd/http/routes.js';
import { KVService } from '../../src/gen/etcdserverpb/kv.js';
import type { HttpCall, HttpReply } from '../../src/net/http/route.js';
import { EncodedMessage } from '../../src/rpc/method.js';
import { RequestMemory } from '../../src/rpc/request-memory.js';
import { ManualClock } from '../support/manual-clock.js';

t.test('the budget learns of each part of a list that an HTTP client takes', async (t) => {
  let fetched = 0;
  const call = {
    message: Object.assign(Readable.from([Buffer.from('{}')]), { headers: {}, complete: true }),
    connection: { budget: { fetched: () => (fetched += 1) } },
    guard: {
      options: { memory: { requests: new RequestMemory(new ManualClock()) } },
      find: () => ({ kind: 'unary', definition: KVService.range, rule: { isForClients: true } }),
      run: () => new EncodedMessage(2 << 20, Readable.from([Buffer.of(), Buffer.of()])),
    },
  } as unknown as HttpCall;
  const [route] = httpRoutes({} as Calls, new ManualClock(), operationLimitsDefault);
  const reply = (await route?.run(undefined, { call, rest: 'kv/range', query: '' })) as HttpReply;
  const seen: number[] = [];
  for await (const _ of reply.rest ?? []) seen.push(fetched);
  t.same(seen, [0, 1, 2]);
});
