import t from 'tap';
import { encodedHeaders, type Header } from '../../src/net/hpack/header-encoder.js';
import { streamPool } from '../../src/net/http2/call-slots.js';
import { Http2Connection } from '../../src/net/http2/connection.js';
import { errorCode, flag, frameType } from '../../src/net/http2/frames.js';
import type { Http2Stream, StreamOwner } from '../../src/net/http2/stream.js';
import { SeededRandom } from '../../tools/lab/base/seeded-random.js';
import {
  callHeaders,
  frame,
  preface,
  settings,
  uint32,
  windowUpdate,
} from '../../tools/lab/http2/client-frames.js';
import { RandomClient } from '../../tools/lab/http2/random-client.js';
import { ServerOutput } from '../../tools/lab/http2/server-output.js';

const limits = { slots: 2, headerBytesMax: 4_096, headersMax: 20 };
const head = encodedHeaders([[':status', '200']]);
const trailers = encodedHeaders([['grpc-status', '0']]);
const path = '/lab.Echo/Say';

/** A connection without a socket, and what its client sees. */
class Conversation {
  readonly output = new ServerOutput();
  readonly opened: Http2Stream[] = [];
  readonly closed: number[] = [];
  readonly pool = streamPool(1 << 20);
  isOver = false;
  wakes = 0;
  now = 0;
  readonly connection: Http2Connection;

  constructor() {
    const port = {
      wake: () => {
        this.wakes += 1;
      },
      over: () => {
        this.isOver = true;
      },
      opened: (stream: Http2Stream): StreamOwner => {
        this.opened.push(stream);
        return {
          data: () => undefined,
          ended: () => undefined,
          closed: () => void this.closed.push(stream.id),
        };
      },
    };
    this.connection = new Http2Connection(port, { ...limits, pool: this.pool });
    this.send(preface, settings());
  }

  send(...frames: readonly Buffer[]): void {
    for (const each of frames) this.connection.receive(each, this.now);
    this.look();
  }

  look(): void {
    const { sender } = this.connection;
    while (sender.output.byteLength > 0) {
      this.output.take(sender.output.take());
      sender.output.reuse(true);
      sender.pump();
    }
  }

  call(id: number, more: readonly Header[] = [], flags: number = flag.endStream): void {
    this.output.opened(id);
    this.send(frame(frameType.headers, flag.endHeaders | flags, id, callHeaders(path, more)));
  }

  /** Answers the stream that was opened last. */
  answer(body: Buffer): void {
    const stream = this.opened.at(-1);
    stream?.begin(head);
    stream?.send(body);
    stream?.end(trailers);
    this.look();
  }
}

t.test('an answer waits for the windows of its stream and of the connection', async (t) => {
  const talk = new Conversation();
  const body = Buffer.alloc(100_000, 'b');
  talk.send(settings({ initialWindowSize: 0 }));
  talk.output.initialWindow = 0;
  talk.call(1);
  talk.answer(body);
  const seen = talk.output.streams.get(1);
  t.equal(seen?.body.byteLength, 0);
  t.equal(seen?.status, undefined);
  if (seen !== undefined) seen.window = 10;
  talk.send(windowUpdate(1, 10));
  t.equal(seen?.body.byteLength, 10);
  if (seen !== undefined) seen.window = 200_000;
  talk.send(settings({ initialWindowSize: 200_000 }));
  t.equal(seen?.body.byteLength, 65_535, 'as much as the connection allows');
  t.equal(seen?.status, undefined);
  talk.output.window = 100_000;
  talk.send(windowUpdate(0, 100_000));
  t.ok(seen?.body.equals(body));
  t.match(seen, { status: '0', isEnded: true, isReset: false });
  t.same(talk.closed, [1]);
});

t.test('streams with large answers take turns', async (t) => {
  const talk = new Conversation();
  for (const id of [1, 3]) {
    talk.call(id);
    talk.answer(Buffer.alloc(200_000));
  }
  const seen = (): (number | undefined)[] =>
    [1, 3].map((id) => talk.output.streams.get(id)?.body.byteLength);
  t.same(seen(), [65_535, 0]);
  // Two frames for each.
  talk.output.window = 65_536;
  for (const stream of talk.output.streams.values()) stream.window = 200_000;
  talk.send(windowUpdate(1, 200_000), windowUpdate(3, 200_000), windowUpdate(0, 65_536));
  t.same(seen(), [65_535 + 32_768, 32_768]);
});

