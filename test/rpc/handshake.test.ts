import { Metadata } from '@grpc/grpc-js';
import t from 'tap';
import { systemClock } from '../../src/base/clock.js';
import { KeychainError } from '../../src/base/errors.js';
import { RaftMessage, RaftService } from '../../src/gen/keychaindb/v1/raft.js';
import { TelemetryService } from '../../src/gen/keychaindb/v1/telemetry.js';
import { Connections } from '../../src/net/dial/connections.js';
import { dialStream } from '../../src/net/dial/framed-dialer.js';
import { headersIn, metadataOf } from '../../src/net/dial/grpc-call.js';
import { SocketNetwork } from '../../src/net/dial/network.js';
import { Handshake, type RefusedPeer } from '../../src/rpc/handshake.js';
import { stream, unary } from '../../src/rpc/method.js';
import type { Acceptor } from '../../src/rpc/streams/channel.js';
import { TelemetryPeers } from '../../src/telemetry/peers.js';
import { listenWith } from '../../tools/lab/base/listener.js';
import { ManualClock } from '../support/manual-clock.js';

/* Processes of different versions on this machine. */

const current = { major: 1, minor: 7 };
const previous = { major: 1, minor: 6 };
const tooOld = { major: 1, minor: 5 };
const newerMinor = { major: 1, minor: 8 };
const newerMajor = { major: 2, minor: 0 };

interface Teardown {
  teardown(done: () => unknown): void;
}

interface Side {
  readonly handshake: Handshake;
  /** Peers that this process told its operator of, in order. */
  readonly told: RefusedPeer[];
}

function side(process: string, version: typeof current, clock = systemClock): Side {
  const told: RefusedPeer[] = [];
  const refused = (peer: RefusedPeer): void => void told.push(peer);
  return { handshake: new Handshake({ process, version, clock, refused }), told };
}

const answering =
  (heard: string[]): Acceptor<RaftMessage, RaftMessage> =>
  (channel) => ({
    message: (message) => {
      heard.push(message.from);
      channel.send(saying('answer'));
    },
    closed: () => undefined,
  });

function saying(from: string): RaftMessage {
  return { ...RaftMessage.decode(new Uint8Array(0)), from };
}

/** A process that listens; `heard`: what reached its handlers. */
async function accepting(t: Teardown, { handshake }: Side) {
  const heard: string[] = [];
  const methods = [
    stream(RaftService.messages, (_call, channel) => answering(heard)(channel)),
    unary(TelemetryService.setLogLevel, (_call, { process, level }) => {
      heard.push(level);
      return { process, before: 'info' };
    }),
  ];
  const listener = await listenWith(methods, { handshake });
  t.teardown(() => listener.close());
  return { address: listener.address, heard };
}

/** Says something on a stream. Resolves with the first answer, or with the reason why the stream closed. */
async function exchange(address: string, dialer: Side | undefined): Promise<string> {
  const connections = new Connections(dialer?.handshake);
  try {
    return await new Promise<string>((resolve) => {
      const channel = dialStream(connections, RaftService.messages).dial(address, {
        message: ({ from }) => {
          channel.close('answered');
          resolve(from);
        },
        closed: (reason) => resolve(`closed: ${reason}`),
      });
      channel.send(saying('dialer'));
    });
  } finally {
    connections.close();
  }
}

/** A unary call: `done`, or the error. */
async function ask(address: string, { handshake }: Side): Promise<string> {
  const connections = new SocketNetwork(handshake);
  const peers = new TelemetryPeers(connections, async () => new Map([['a', address]]));
  try {
    await peers.setLogLevel({ process: 'a', level: 'warn' });
    return 'done';
  } catch (error) {
    const { reason, message } = KeychainError.from(error);
    return `${reason}: ${message}`;
  } finally {
    connections.close();
  }
}

t.test('the previous and the next release are understood, on either side', async (t) => {
  for (const [dials, accepts] of [
    [newerMinor, current],
    [current, newerMinor],
    [previous, current],
    [current, previous],
  ] as const) {
    const acceptor = side('node n2', accepts);
    const dialer = side('node n1', dials);
    const { address, heard } = await accepting(t, acceptor);
    t.equal(await exchange(address, dialer), 'answer');
    t.equal(await ask(address, dialer), 'done');
    t.same(heard, ['dialer', 'warn']);
    t.same([...acceptor.told, ...dialer.told], []);
  }
});

t.test(
  'after the upgrade only the nodes and proxies of the previous release are heard',
  async (t) => {
    const upgraded = side('server s1', current);
    const { address } = await accepting(t, upgraded);
    t.equal(await ask(address, side('server s2', previous)), 'done');
    upgraded.handshake.isUpgraded = true;
    for (const process of ['server s2', 'coordinator c2']) {
      const remedy = new RegExp(`^VERSION_UNKNOWN: .*; upgrade ${process}$`);
      t.match(await ask(address, side(process, previous)), remedy);
    }
    for (const process of ['node n1', 'proxy p1'])
      t.equal(await ask(address, side(process, previous)), 'done');
    t.equal(await ask(address, side('server s2', current)), 'done');
    const older = await accepting(t, side('server s3', previous));
    t.match(
      await exchange(older.address, upgraded),
      /^closed: .*upgrade server s3/,
      'if it is dialed',
    );
  },
);

