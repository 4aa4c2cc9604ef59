import { promises as dns, type LookupAddress } from 'node:dns';
import t, { type Test } from 'tap';
import { addressOf } from '../../src/base/address.js';
import { noBytes } from '../../src/base/bytes.js';
import { systemClock } from '../../src/base/clock.js';
import { KeychainError } from '../../src/base/errors.js';
import { RaftMessage, RaftService } from '../../src/gen/keychaindb/v1/raft.js';
import { SocketNetwork } from '../../src/net/dial/network.js';
import { type AddressBook, slowLookupMs } from '../../src/rpc/address-book.js';
import { Handshake } from '../../src/rpc/handshake.js';
import { stream, unary } from '../../src/rpc/method.js';
import type { Dialer } from '../../src/rpc/streams/channel.js';
import { listenWith } from '../../tools/lab/base/listener.js';

type Found = readonly LookupAddress[];

const at = (address: string): Found => [{ address, family: 4 }];
const realLookup = dns.lookup;
const notFound = Object.assign(new Error('no such name'), { code: 'ENOTFOUND' });

function handshakeOf(process: string, address?: string): Handshake {
  const handshake = new Handshake({ process, clock: systemClock, refused: () => undefined });
  if (address !== undefined) handshake.advertise(address);
  return handshake;
}

function networkOf(t: Test, handshake = handshakeOf('server a')): SocketNetwork {
  const network = new SocketNetwork(handshake);
  t.teardown(() => network.close());
  return network;
}

function resolveBy(t: Test, lookup: () => Promise<Found>): void {
  t.teardown(() => void Object.assign(dns, { lookup: realLookup }));
  Object.assign(dns, { lookup });
}

/** It refuses a call without a level. */
async function serve(t: Test, handshake: Handshake, address?: string) {
  const methods = [
    stream(RaftService.messages, (_call, channel) => ({
      message: (message) => void channel.send(message),
      closed: () => undefined,
    })),
    unary(RaftService.prepareRecords, (_call, { records }) => {
      if (records === 0) throw new KeychainError('BAD_REQUEST', 'no level');
      return {};
    }),
  ];
  const listener = await listenWith(methods, { handshake, ...(address && { address }) });
  t.teardown(listener.close);
  return listener;
}

function ask(network: SocketNetwork, at: string, records = 1): Promise<string> {
  return network.call(at, RaftService.prepareRecords, { records }, { timeoutMs: 10_000 }).then(
    () => 'answer',
    (error: Error) => error.message,
  );
}

function echoOf(dialer: Dialer<RaftMessage, RaftMessage>, address: string): Promise<string> {
  return new Promise((resolve) => {
    const channel = dialer.dial(address, { message: () => resolve('echo'), closed: resolve });
    channel.send(RaftMessage.decode(noBytes));
  });
}

const outages: Readonly<Record<string, () => Promise<Found>>> = {
  fails: () => Promise.reject(notFound),
  hangs: () => new Promise(() => undefined),
};

for (const [outage, lookup] of Object.entries(outages)) {
  t.test(`a restarted process reaches a known peer while its lookup ${outage}`, async (t) => {
    const listener = await serve(t, handshakeOf('server b'));
    const address = `${outage}.invalid:${addressOf(listener.address).port}`;
    // The peer does not listen at the first address of its name.
    resolveBy(t, async () => [...at('127.0.0.2'), ...at('127.0.0.1')]);
    const [before, after] = [handshakeOf('server a'), handshakeOf('server a')];
    t.equal(await echoOf(networkOf(t, before).dialer(RaftService.messages), address), 'echo');
    t.same(before.peers.working, { [`${outage}.invalid`]: '127.0.0.1' });

    resolveBy(t, lookup);
    after.peers.restore(before.peers.working);
    const network = networkOf(t, after);
    t.equal(await echoOf(network.dialer(RaftService.messages), address), 'echo');
    t.equal(await ask(network, address), 'answer');
    await listener.close();
    t.equal(
      await network.probe(address, 2 * slowLookupMs),
      'silent',
      'an old address proves nothing',
    );
  });
}

for (const [what, learn, meant] of [
  ['a view', (book, address) => book.expect([{ id: 'b', address }]), 'b'],
  ['a call', (book, address) => book.met({ id: 'b', address }), 'b'],
  [
    'the list of coordinators',
    (book, address) => book.expectCoordinators([address, 'c.invalid:1']),
    'another coordinator',
  ],
] satisfies [string, (book: AddressBook, address: string) => void, string][]) {
  t.test(`an open stream ends when ${what} shows that it has gone astray`, async (t) => {
    const { port } = addressOf((await serve(t, handshakeOf('server c', 'c.invalid:1'))).address);
    const own = handshakeOf('server a');
    const dialer = networkOf(t, own).dialer(RaftService.messages);
    resolveBy(t, async () => at('127.0.0.1'));
    const open = async (address: string) => {
      const [echoed, ended] = [Promise.withResolvers(), Promise.withResolvers()];
      const channel = dialer.dial(address, { message: echoed.resolve, closed: ended.resolve });
      channel.send(RaftMessage.decode(noBytes));
      await echoed.promise;
      return { channel, ended: ended.promise };
    };
    const [astray, alias] = [await open(`b.invalid:${port}`), await open(`alias.invalid:${port}`)];
    learn(own.peers, `b.invalid:${port}`);
    t.same([astray.channel.isClosed, alias.channel.isClosed], [true, false]);
    t.same(Object.keys(own.peers.working), ['alias.invalid']);
    astray.channel.close('it was left open');
    t.equal(await astray.ended, `c answers at 127.0.0.1 in place of ${meant}`);
  });
}

t.test('streams and calls hang up on another server, and follow the name', async (t) => {
  const { port } = addressOf((await serve(t, handshakeOf('server c', 'c.invalid:1'))).address);
  const address = `b.invalid:${port}`;
  await serve(t, handshakeOf('server b', address), `127.0.0.2:${port}`);
  const own = handshakeOf('server a');
  const network = networkOf(t, own);
  resolveBy(t, async () => at('127.0.0.1'));
  t.equal(await ask(network, address), 'answer', 'an address that nobody has may be an alias');

  own.peers.expect([{ id: 'b', address }]);
  const dialer = network.dialer(RaftService.messages);
  t.equal(await echoOf(dialer, address), 'c answers at 127.0.0.1 in place of b');
  t.match(await ask(network, address), 'c answers in place of b');
  t.match(await ask(network, address, 0), 'c answers in place of b', 'its error is not passed on');
  t.same(own.peers.working, {});

  resolveBy(t, async () => at('127.0.0.2'));
  t.equal(await ask(network, address), 'answer');
  t.equal(await echoOf(dialer, address), 'echo');
});
