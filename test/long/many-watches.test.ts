import { Client, credentials } from '@grpc/grpc-js';
import t, { type Test } from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import {
  type WatchRequest,
  type WatchResponse,
  WatchService,
} from '../../src/gen/etcdserverpb/watch.js';
import { Lab } from '../../tools/lab/processes/cluster.js';

/* Very many watches on one stream of etcd's API, at a real server. */

t.setTimeout(300_000);
const lab = await Lab.start({ servers: 1 });
t.teardown(() => lab.stop());
const client = lab.client();

/** Opens a watch for each key. */
async function watch(t: Test, keys: readonly string[]) {
  const grpc = new Client(lab.named('server-1').grpc, credentials.createInsecure());
  const { path, requestSerialize, responseDeserialize } = WatchService.watch;
  const stream = grpc.makeBidiStreamRequest<WatchRequest, WatchResponse>(
    path,
    requestSerialize,
    responseDeserialize,
  );
  t.teardown(() => {
    stream.on('error', () => undefined).cancel();
    grpc.close();
  });
  const answers: AsyncIterator<WatchResponse> = stream[Symbol.asyncIterator]();
  /** Reads answers until so many were counted. A watch that ends fails the test. */
  const read = async (
    count: number,
    countOf: (answer: WatchResponse) => number,
  ): Promise<number> => {
    let counted = 0;
    while (counted < count) {
      const { value } = await answers.next();
      if (value.canceled)
        throw new Error(`watch ${value.watchId} ended: ${value.cancelReason || 'compacted'}`);
      counted += countOf(value);
    }
    return counted;
  };
  const plain = {
    rangeEnd: noBytes,
    startRevision: 0,
    progressNotify: false,
    filters: [],
    prevKv: false,
    watchId: '0',
    fragment: false,
  };
  for (const key of keys) {
    stream.write({
      requestUnion: { $case: 'createRequest', value: { ...plain, key: Buffer.from(key) } },
    });
  }
  await read(keys.length, ({ created }) => Number(created));
  return (count: number) => read(count, ({ events }) => events.length);
}

t.test('a client opens 110,000 watches at once', { timeout: 200_000 }, async (t) => {
  const events = await watch(
    t,
    Array.from({ length: 110_000 }, (_, at) => `key/${at}`),
  );
  for (const at of [0, 55_000, 109_999]) await client.put(`key/${at}`, 'v');
  t.equal(await events(3), 3);
});

t.test(
  '300 watches outlast compactions that keep 100 revisions',
  { timeout: 200_000 },
  async (t) => {
    const events = await watch(t, Array(300).fill('busy'));
    const write = async (): Promise<void> => {
      for (let n = 1; n <= 400; n += 1) {
        const { revision } = await client.put('busy', Buffer.alloc(1_000));
        if (n > 100 && n % 20 === 0) await client.compact(revision - 100);
      }
    };
    const [count] = await Promise.all([events(300 * 400), write()]);
    t.equal(count, 300 * 400);
  },
);
