import t, { type Test } from 'tap';
import type { RaftMessage } from '../../../src/gen/keychaindb/v1/raft.js';
import type { Acceptor, Channel, Dialer } from '../../../src/rpc/streams/channel.js';
import { Keepalive } from '../../../src/rpc/streams/keepalive.js';
import { openLocalChannel } from '../../../src/rpc/streams/local-channel.js';
import { pings } from '../../../src/rpc/streams/pings.js';
import { StreamChannel } from '../../../src/rpc/streams/stream-channel.js';
import { FakeChannel, FakeDialer } from '../../support/fake-channel.js';
import { ManualClock } from '../../support/manual-clock.js';

const everyMs = 100;
const silenceMs = 700;

/** A process of its own, with a clock of its own. */
class Peer {
  readonly clock = new ManualClock();
  readonly watch = new Keepalive({ clock: this.clock, everyMs, silenceMs });
  readonly heard: string[] = [];
  readonly closed: string[] = [];

  readonly handler = {
    message: (message: RaftMessage): void => {
      if (message.message !== undefined) this.heard.push(message.from);
    },
    closed: (reason: string): void => {
      this.closed.push(reason);
    },
  };
}

/** Two processes and the stream between them. Messages in a direction of `isLost` are lost without a sign. */
class Pair {
  readonly a = new Peer();
  readonly b = new Peer();
  /** Messages that left each end. */
  readonly carried = { up: 0, down: 0 };
  isLost = { up: false, down: false };
  streams = 0;

  /** @param isOld the accepting process knows no pings */
  constructor(isOld = { a: false, b: false }) {
    const accept: Acceptor<RaftMessage, RaftMessage> = () => this.b.handler;
    const acceptor = isOld.b ? accept : this.b.watch.acceptor(accept, pings.raft);
    const dialer: Dialer<RaftMessage, RaftMessage> = {
      dial: (address, handler) => {
        this.streams += 1;
        const down = new FakeChannel<RaftMessage, RaftMessage>(address, {
          message: () => undefined,
          closed: (reason) => server.closed(reason),
        });
        const up = new FakeChannel<RaftMessage, RaftMessage>(address, handler);
        const server = acceptor(down);
        up.send = (message) => {
          if (up.isClosed) return false;
          this.carried.up += 1;
          if (!this.isLost.up) queueMicrotask(() => !down.isClosed && server.message(message));
          return true;
        };
        const send = (message: RaftMessage): boolean => {
          if (down.isClosed) return false;
          this.carried.down += 1;
          if (!this.isLost.down) queueMicrotask(() => !up.isClosed && handler.message(message));
          return true;
        };
        // Messages that the acceptor sent before the dialer was connected.
        for (const message of down.sent) send(message);
        down.send = send;
        return up;
      },
    };
    const watched = isOld.a ? dialer : this.a.watch.dialer(dialer, pings.raft);
    this.channel = watched.dial('b', this.a.handler);
  }

  readonly channel;

  async pass(milliseconds: number): Promise<void> {
    for (let passed = 0; passed < milliseconds; passed += 10) {
      await this.a.clock.pass(10);
      await this.b.clock.pass(10);
    }
  }
}

t.test('a channel within the process carries no pings', async (t) => {
  const { clock, watch, handler } = new Peer();
  let arrived = 0;
  const count = (): void => {
    arrived += 1;
  };
  const accept = watch.acceptor(() => ({ ...handler, message: count }), pings.raft);
  const dialer: Dialer<RaftMessage, RaftMessage> = {
    dial: (_address, own) => openLocalChannel(accept, own, clock),
  };
  const dialed = watch.dialer(dialer, pings.raft).dial('b', { ...handler, message: count });
  await clock.pass(10 * silenceMs);
  t.equal(arrived, 0);
  t.notOk(dialed.isClosed);
});

const isDead = /^open and dead: nothing has arrived for \d+ ms$/;

t.test('an idle stream that carries stays open, at few messages', async (t) => {
  const pair = new Pair();
  await pair.pass(10_000);
  t.same([pair.a.closed, pair.b.closed], [[], []]);
  const most = (10_000 / silenceMs) * 3 + 1;
  t.ok(pair.carried.up <= most && pair.carried.down <= most, JSON.stringify(pair.carried));
});

for (const [lost, notices] of [
  [{ up: false, down: true }, 'a'],
  [{ up: true, down: false }, 'b'],
  [{ up: true, down: true }, 'a'],
] as const) {
  const where = lost.up && lost.down ? 'both ways' : lost.up ? 'on the way up' : 'on the way down';
  t.test(`a stream that is dead ${where} is closed within the detection time`, async (t) => {
    const pair = new Pair();
    await pair.pass(1_000);
    pair.isLost = lost;
    await pair.pass(silenceMs / 3);
    t.same(pair[notices].closed, [], 'its messages may be late');
    await pair.pass((silenceMs * 2) / 3);
    t.match(pair[notices].closed, [isDead]);
  });
}

