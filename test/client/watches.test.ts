import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { KeychainError, type WatchOptions } from '../../src/client/client.js';
import { Login } from '../../src/client/login.js';
import { Rotation } from '../../src/client/rotation.js';
import { Watches } from '../../src/client/watches.js';
import {
  KeyChange,
  LoginResponse,
  type WatchRequest,
  type WatchResponse,
} from '../../src/gen/keychaindb/v1/kv.js';
import { unreadBytesMax } from '../../src/rpc/retry/watched-changes.js';
import type { ChannelHandler } from '../../src/rpc/streams/channel.js';
import { FakeChannel } from '../support/fake-channel.js';
import { ManualClock, settled } from '../support/manual-clock.js';

/** A client of two proxies; the test plays the proxies. */
function startClient(t: { teardown(work: () => void): void }, ask?: () => Promise<LoginResponse>) {
  const clock = new ManualClock();
  const login = ask && new Login(ask, clock, new AbortController().signal);
  const streams: FakeChannel<WatchRequest, WatchResponse>[] = [];
  const proxy = (name: string) => ({
    connection: {
      watch: (handler: ChannelHandler<WatchResponse>) => {
        const stream = new FakeChannel<WatchRequest, WatchResponse>(name, handler);
        streams.push(stream);
        return stream;
      },
    },
  });
  const random = { float: () => 0.5, bytes: (count: number) => new Uint8Array(count) };
  const targets = new Rotation([proxy('p1'), proxy('p2')]);
  const watches = new Watches({ clock, random, targets, login });
  t.teardown(() => watches.close());
  const say = async (message: Partial<WatchResponse>): Promise<void> => {
    const empty = { ids: [], changes: [], revision: 0, error: undefined };
    streams.at(-1)?.handler.message({ ...empty, ...message });
    await settled();
  };
  return {
    ...{ clock, streams, watches },
    /** Reads a watch to its end. */
    read: (options: WatchOptions) => {
      const told: string[] = [];
      const over = (async () => {
        for await (const { revision, changes } of watches.open(options)) {
          told.push(`${revision}:${changes.length}`);
        }
        return 'ended';
      })().catch(({ reason }: KeychainError) => reason);
      return { told, over };
    },
    /** The watches that each stream was asked for: id and first revision. */
    asked: () =>
      streams.map(({ address, sent }) => [
        address,
        ...sent.flatMap(({ start }) => start.map(({ id, revision }) => `${id} from ${revision}`)),
      ]),
    tell: (id: number, revisions: readonly number[], through: number, bytes = 0) => {
      const value = Buffer.alloc(bytes);
      const changes = revisions.map((revision) => ({
        ...KeyChange.decode(noBytes),
        ...{ revision, value },
      }));
      return say({ ids: [id], changes, revision: through });
    },
    refuse: (id: number, reason: string) =>
      say({ ids: [id], error: { reason, message: '', metadata: {} } }),
  };
}

t.test('R24: a watch goes on at another proxy after the last whole revision', async (t) => {
  const client = startClient(t);
  const { told } = client.read({ revision: 5 });
  await client.tell(1, [], 4);
  await client.tell(1, [5, 6, 6], 6);
  await client.tell(1, [7], 6);
  client.streams[0]?.close('the proxy is gone');
  await client.clock.pass(100);
  await client.tell(2, [7, 7], 7);
  t.same(told, ['5:1', '6:2', '7:2']);
  t.same(client.asked(), [
    ['p1', '1 from 5'],
    ['p2', '2 from 7'],
  ]);
});

t.test('watches share a stream, which ends with the last one', async (t) => {
  const client = startClient(t);
  const closing = new AbortController();
  const first = client.read({ signal: closing.signal, progress: true });
  const second = client.read({ revision: 3 });
  await client.tell(1, [], 41);
  await client.tell(1, [42], 42);
  await client.tell(2, [42], 42);
  t.same(first.told, ['41:0', '42:1'], 'progress is told if the application asks');
  t.same(second.told, ['42:1']);
  t.same(client.asked(), [['p1', '1 from 0', '2 from 3']]);
  closing.abort();
  t.equal(await first.over, 'ended');
  t.same(client.streams[0]?.sent.at(-1)?.cancel, [1]);
  client.watches.close();
  t.equal(await second.over, 'SHUTTING_DOWN');
  t.ok(client.streams[0]?.isClosed);
});

t.test('a watch outlives proxies that stop, and ends if history has moved on', async (t) => {
  const client = startClient(t);
  const { over } = client.read({ revision: 5 });
  await client.refuse(1, 'SHUTTING_DOWN');
  await client.clock.pass(100);
  t.same(client.asked(), [
    ['p1', '1 from 5'],
    ['p2', '2 from 5'],
  ]);
  await client.refuse(2, 'COMPACTED');
  t.equal(await over, 'COMPACTED');
});

