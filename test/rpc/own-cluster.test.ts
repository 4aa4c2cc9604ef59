import t, { type Test } from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { systemClock } from '../../src/base/clock.js';
import { RaftMessage, RaftService } from '../../src/gen/keychaindb/v1/raft.js';
import { SocketNetwork } from '../../src/net/dial/network.js';
import { Handshake } from '../../src/rpc/handshake.js';
import { stream, unary } from '../../src/rpc/method.js';
import { OwnCluster } from '../../src/rpc/own-cluster.js';
import { listenWith } from '../../tools/lab/base/listener.js';
import { ManualClock } from '../support/manual-clock.js';

const [ours, theirs] = [Uint8Array.of(1), Uint8Array.of(2)];

function handshakeOf(process: string, cluster?: Uint8Array): Handshake {
  const handshake = new Handshake({ process, clock: systemClock, refused: () => undefined });
  if (cluster !== undefined) handshake.cluster.adopt(cluster);
  return handshake;
}

/** `server a` dials `server b`, which echoes. `heard`: what reached the methods of `server b`. */
async function pair(t: Test, ofDialer?: Uint8Array, ofAnswerer?: Uint8Array) {
  const [dialer, answerer] = [
    handshakeOf('server a', ofDialer),
    handshakeOf('server b', ofAnswerer),
  ];
  dialer.advertise('a:7100');
  const heard: string[] = [];
  const methods = [
    stream(RaftService.messages, (_call, channel) => ({
      message: (message) => void (heard.push('message') && channel.send(message)),
      closed: () => undefined,
    })),
    unary(RaftService.prepareRecords, () => ({ calls: heard.push('call') })),
  ];
  const { address, close } = await listenWith(methods, { handshake: answerer });
  const network = new SocketNetwork(dialer);
  t.teardown(close);
  t.teardown(() => network.close());
  const open = () => {
    let echo = (): void => undefined;
    const echoed = new Promise<void>((resolve) => {
      echo = resolve;
    });
    const closed = new Promise<string>((closed) => {
      const channel = network.dialer(RaftService.messages).dial(address, { message: echo, closed });
      channel.send(RaftMessage.decode(noBytes));
    });
    return { echoed, closed };
  };
  const request = RaftService.prepareRecords.requestDeserialize(Buffer.alloc(0));
  const call = () =>
    network.call(address, RaftService.prepareRecords, request, { timeoutMs: 10_000 });
  return { dialer, answerer, address, heard, open, call };
}

t.test('processes of two clusters exchange nothing, and each names the other', async (t) => {
  for (const way of ['stream', 'call']) {
    const { dialer, answerer, address, heard, open, call } = await pair(t, ours, theirs);
    const message = /server b belongs to cluster 02, and server a to cluster 01/;
    if (way === 'stream') t.match(await Promise.race(Object.values(open())), message);
    else await t.rejects(call(), { reason: 'NO_LEADER', message });
    t.same(heard, []);
    t.same(dialer.cluster.strangers, [{ process: 'server b', address, cluster: '02' }]);
    t.same(answerer.cluster.strangers, [{ process: 'server a', address: 'a:7100', cluster: '01' }]);
  }
});

t.test('a process that names no cluster is served, and serves', async (t) => {
  for (const clusters of [
    [ours, ours],
    [ours, undefined],
    [undefined, ours],
  ]) {
    const { heard, open, call } = await pair(t, ...clusters);
    await open().echoed;
    await call();
    t.same(heard, ['message', 'call']);
  }
});

t.test('a process that learns its cluster closes the streams of strangers', async (t) => {
  const { answerer, open } = await pair(t, ours, undefined);
  const { echoed, closed } = open();
  await echoed;
  answerer.cluster.adopt(theirs);
  t.match(await closed, /they exchange nothing/);
});

t.test('a process keeps its first cluster, and forgets strangers that are gone', async (t) => {
  const clock = new ManualClock();
  const cluster = new OwnCluster(clock);
  t.same([cluster.adopt(ours), cluster.adopt(theirs), cluster.hex], [true, false, '01']);
  const news: boolean[] = [];
  cluster.whenMet((_stranger, isNew) => news.push(isNew));
  const meet = (address: string) =>
    cluster.rejects({ process: 'server x', address, cluster: '02' });
  meet('x:1');
  meet('x:1');
  t.same(news, [true, false]);
  for (let port = 0; port < 100; port += 1) meet(`y:${port}`);
  t.equal(cluster.strangers.length, 64);
  await clock.pass(10_001);
  t.same(cluster.strangers, []);
});