t.test('a stream on which only one end talks is not taken for dead', async (t) => {
  const pair = new Pair();
  const message = { $case: 'timeoutNow', value: {} } as const;
  for (let passed = 0; passed < 3_000; passed += 50) {
    pair.channel.send({
      from: 'a',
      to: 'b',
      term: 1,
      clusterId: new Uint8Array(0),
      address: '',
      message,
    });
    await pair.pass(50);
  }
  t.same([pair.a.closed, pair.b.closed], [[], []]);
  t.equal(pair.b.heard.length, 60);
});

t.test('an older program gets no ping, and its silence is not held against it', async (t) => {
  const accepts = new Pair({ a: false, b: true });
  await accepts.pass(20_000);
  t.same([accepts.carried.up, accepts.a.closed], [0, []]);
  const dials = new Pair({ a: true, b: false });
  await dials.pass(20_000);
  t.same([dials.carried.up, dials.b.closed], [0, []]);
});

t.test('a process whose timers are always late keeps its streams', async (t) => {
  const pair = new Pair();
  await pair.pass(1_000);
  for (let turns = 0; turns < 40; turns += 1) {
    for (let passed = 0; passed < 400; passed += 10) await pair.a.clock.pass(10);
    pair.b.clock.stall(400);
    await pair.b.clock.pass(0);
  }
  t.same([pair.a.closed, pair.b.closed], [[], []]);
});

t.test('a process that stood still closes nothing when it wakes', async (t) => {
  const pair = new Pair();
  await pair.pass(1_000);
  pair.a.clock.stall(60_000);
  pair.b.clock.stall(60_000);
  await pair.pass(2_000);
  t.same([pair.a.closed, pair.b.closed], [[], []]);
});

t.test(
  'a peer whose streams fall silent again and again is given longer, until it is calm',
  async (t) => {
    const clock = new ManualClock();
    const watch = new Keepalive({ clock, everyMs, silenceMs });
    const dialer = new FakeDialer<RaftMessage, RaftMessage>();
    const { message } = pings.raft.down;
    const lastedMs = async (t: Test): Promise<number> => {
      const channel = watch.dialer(dialer, pings.raft).dial('b', {
        message: () => undefined,
        closed: () => undefined,
      });
      if (message !== undefined) dialer.to('b').handler.message(message);
      const from = clock.monotonic();
      while (!channel.isClosed) await clock.pass(everyMs);
      t.ok(clock.timers <= 1);
      return clock.monotonic() - from;
    };
    const first = await lastedMs(t);
    t.ok((await lastedMs(t)) > 1.5 * first);
    for (let again = 0; again < 5; again += 1) await lastedMs(t);
    t.ok((await lastedMs(t)) <= 8 * silenceMs, 'there is an end to it');
    await clock.pass(60_000);
    t.equal(await lastedMs(t), first);
  },
);

t.test('streams to one peer that fall silent together are closed together', async (t) => {
  const clock = new ManualClock();
  const watch = new Keepalive({ clock, everyMs, silenceMs });
  const { message } = pings.raft.down;
  const dial = async (): Promise<Channel<RaftMessage>> => {
    const dialer = new FakeDialer<RaftMessage, RaftMessage>();
    const channel = watch.dialer(dialer, pings.raft).dial('b', {
      message: () => undefined,
      closed: () => undefined,
    });
    if (message !== undefined) dialer.to('b').handler.message(message);
    await clock.pass(everyMs);
    return channel;
  };
  const [one, other] = [await dial(), await dial()];
  while (!one.isClosed) await clock.pass(everyMs);
  await clock.pass(everyMs);
  t.ok(other.isClosed);
});

t.test('no timer runs where there is no stream', async (t) => {
  const pair = new Pair();
  await pair.pass(500);
  pair.channel.close('not needed any more');
  await pair.pass(500);
  t.equal(pair.a.clock.timers, 0);
});

t.test('the owner of an accepted stream sees the token of its user', async (t) => {
  const { watch, handler } = new Peer();
  let seen: string | undefined;
  const accept = watch.acceptor<RaftMessage, RaftMessage>((channel) => {
    seen = channel.token;
    return handler;
  }, pings.raft);
  accept(new StreamChannel<RaftMessage, RaftMessage>('the token'));
  t.equal(seen, 'the token');
});
