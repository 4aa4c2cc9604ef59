import t from 'tap';
import { StreamChannel } from '../../../src/rpc/streams/stream-channel.js';

/** A channel on a stream that takes one message at a time, when the test says so. */
function channelOnStream() {
  const written: string[] = [];
  const untaken: (() => void)[] = [];
  const later: (() => void)[] = [];
  const channel = new StreamChannel<string, never>();
  channel.attach({
    hasRoom: (underway) => underway === 0,
    write: (message, taken) => {
      written.push(message);
      untaken.push(taken);
    },
    inLaterTurn: (work) => void later.push(work),
    end: () => undefined,
  });
  return { channel, written, later, take: () => untaken.shift()?.() };
}

t.test('a lone message needs no further turn', async (t) => {
  const { channel, later, take } = channelOnStream();
  channel.send('a');
  t.equal(channel.queued, 1);
  take();
  t.same([channel.queued, later.length], [0, 0]);
});

t.test('a sender that waits for the channel goes on only in a later turn', async (t) => {
  const { channel, later, take } = channelOnStream();
  channel.send('a');
  const drained = channel.drained();
  take();
  t.equal(channel.queued, 1);
  later.shift()?.();
  await drained;
  t.equal(channel.queued, 0);
});

t.test('so does a message that waits in the channel', async (t) => {
  const { channel, written, later, take } = channelOnStream();
  channel.send('a');
  channel.send('b');
  take();
  t.same(written, ['a']);
  later.shift()?.();
  t.same(written, ['a', 'b']);
});
