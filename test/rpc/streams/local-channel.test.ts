import t from 'tap';
import type { Channel } from '../../../src/rpc/streams/channel.js';
import { channelQueueMax } from '../../../src/rpc/streams/channel.js';
import { openLocalChannel } from '../../../src/rpc/streams/local-channel.js';

/** Turns of the event loop, taken by hand. */
class Turns {
  readonly #due: (() => void)[] = [];

  soon(then: () => void): void {
    this.#due.push(then);
  }

  /** Runs one turn: calls that it asks for come in the next one. */
  async take(): Promise<void> {
    for (const then of this.#due.splice(0)) then();
    await Promise.resolve();
  }

  async takeAll(): Promise<void> {
    while (this.#due.length > 0) await this.take();
  }
}

function pair() {
  const turns = new Turns();
  const heard: string[] = [];
  const ends: { server?: Channel<string> } = {};
  const handler = (name: string) => ({
    message: (message: string) => heard.push(`${name} ${message}`),
    closed: (reason: string) => heard.push(`${name} closed: ${reason}`),
  });
  const client = openLocalChannel<string, string>(
    (channel) => {
      ends.server = channel;
      return handler('server');
    },
    handler('client'),
    turns,
  );
  return { turns, heard, client, ends };
}

t.test('messages arrive in order, each in a later turn than it was sent in', async (t) => {
  const { turns, heard, client } = pair();
  for (const message of ['a', 'b']) t.ok(client.send(message));
  t.same(heard, []);
  await turns.take();
  t.same(heard, ['server a']);
  t.equal(client.queued, 1);
  await turns.take();
  t.same(heard, ['server a', 'server b']);
});

t.test(
  'a message that does not fit is not taken, and the next batch knows its moment',
  async (t) => {
    const { turns, heard, client } = pair();
    for (let sent = 0; sent <= channelQueueMax; sent += 1) client.send(`${sent}`);
    t.notOk(client.send('too many'));
    let isDrained = false;
    void client.drained().then(() => {
      isDrained = true;
    });
    await turns.take();
    t.notOk(isDrained);
    await turns.takeAll();
    t.ok(isDrained);
    t.equal(heard.length, channelQueueMax + 1, 'one was on its way');
  },
);

t.test('messages that were sent before a close arrive, and nothing after it', async (t) => {
  const { turns, heard, client, ends } = pair();
  await turns.takeAll();
  ends.server?.send('last words');
  ends.server?.close('done');
  t.notOk(ends.server?.send('too late'));
  await turns.takeAll();
  t.same(heard, [
    'client last words',
    'server closed: done',
    'client closed: closed by the other end',
  ]);
  t.ok(client.isClosed);
  t.notOk(client.send('nobody is there'));
});

t.test('a channel that is refused closes', async (t) => {
  const turns = new Turns();
  const heard: string[] = [];
  const refuse = (): never => {
    throw new Error('not now');
  };
  const handler = { message: () => undefined, closed: (why: string) => heard.push(why) };
  openLocalChannel(refuse, handler, turns);
  await turns.takeAll();
  t.same(heard, ['not now']);
});
