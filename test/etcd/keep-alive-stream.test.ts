import t from 'tap';
import type { EtcdCall } from '../../src/etcd/call.js';
import { acceptKeepAlives } from '../../src/etcd/lease.js';
import type {
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
} from '../../src/gen/etcdserverpb/lease.js';
import { FakeChannel } from '../support/fake-channel.js';

const call = {
  run: async () => ({ ttlSeconds: 10, served: { revision: 7 } }),
  header: (revision: number) => ({ clusterId: '1', memberId: '1', revision, raftTerm: 1 }),
} as unknown as EtcdCall;

t.test('a client may keep thousands of leases alive at once', async (t) => {
  const nobody = { message: () => undefined, closed: () => undefined };
  const channel = new FakeChannel<LeaseKeepAliveResponse, LeaseKeepAliveRequest>('', nobody);
  channel.isSlow = true;
  const stream = acceptKeepAlives(() => call)(channel);
  const ids = Array.from({ length: 5_000 }, (_, n) => `${n + 1}`);
  for (const ID of ids) stream.message({ ID });
  do {
    channel.take();
    await new Promise((resolve) => setImmediate(resolve));
  } while (channel.queued > 0);
  t.same(
    channel.sent.map(({ ID }) => ID),
    ids,
  );
  t.notOk(channel.isClosed);
});