t.test('changes that are not read in time are asked for again', async (t) => {
  const client = startClient(t);
  const changes = client.watches.open({ revision: 1 });
  const first = changes.next();
  await client.tell(1, [1], 1);
  t.match(await first, { value: { revision: 1 } });
  // The application is busy with the first change.
  for (const revision of [2, 3, 4]) await client.tell(1, [revision], revision, unreadBytesMax / 2);
  t.same(client.streams[0]?.sent.at(-1)?.cancel, [1]);
  t.match(await changes.next(), { value: { revision: 2 } });
  t.match(await changes.next(), { value: { revision: 3 } });
  const fourth = changes.next();
  await settled();
  t.same(client.asked(), [['p1', '1 from 1', '2 from 4']]);
  await client.tell(2, [4], 4);
  t.match(await fourth, { value: { revision: 4 } });
  await changes.return();
});

t.test('only the newest mark of progress is kept for an application that is busy', async (t) => {
  const client = startClient(t);
  const changes = client.watches.open({ revision: 1, progress: true });
  const first = changes.next();
  await client.tell(1, [1], 1);
  t.match(await first, { value: { revision: 1 } });
  for (const revision of [2, 3, 4]) await client.tell(1, [], revision);
  t.match(await changes.next(), { value: { revision: 4 } });
  await changes.return();
});

t.test('a watch goes on with a new token, but not for ever if each is refused', async (t) => {
  let logins = 0;
  const client = startClient(t, async () => ({
    ...LoginResponse.decode(noBytes),
    token: `t${++logins}`,
  }));
  const { over } = client.read({ revision: 5 });
  await settled();
  await client.tell(1, [5, 6], 6);
  await client.refuse(1, 'TOKEN_EXPIRED');
  const [start] = client.streams[0]?.sent.at(-1)?.start ?? [];
  t.strictSame([start?.revision, start?.token, start?.resumed], [7, 't2', undefined]);
  for (let id = 2; id <= 61; id += 1) {
    await client.refuse(id, 'TOKEN_REVOKED');
    t.equal(logins, id, 'the new password may not have reached all nodes yet');
    await client.clock.pass(1_000);
    await settled();
  }
  t.same([await over, logins], ['TOKEN_REVOKED', 61]);
});

t.test('a watch that is too large for a message is refused alone', async (t) => {
  const client = startClient(t);
  client.read({ revision: 5 });
  t.equal(await client.read({ key: Buffer.alloc(25 << 20) }).over, 'KEY_TOO_LARGE');
  t.same(client.asked(), [['p1', '1 from 5']]);
});

t.test('a watch waits through an outage of logins, until it is ended', async (t) => {
  let [logins, isDown] = [0, true];
  const client = startClient(t, async () => {
    logins += 1;
    if (isDown) throw new KeychainError('DEADLINE', 'no answer');
    return LoginResponse.decode(noBytes);
  });
  const ending = new AbortController();
  const { over } = client.read({ revision: 5, signal: ending.signal });
  await settled();
  for (const id of [1, 2]) {
    isDown = false;
    await client.clock.pass(100);
    t.equal(client.asked().at(-1)?.at(-1), `${id} from 5`);
    isDown = true;
    await client.refuse(id, 'TOKEN_EXPIRED');
  }
  ending.abort();
  t.equal(await over, 'ended');
  await client.clock.pass(100);
  const before = logins;
  await client.clock.pass(1_000);
  t.equal(logins, before);
});

t.test('a watch yields none of its unread changes after its signal', async (t) => {
  const client = startClient(t);
  const ending = new AbortController();
  const watch = client.watches.open({ revision: 5, signal: ending.signal });
  await client.tell(1, [5, 6, 7], 7);
  t.match(await watch.next(), { value: { revision: 5 } });
  ending.abort();
  t.ok((await watch.next()).done);
});

t.test('the proxy hears of a slow reader until that has caught up', async (t) => {
  const { clock, streams, watches, tell } = startClient(t);
  /** The reports of the next second. The proxy shows that it lives. */
  const reports = async () => {
    await tell(0, [], 0);
    const sent = streams[0]?.sent.splice(0) ?? [];
    await clock.pass(1_000);
    return sent.flatMap(({ cancel, lags }) => [...cancel, ...(lags?.watches ?? [])]);
  };
  const watch = watches.open({ key: 'a', revision: 5 });
  await settled();
  await tell(1, [5, 6], 6);
  await watch.next();
  t.same(await reports(), []);
  t.same(await reports(), [{ id: 1, behindMs: 1_000, paused: false }], 'also of a few bytes');
  await tell(1, [7], 7, unreadBytesMax + 1);
  await tell(1, [8], 8);
  t.match((await reports()).at(-1), { id: 1, behindMs: 2_000, paused: true });
  await reports();
  for (const _ of [6, 7]) await watch.next();
  t.same(
    (await reports()).slice(-2),
    [1, { id: 2, behindMs: 2_000, paused: false }],
    'and under its next id',
  );
  await tell(2, [8], 8);
  streams[0]?.handler.message({
    ids: [2],
    changes: [],
    revision: 8,
    error: undefined,
    progress: true,
  });
  await watch.next();
  await reports();
  t.same(await reports(), []);
});
