import { once } from 'node:events';
import { connect } from 'node:http2';
import t from 'tap';
import { KVService } from '../../src/gen/etcdserverpb/kv.js';
import { WatchService } from '../../src/gen/etcdserverpb/watch.js';
import { hangUp } from '../../tools/lab/base/hang-up.js';
import { grpcFrame } from '../../tools/lab/http2/client-frames.js';
import { Lab } from '../../tools/lab/processes/cluster.js';

const streams = 52_000;
const atOnce = 2_000;
/** A WatchRequest that creates a watch of the key w, and a PutRequest for the key k. */
const create = grpcFrame(Buffer.of(0x0a, 3, 0x0a, 1, 0x77));
const put = grpcFrame(Buffer.of(0x0a, 1, 0x6b));

t.test(`one connection carries ${streams} watch streams, and still serves a put`, async (t) => {
  const lab = await Lab.start({ servers: 1 });
  const session = connect(`http://${lab.of('proxy')[0]?.grpc}`, { maxSessionMemory: 1_000 });
  t.teardown(() => {
    void hangUp(session);
    return lab.stop();
  });
  const open = (path: string) =>
    session.request({ ':method': 'POST', ':path': path, 'content-type': 'application/grpc' });
  const watch = async (): Promise<boolean> => {
    const stream = open(WatchService.watch.path).on('error', () => undefined);
    stream.write(create);
    const [headers] = await once(stream, 'response');
    return headers['grpc-status'] === undefined;
  };
  let created = 0;
  for (let opened = 0; opened < streams; opened += atOnce) {
    created += (await Promise.all(Array.from({ length: atOnce }, watch))).filter(Boolean).length;
  }
  t.equal(created, streams);
  const [trailers] = await once(open(KVService.put.path).end(put).resume(), 'trailers');
  t.equal(trailers['grpc-status'], '0');
});