t.test('bytes that the socket still reads are not written over', async (t) => {
  const talk = new Conversation();
  const { output } = talk.connection.sender;
  talk.connection.ping(Buffer.from('11111111'));
  const sent = output.take();
  const before = Buffer.from(sent);
  output.reuse(false);
  talk.connection.ping(Buffer.from('22222222'));
  t.same(sent, before);
});

t.test('the ping by which grpc-go sizes its window is answered when that may matter', async (t) => {
  const { connection } = new Conversation();
  const { output } = connection.sender;
  const payload = Buffer.from('02041010090e0707', 'hex');
  const isAnswered = (bytes: Buffer, now: number): boolean => {
    connection.receive(bytes, now);
    return output.take().includes(frame(frameType.ping, flag.ack, 0, payload));
  };
  const ping = frame(frameType.ping, 0, 0, payload);
  const other = frame(frameType.ping, 0, 0, Buffer.alloc(8));
  t.same(
    [isAnswered(ping, 0), isAnswered(other, 99), isAnswered(other, 100)],
    [false, false, true],
  );
  t.same([isAnswered(ping, 200), isAnswered(windowUpdate(0, 16_384), 200)], [false, true]);
});

t.test('the reply to that ping causes no write of its own', async (t) => {
  const talk = new Conversation();
  const { wakes } = talk;
  talk.send(frame(frameType.ping, 0, 0, Buffer.from('02041010090e0707', 'hex')));
  talk.send(windowUpdate(0, 16_384));
  t.equal(talk.wakes, wakes);
});

t.test('trailers of a client that has not heard of a reset are no fault', async (t) => {
  const talk = new Conversation();
  talk.call(1, [], 0);
  talk.opened[0]?.reset(errorCode.cancel);
  const trailers = encodedHeaders([['a', 'b']]);
  talk.send(frame(frameType.headers, flag.endHeaders | flag.endStream, 1, trailers));
  t.equal(talk.output.fault, undefined);
  talk.call(3);
  talk.answer(Buffer.of(1));
  talk.send(frame(frameType.headers, flag.endHeaders | flag.endStream, 3, trailers));
  t.equal(talk.output.fault, errorCode.streamClosed, 'after the end of a stream they are one');
});

t.test(
  'calls wait in order for a slot, which a cancelled call keeps while it runs on',
  async (t) => {
    const talk = new Conversation();
    const { slots } = talk.connection.streams;
    const started: number[] = [];
    for (const id of [1, 3, 5, 7, 9]) talk.call(id);
    for (const stream of talk.opened) slots.take(stream, () => started.push(stream.id));
    t.same(started, [1, 3]);
    slots.abandoned += 1;
    talk.send(frame(frameType.reset, 0, 1, uint32(errorCode.cancel)));
    talk.send(frame(frameType.reset, 0, 5, uint32(errorCode.cancel)));
    t.same(started, [1, 3]);
    slots.abandonedEnded();
    t.same(started, [1, 3, 7]);
    talk.opened[1]?.lasts();
    t.same(started, [1, 3, 7, 9], 'a call that lasts needs no slot');
  },
);

t.test('streams that last are bounded by memory, and leave room for short calls', async (t) => {
  const talk = new Conversation();
  const { freeBytes } = talk.pool;
  let id = 1;
  t.throws(() => {
    for (; id < 1_000; id += 2) {
      talk.call(id);
      talk.opened.at(-1)?.lasts();
    }
  }, /memory of this process for open streams/);
  t.ok(id > 400, 'about 4 KiB for each');
  talk.call(id + 2);
  talk.call(id + 4);
  t.same(
    [id + 2, id + 4].map((each) => talk.output.streams.get(each)?.code),
    [errorCode.none, errorCode.refusedStream],
  );
  talk.connection.lost();
  t.equal(talk.pool.freeBytes, freeBytes);
});

t.test('replies to our own frames are no flood, nor is the end of many old streams', async (t) => {
  const talk = new Conversation();
  talk.pool.freeBytes = 2 ** 30;
  talk.call(1, [], 0);
  const [watch] = talk.opened;
  watch?.begin(head);
  for (let count = 0; count < 11_000; count += 1) {
    watch?.send(Buffer.of(1));
    talk.send(windowUpdate(1, 1), windowUpdate(0, 1), frame(frameType.ping, 0, 0, Buffer.alloc(8)));
  }
  t.equal(talk.output.fault, undefined);
  for (const [ageMs, fault] of [
    [1_000, undefined],
    [0, errorCode.enhanceYourCalm],
  ] as const) {
    const many = new Conversation();
    many.pool.freeBytes = 2 ** 30;
    for (let id = 1; id < 22_000; id += 2) many.call(id);
    many.now += ageMs;
    for (const { id } of many.opened)
      many.send(frame(frameType.reset, 0, id, uint32(errorCode.cancel)));
    t.equal(many.output.fault, fault, `11,000 streams are cancelled after ${ageMs} ms`);
  }
});