t.test(
  'an accepting process refuses another major version before anything is handled',
  async (t) => {
    for (const [dials, accepts] of [
      [newerMajor, current],
      [current, newerMajor],
    ] as const) {
      const acceptor = side('coordinator c1', accepts);
      const dialer = side('node n1', dials);
      const { address, heard } = await accepting(t, acceptor);
      const [older, newer] =
        dials === newerMajor ? ['coordinator c1', 'node n1'] : ['node n1', 'coordinator c1'];
      const remedy = `upgrade ${older}, or start ${newer} with the program that it had before`;
      const message = `node n1 speaks protocol ${dials.major}.${dials.minor}, coordinator c1 speaks ${accepts.major}.${accepts.minor}: they exchange nothing`;
      for (let attempt = 0; attempt < 3; attempt += 1) {
        t.match(await exchange(address, dialer), `${message}; ${remedy}`);
        t.equal(await ask(address, dialer), `VERSION_UNKNOWN: ${message}; ${remedy}`);
      }
      t.same(heard, [], 'nothing reached a handler');
      const dialed = { process: 'node n1', version: `${dials.major}.0` };
      t.match(acceptor.told, [{ message, remedy, ...(dials === newerMajor ? dialed : {}) }]);
      t.match(dialer.told, [{ process: 'coordinator c1', message, remedy }]);
      t.same([acceptor.told.length, dialer.told.length], [1, 1], 'told once, not for each try');
      t.same(acceptor.handshake.refused, acceptor.told);
    }
  },
);

t.test('a client names no version, and is not refused', async (t) => {
  const { address } = await accepting(t, side('node n2', newerMajor));
  const client = new SocketNetwork();
  t.teardown(() => client.close());
  const request = { process: 'n2', level: 'debug' };
  const { before } = await client.call(address, TelemetryService.setLogLevel, request, {
    timeoutMs: 60_000,
  });
  t.equal(before, 'info');
});

t.test(
  'a release before the previous one is refused on either side, with the remedy',
  async (t) => {
    const remedy =
      /a rolling upgrade starts from release 0\.7\.0: install that on node old and all others first/;
    const [own, old] = [side('node own', current), side('node old', tooOld)];
    const { address, heard } = await accepting(t, own);
    t.notOk(own.handshake.hearsOlderPeer);
    t.match(await exchange(address, old), remedy);
    t.match(await ask(address, old), remedy);
    t.same(heard, [], 'nothing reached a handler');
    t.ok(own.handshake.hearsOlderPeer);
    t.match(old.told, [{ process: 'node own', remedy }], 'its own log has the remedy, too');

    const dialer = side('node own', current);
    t.match(await exchange((await accepting(t, old)).address, dialer), remedy);
    t.ok(dialer.handshake.hearsOlderPeer);

    t.equal(await exchange(address, side('node old', previous)), 'answer');
    t.notOk(own.handshake.hearsOlderPeer, 'until it is upgraded');
  },
);

t.test('what is no version is refused, and steers no terminal', async (t) => {
  const says = new Metadata();
  says.set('x-keychaindb-protocol', 'soon');
  says.set('x-keychaindb-process', encodeURIComponent('node \u001b[2J'));
  const { handshake, told } = side('node n1', current);
  t.equal(handshake.meet(headersIn(says), '127.0.0.1:1')?.reason, 'VERSION_UNKNOWN');
  t.match(told, [{ process: 'node  [2J', version: 'soon' }]);
});

t.test('one that was upgraded, or is silent, is told of no more', async (t) => {
  const clock = new ManualClock();
  const { handshake, told } = side('coordinator c1', current, clock);
  const as = (process: string, version: typeof current) =>
    headersIn(metadataOf(side(process, version).handshake.headers));
  handshake.meet(as('node n1', newerMajor), '');
  handshake.meet(as('node n2', newerMajor), '');
  t.equal(handshake.refused.length, 2);
  handshake.meet(as('node n1', newerMinor), '');
  t.match(handshake.refused, [{ process: 'node n2' }]);
  await clock.pass(30_001);
  t.same(handshake.refused, []);
  handshake.meet(as('node n2', newerMajor), '');
  t.same(told.length, 3, 'one that comes again is told of again');
});

t.test('of those that are refused a bounded number is remembered', async (t) => {
  const { handshake } = side('coordinator c1', current);
  for (let n = 0; n < 200; n += 1) {
    handshake.meet(headersIn(metadataOf(side(`node n${n}`, newerMajor).handshake.headers)), '');
  }
  t.equal(handshake.refused.length, 64);
  t.equal(handshake.refused.at(-1)?.process, 'node n199');
});
