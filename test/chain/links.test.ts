import t from 'tap';
import { KeychainError } from '../../src/base/errors.js';
import type { ChainInput } from '../../src/chain/protocol/inputs.js';
import { VersionStore } from '../../src/chain/store/version-store.js';
import { Links } from '../../src/chain/streams/chain-streams.js';
import { FeedFaults } from '../../src/chain/streams/feed-faults.js';
import { Hops } from '../../src/chain/telemetry/hops.js';
import { stuckMsMax } from '../../src/coordinator/detector/limits.js';
import type { FollowDown, FollowUp } from '../../src/gen/keychaindb/v1/chain.js';
import { readError } from '../../src/log/engine/rocks-status.js';
import { BlocksDropped, type EventLog, origin } from '../../src/log/event-log.js';
import { tell } from '../../src/log/loop/subscribers.js';
import type { Store } from '../../src/log/open-log.js';
import type { Records } from '../../src/log/records.js';
import { FakeChannel, FakeDialer } from '../support/fake-channel.js';
import { ManualClock } from '../support/manual-clock.js';
import { PureCluster } from '../support/pure-cluster.js';
import { view } from '../support/views.js';

const emptyDown: FollowDown = {
  ...{ header: undefined, dial: 0, common: undefined, syncedThrough: undefined },
  ...{ watermark: undefined, items: [], snapshot: undefined },
};
const versions = new VersionStore({} as Store, { cacheBytes: 0 });
const pace = { compactionShare: 1, chunkBytes: 1 };
const hello: FollowUp = { header: undefined, dial: 0, message: undefined };

/** The links of a middle node that has dialed its predecessor. */
function linked() {
  const cluster = new PureCluster();
  cluster.serve(view(1, 'a b c'));
  const { state } = cluster.node('b');
  const number = state.up?.dial ?? 0;
  const dialer = new FakeDialer<FollowUp, FollowDown>();
  const parts = { state, ...({} as Store), clock: new ManualClock(), versions, pace, give() {} };
  const links = new Links(parts, dialer, new Hops(() => undefined));
  const dial = () => {
    tell(links.effects, { type: 'dialPredecessor', address: 'a', dial: number, hello });
    const channel = dialer.to('a');
    channel.sent.length = 0;
    return channel;
  };
  const acknowledge = (): void => tell(links.effects, { type: 'acknowledge', dial: number });
  const write = (): void => void cluster.put('a', 'k', 'v');
  return { dial, acknowledge, write };
}

t.test('a step that syncs and commits is acknowledged once', async (t) => {
  const { dial, acknowledge, write } = linked();
  const channel = dial();
  write();
  acknowledge();
  acknowledge();
  await Promise.resolve();
  t.equal(channel.sent.length, 1);
  write();
  acknowledge();
  t.equal(channel.sent.length, 2);
});

t.test('while one acknowledgment is on its way what changes goes with the next one', async (t) => {
  const { dial, acknowledge, write } = linked();
  const channel = dial();
  channel.isSlow = true;
  acknowledge();
  write();
  acknowledge();
  write();
  acknowledge();
  t.equal(channel.sent.length, 1);
  channel.take();
  await Promise.resolve();
  t.equal(channel.sent.length, 2);
});

t.test('a new link is told what the one before was told already', async (t) => {
  const { dial, acknowledge } = linked();
  dial();
  acknowledge();
  const next = dial();
  acknowledge();
  t.equal(next.sent.length, 1);
});

/** A node with a follower, and a log that throws when it is read. Shows the inputs of its core, and its notices. */
function feeder(error: Error, members = 'a b') {
  const cluster = new PureCluster();
  cluster.serve(view(1, members));
  const given: ChainInput['type'][] = [];
  const notices: string[] = [];
  cluster.put('a', 'k', 'v');
  const cursor = () => ({ index: -1, next: () => Promise.reject(error), close() {} });
  const clock = new ManualClock();
  const parts = {
    ...{
      state: cluster.node('a').state,
      log: { cursor, last: origin } as unknown as EventLog,
      records: {} as Records,
    },
    ...{ clock, versions, pace, notice: (text: string) => void notices.push(text) },
    give: ({ type }: ChainInput) => void given.push(type),
  };
  const links = new Links(parts, new FakeDialer(), new Hops(() => undefined));
  const handler = { message: () => undefined, closed: () => undefined };
  let link = 0;
  const feed = async (): Promise<void> => {
    links.accept(new FakeChannel<FollowDown, FollowUp>('b', handler));
    link += 1;
    const first = { ...emptyDown, dial: link };
    tell(links.effects, { type: 'feed', link, dial: link, common: origin, first });
    await clock.pass(0);
  };
  return { links, clock, given, notices, feed };
}

async function fedFrom(error: Error): Promise<readonly ChainInput['type'][]> {
  const { given, feed } = feeder(error);
  await feed();
  return given;
}

t.test(
  'a block that can not be read when a follower needs it is damage of this store',
  async (t) => {
    const damaged = await fedFrom(new KeychainError('CORRUPT', 'block 7 is damaged'));
    t.same(damaged, ['DownLinkClosed', 'DamageFound']);
  },
);

t.test(
  'a block that can not be read for want of a file handle is none, and the chain stands still behind it',
  async (t) => {
    const text = 'IO error: While open a file: /d/1.sst: Too many open files';
    const { links, clock, given, notices, feed } = feeder(readError(new Error(text)));
    t.equal(links.faults.lastedMs(clock.monotonic()), 0);
    for (let tries = 1; tries <= 60; tries += 1) {
      await feed();
      t.equal(given.length, tries - 1, 'it asks again after a moment');
      await clock.pass(200);
    }
    t.strictSame([...new Set(given)], ['DownLinkClosed']);
    t.ok(
      links.faults.lastedMs(clock.monotonic()) >= stuckMsMax,
      'as with a disk that hangs, it goes',
    );
    t.match(notices, [/^a follower can't catch up: .*Too many open files/]);
    await clock.pass(5_000);
    t.equal(links.faults.lastedMs(clock.monotonic()), 0, 'nobody asks in vain any more');
  },
);

t.test('nobody goes for a member that is synced and can not be fed', async (t) => {
  const failed = readError(new Error('IO error: While open a file: /d/1.sst: Too many open files'));
  const { links, clock, notices, feed } = feeder(failed, 'a b~sync');
  for (let tries = 1; tries <= 60; tries += 1) {
    await feed();
    await clock.pass(200);
    t.equal(links.faults.lastedMs(clock.monotonic()), 0);
  }
  t.equal(notices.length, 1);
});

t.test('a fault that each time passes does not add up', async (t) => {
  const faults = new FeedFaults();
  faults.failed(1_000);
  faults.failed(2_000);
  t.equal(faults.lastedMs(2_500), 1_000);
  faults.over();
  faults.failed(3_000);
  t.equal(faults.lastedMs(3_500), 0);
});

t.test(
  'a follower that needs what was dropped meanwhile asks again, and nothing is damaged',
  async (t) => {
    t.same(await fedFrom(new BlocksDropped('dropped')), ['DownLinkClosed']);
  },
);
