import t from 'tap';
import { decodeResponse, sharedLine } from '../../../src/api/etcd/http/json-messages.js';
import { answerOf, watchResponsePieces } from '../../../src/api/etcd/watcher.js';
import { noBytes } from '../../../src/base/bytes.js';
import { WatchResponse, WatchService } from '../../../src/gen/etcdserverpb/watch.js';
import { KeyValue } from '../../../src/gen/mvccpb/kv.js';

const eventsOf = (count: number, bytes: number) =>
  Array.from({ length: count }, (_, at) => ({
    type: 0,
    kv: { ...KeyValue.decode(noBytes), key: Buffer.from(`${at}`), value: Buffer.alloc(bytes, at) },
    prevKv: undefined,
  })) as WatchResponse['events'];
const header = { clusterId: '1', memberId: '2', revision: 3, raftTerm: 4 };
const piecesOf = (message: WatchResponse) => watchResponsePieces(message) ?? [];

t.test('watches with the same events share their bytes', async (t) => {
  const events = eventsOf(10, 100_000);
  const [one, two] = [answerOf(header, '1', events), answerOf(header, '2', [...events])];
  const [first, second] = [piecesOf(one), piecesOf(two)];
  t.ok(Buffer.concat(first).equals(WatchResponse.encode(one).finish()));
  t.ok(Buffer.concat(second).equals(WatchResponse.encode(two).finish()));
  t.same(
    first.map((piece, at) => piece === second[at]),
    [false, true, true, true, true],
  );
  const other = answerOf(header, '1', events.with(5, events[6] as never));
  t.ok(Buffer.concat(piecesOf(other)).equals(WatchResponse.encode(other).finish()));
  t.equal(watchResponsePieces(answerOf(header, '1', eventsOf(2, 100))), undefined);
});

t.test('streams over HTTP share the line of equal messages', async (t) => {
  const { path } = WatchService.watch;
  const events = eventsOf(10, 100_000);
  const lineOf = (message: WatchResponse) => sharedLine(path, piecesOf(message));
  for (const message of [answerOf(header, '1', events), answerOf(undefined, '0', events)]) {
    const whole = decodeResponse(path, WatchResponse.encode(message).finish());
    t.ok(lineOf(message).toString() === `{"result":${whole}}\n`);
    t.ok(lineOf(message) === lineOf({ ...message }));
  }
});
