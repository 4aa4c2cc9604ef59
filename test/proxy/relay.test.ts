import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { systemRandom } from '../../src/base/random.js';
import {
  LoginRequest,
  type SessionRequest,
  type SessionResponse,
} from '../../src/gen/keychaindb/v1/kv.js';
import type { RelayRequest } from '../../src/gen/keychaindb/v1/server.js';
import { acceptRelay, RoutedLink, throughRelays } from '../../src/proxy/relay.js';
import { FakeChannel, FakeDialer } from '../support/fake-channel.js';
import { ManualClock } from '../support/manual-clock.js';
import { putOf } from '../support/operations.js';
import { view } from '../support/views.js';

const greeting: SessionResponse = { results: [], view: view(1, 'a c') };
const ignore = (): undefined => undefined;

t.test('a proxy goes round a cut, and returns to the direct way', async (t) => {
  const clock = new ManualClock();
  const dialer = new FakeDialer<SessionRequest, SessionResponse>();
  const relays = new FakeDialer<RelayRequest, SessionResponse>();
  const link = new RoutedLink(
    {
      address: 'a:1',
      dialer,
      clock,
      random: systemRandom,
      isOurs: () => true,
      connected: ignore,
      message: ignore,
      lost: ignore,
    },
    () => throughRelays(relays, 'a', () => ['c:1']),
  );
  const pass = async (): Promise<void> => {
    await new Promise(setImmediate);
    await clock.pass(2_000);
  };
  const cut = (): Promise<void> => {
    dialer.to('a:1').close('no connection in time');
    return pass();
  };
  await cut();
  t.equal(relays.channels.length, 0, 'one lost stream is no cut');
  await cut();
  relays.to('c:1').handler.message(greeting);
  await cut();
  link.send(putOf('k', 'relayed'), 10);
  await pass();
  t.match(relays.to('c:1').sent.at(-1), { member: 'a', request: { operations: { length: 1 } } });
  dialer.to('a:1').handler.message(greeting);
  link.send(putOf('k', 'direct'), 10);
  await pass();
  t.equal(dialer.to('a:1').sent.at(-1)?.operations.length, 1);
  t.ok(relays.to('c:1').isClosed);
});

t.test('a relay names a caller that it cannot believe (A2)', async (t) => {
  const senderFrom = (isOfProxy: boolean) => {
    const nodes = new FakeDialer<SessionRequest, SessionResponse>();
    const caller = new FakeChannel<SessionResponse, RelayRequest>('', {
      message: ignore,
      closed: ignore,
    });
    const operations = [{ ...putOf('k', 'v'), sender: { address: '10.0.0.1' } }];
    const relay = acceptRelay(
      nodes,
      () => view(1, 'a c'),
      '10.0.0.9',
    )(Object.assign(caller, { isOfProxy }));
    relay.message({ member: 'a', request: { operations, cancelled: [] } });
    return nodes.channels[0]?.sent[0]?.operations[0]?.sender;
  };
  t.same(senderFrom(true), { address: '10.0.0.1' });
  t.match(senderFrom(false), { address: '10.0.0.1', via: '10.0.0.9' });
});

t.test('a relay reaches members only, and lends nobody its certificate', async (t) => {
  const relay = (member: string, operation = putOf('k', 'v')) => {
    const nodes = new FakeDialer<SessionRequest, SessionResponse>();
    const caller = new FakeChannel<SessionResponse, RelayRequest>('', {
      message: ignore,
      closed: ignore,
    });
    acceptRelay(
      nodes,
      () => view(1, 'a c'),
      '10.0.0.9',
    )(caller).message({
      member,
      request: { operations: [operation], cancelled: [] },
    });
    nodes.channels[0]?.handler.message(greeting);
    return [nodes.channels.flatMap(({ sent }) => sent).length, caller.sent.length, caller.isClosed];
  };
  const value = { ...LoginRequest.decode(noBytes), certified: true };
  t.same(relay('a'), [1, 1, false]);
  t.same(relay('elsewhere:80'), [0, 0, true]);
  t.same(relay('a', { ...putOf('k', 'v'), operation: { $case: 'login', value } }), [0, 0, true]);
});