t.test('a client that ignores the window of a held stream loses the stream', async (t) => {
  const talk = new Conversation();
  talk.call(1, [], 0);
  talk.opened[0]?.hold(false);
  for (let count = 0; count < 4; count += 1)
    talk.send(frame(frameType.data, 0, 1, Buffer.alloc(16_384)));
  t.same(talk.closed, []);
  talk.send(frame(frameType.data, 0, 1, Buffer.of(0)));
  t.equal(talk.output.streams.get(1)?.code, errorCode.flowControl);
});

t.test('too many headers cost a client its request, and endless ones its connection', async (t) => {
  const talk = new Conversation();
  talk.call(
    1,
    Array.from({ length: 30 }, (): Header => ['a', 'b']),
  );
  talk.call(3, [['long', 'v'.repeat(4_000)]]);
  talk.call(5);
  const codes = [1, 3, 5].map((id) => talk.output.streams.get(id)?.code);
  t.same(codes, [errorCode.enhanceYourCalm, errorCode.enhanceYourCalm, errorCode.none]);
  const floods = { 'large frames': Buffer.alloc(3_000), 'empty frames': Buffer.alloc(0) };
  for (const [name, payload] of Object.entries(floods)) {
    const flooded = new Conversation();
    flooded.send(frame(frameType.headers, 0, 1, payload));
    for (let count = 0; count < 20 && !flooded.isOver; count += 1) {
      flooded.send(frame(frameType.continuation, 0, 1, payload));
    }
    t.equal(flooded.output.fault, errorCode.enhanceYourCalm, name);
  }
});

t.test('a client may not send frames without content for ever', async (t) => {
  const floods = {
    pings: () => frame(frameType.ping, 0, 0, Buffer.alloc(8)),
    settings: () => settings(),
    'empty data': () => frame(frameType.data, 0, 1),
    'tiny windows': () => windowUpdate(1, 1),
    'data for a stream that is over': () => frame(frameType.data, 0, 3, Buffer.of(0)),
  };
  for (const [name, flood] of Object.entries(floods)) {
    const talk = new Conversation();
    talk.call(1, [], 0);
    talk.call(3);
    talk.opened.at(-1)?.reset(errorCode.cancel);
    for (let count = 0; count < 9_900; count += 1) talk.send(flood());
    talk.call(5);
    talk.answer(Buffer.of(1));
    for (let count = 0; count < 9_900; count += 1) talk.send(flood());
    t.equal(talk.output.fault, undefined, `${name} between two calls`);
    talk.now += 60_000;
    for (let count = 0; count < 9_900; count += 1) talk.send(flood());
    t.equal(talk.output.fault, undefined, `${name} after a while`);
    for (let count = 0; count < 200; count += 1) talk.send(flood());
    t.equal(talk.output.fault, errorCode.enhanceYourCalm, name);
    t.ok(talk.isOver);
    t.same(talk.closed, [3, 5, 1]);
  }
});

t.test('a client that ignores the limit of frames is cut off', async (t) => {
  const large = new Conversation();
  large.call(1, [], 0);
  large.send(frame(frameType.data, 0, 1, Buffer.alloc(16_385)));
  t.equal(large.output.fault, errorCode.frameSize);
});

t.test('a connection that ends serves the calls that were on their way', async (t) => {
  const talk = new Conversation();
  talk.call(1);
  talk.connection.drain();
  talk.call(3);
  talk.answer(Buffer.of(3));
  t.equal(talk.output.streams.get(3)?.status, '0');
  talk.send(frame(frameType.ping, flag.ack, 0, Buffer.from('goodbye!')));
  talk.call(5);
  t.equal(talk.output.streams.get(5)?.code, errorCode.refusedStream);
  t.notOk(talk.isOver, 'the first call runs');
  const [first] = talk.opened;
  first?.begin(head);
  first?.end(trailers);
  t.ok(talk.isOver);
  t.equal(talk.output.fault, undefined);
});

t.test('random frames never break the server', async (t) => {
  let answered = 0;
  for (let seed = 1; seed <= 120; seed += 1) {
    try {
      answered += await new RandomClient(new SeededRandom(seed)).run(80, seed % 2 === 0 ? 0 : 0.05);
    } catch (error) {
      t.fail(`seed ${seed}: ${error}`);
    }
  }
  t.ok(answered > 200, `${answered} calls were answered`);
});
