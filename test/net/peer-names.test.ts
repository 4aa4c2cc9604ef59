import { promises as dns, type LookupAddress } from 'node:dns';
import t, { type Test } from 'tap';
import { addressOf } from '../../src/base/address.js';
import { noBytes } from '../../src/base/bytes.js';
import { systemClock } from '../../src/base/clock.js';
import { RaftMessage, RaftService } from '../../src/gen/keychaindb/v1/raft.js';
import { dialGrpc } from '../../src/net/dial/legacy.js';
import { SocketNetwork } from '../../src/net/dial/network.js';
import { slowLookupMs, withLastAnswer } from '../../src/net/dial/shared-lookup.js';
import { Handshake } from '../../src/rpc/handshake.js';
import { stream, unary } from '../../src/rpc/method.js';
import type { Dialer } from '../../src/rpc/streams/channel.js';
import { listenWith } from '../../tools/lab/base/listener.js';
import { ManualClock, settled } from '../support/manual-clock.js';

type Found = readonly LookupAddress[];

const at = (address: string): Found => [{ address, family: 4 }];
const notFound = Object.assign(new Error('no such name'), { code: 'ENOTFOUND' });

/** A name server that answers when the test says so. `dial` notes its results in `got`. */
function nameServer() {
  const clock = new ManualClock();
  const lookups: { answer(found: Found): void; fail(error: Error): void }[] = [];
  const resolve = withLastAnswer(
    () => new Promise<Found>((answer, fail) => lookups.push({ answer, fail })),
    clock,
  );
  const got: unknown[] = [];
  const dial = (name = 'a'): void =>
    void resolve(name).then(
      ([first]) => got.push(first?.address),
      (error: NodeJS.ErrnoException) => got.push(error.code),
    );
  const end = (result: string | Error): Promise<void> => {
    if (result instanceof Error) lookups.at(-1)?.fail(result);
    else lookups.at(-1)?.answer(at(result));
    return settled();
  };
  return { clock, lookups, got, dial, end };
}

t.test('a lookup that fails gives the last answer for its name', async (t) => {
  const { clock, got, dial, end } = nameServer();
  for (const result of [notFound, 'old', notFound, 'new', notFound]) {
    dial();
    await end(result);
  }
  dial('b');
  await end(notFound);
  t.same(got, ['ENOTFOUND', 'old', 'old', 'new', 'new', 'ENOTFOUND']);
  t.equal(clock.timers, 0);
});

t.test('a slow lookup delays one dial, and its late answer serves the next', async (t) => {
  const { clock, lookups, got, dial, end } = nameServer();
  dial();
  await clock.pass(10 * slowLookupMs);
  t.same(got, [], 'the first lookup has nothing to fall back on');
  await end('old');
  dial();
  await clock.pass(slowLookupMs - 1);
  t.same(got, ['old']);
  await clock.pass(1);
  dial();
  await settled();
  t.same(got, ['old', 'old', 'old']);
  t.equal(lookups.length, 2);
  await end('new');
  dial();
  await clock.pass(slowLookupMs);
  t.equal(got.at(-1), 'new');
});

function handshakeOf(process: string): Handshake {
  return new Handshake({ process, clock: systemClock, refused: () => undefined });
}

function networkOf(t: Test): SocketNetwork {
  const network = new SocketNetwork(handshakeOf('server a'));
  t.teardown(() => network.close());
  return network;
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
  t.test(`streams and calls reach a known peer while its lookup ${outage}`, async (t) => {
    const methods = [
      stream(RaftService.messages, (_call, channel) => ({
        message: (message) => void channel.send(message),
        closed: () => undefined,
      })),
      unary(RaftService.probeAddress, () => ({ isReachable: true })),
    ];
    const listener = await listenWith(methods, { handshake: handshakeOf('server b') });
    t.teardown(listener.close);
    const address = `${outage}.invalid:${addressOf(listener.address).port}`;
    const real = dns.lookup;
    t.teardown(() => void Object.assign(dns, { lookup: real }));
    // The peer does not listen at the first address of its name.
    Object.assign(dns, { lookup: async () => [...at('127.0.0.2'), ...at('127.0.0.1')] });
    t.equal(await echoOf(networkOf(t).dialer(RaftService.messages), address), 'echo');

    Object.assign(dns, { lookup });
    const network = networkOf(t);
    t.equal(await echoOf(network.dialer(RaftService.messages), address), 'echo');
    t.equal(await echoOf(dialGrpc(network.streams, RaftService.messages), address), 'echo');
    const called = network.call(
      address,
      RaftService.probeAddress,
      { address },
      { timeoutMs: 10_000 },
    );
    t.same(await called, { isReachable: true });
    await listener.close();
    t.equal(
      await network.probe(address, 2 * slowLookupMs),
      'silent',
      'an old address proves nothing',
    );
  });
}
