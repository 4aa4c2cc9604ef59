import t from 'tap';
import { clientSilenceMs } from '../../src/base/timing.js';
import { commitThrough } from '../../src/chain/ledger/fold.js';
import { StandbyMode } from '../../src/gen/keychaindb/v1/auth.js';
import { recentBlocksMax } from '../../src/log/recent-blocks.js';
import { addUser, enable, grantRole, usersAfter } from '../model/auth/support.js';
import { settled } from '../support/manual-clock.js';
import { timing } from '../support/pure-cluster.js';
import { view } from '../support/views.js';
import { openNode, quiet, streamAt, textOf } from '../support/watching-node.js';

/* R24 at one node: what its watches tell, while the test writes, commits and cuts entries. */

t.test(
  'R24: a watch hears of a change when it is committed, and never of one that was cut',
  async (t) => {
    const node = await openNode();
    const client = streamAt(node);
    await client.start({});
    node.write('a', 'lost');
    await node.sync();
    await quiet();
    t.same(client.told(), []);
    node.cut();
    node.write('a', 'kept');
    await node.commit();
    t.same(client.told(), ['2 a=kept']);
  },
);

t.test(
  'a watch from a moment ago is told from memory, and an older one from the disk',
  async (t) => {
    const node = await openNode();
    for (let n = 0; n < recentBlocksMax; n += 1) node.write('old', `${n}`);
    await node.commit();
    const first = node.state.ledger.committedRevision + 1;
    node.writeAll([
      ['a', '1'],
      ['a', '2'],
    ]);
    // These entries change no key.
    for (let n = 0; n < 3; n += 1) node.write('absent');
    node.write('a', '3');
    await node.commit();
    node.write('a', 'cut');
    await node.sync();
    node.cut();
    const searches = t.capture(node.log, 'blockOf', node.log.blockOf);
    const all = [1, 2, 3].map((n) => `${first + n - 1} a=${n}`);
    for (const skipped of [0, 1, 2]) {
      const client = streamAt(node);
      await client.start({ revision: first + skipped });
      t.same(client.told(), all.slice(skipped));
    }
    t.equal(searches.calls.length, 0);
    const client = streamAt(node);
    await client.start({ revision: 2, key: Buffer.from('a') });
    for (let turn = 0; turn < 10; turn += 1) await node.clock.pass(1).then(quiet);
    t.same(client.told(), all);
    t.ok(searches.calls.length > 0);
  },
);

t.test('R24: a node that is behind waits until it has the revision', async (t) => {
  const node = await openNode();
  const client = streamAt(node);
  await client.start({ revision: 4 });
  for (const value of ['2', '3', '4', '5']) {
    node.write('a', value);
    await node.commit();
  }
  t.same(client.told(), ['4 a=4', '5 a=5']);
});

t.test(
  'R24: a watch that begins while an entry is staged misses nothing if it is cut',
  async (t) => {
    const node = await openNode();
    node.write('absent');
    await node.sync();
    const client = streamAt(node);
    await client.start({ revision: 2 });
    node.cut();
    node.write('a', '1');
    await node.commit();
    t.same(client.told(), ['2 a=1'], 'the change has the place of the cut entry in the log');
  },
);

t.test('R24: a watch from the past gets every change from there on, once', async (t) => {
  const node = await openNode();
  for (let n = 2; n <= 300; n += 1) node.write(n % 2 === 0 ? 'even' : 'odd', `${n}`);
  await node.commit();
  const client = streamAt(node);
  await client.start({ id: 1, key: Buffer.from('odd'), revision: 250 });
  await client.start({ id: 2, revision: 290 });
  node.write('odd', '301');
  await node.commit();
  const odd = Array.from({ length: 26 }, (_, i) => `${251 + 2 * i} odd=${251 + 2 * i}`);
  t.same(client.told(1), odd);
  t.equal(client.told(2).length, 12);
  t.equal(client.told(2).at(-1), '301 odd=301');
});

t.test('a watch of an empty store begins with its first change', async (t) => {
  const node = await openNode();
  const client = streamAt(node);
  await client.start({ revision: 1 });
  t.equal(client.error(), undefined);
  node.write('a', '2');
  await node.commit();
  t.same(client.told(), ['2 a=2']);
});

t.test('R24: a watch begins where history begins, and not before', async (t) => {
  const node = await openNode();
  for (const value of ['2', '3', '4']) node.write('a', value);
  await node.commit();
  node.state.ledger.historyFrom = 3;
  const client = streamAt(node);
  await client.start({ id: 1, revision: 2 });
  t.match(client.error(1), { reason: 'COMPACTED', metadata: { historyFrom: '3' } });
  t.notMatch(client.error(1)?.message, 'restore', 'revisions have not leapt');
  await client.start({ id: 2, revision: 3 });
  t.same(client.told(2), ['3 a=3', '4 a=4']);
});

t.test(
  'M1: a watch may be older than the snapshot of etcd, if it has missed nothing',
  async (t) => {
    const node = await openNode();
    node.writeAll([
      ['lock', '2'],
      ['gone', '3'],
      ['changed', '4'],
      ['gone'],
      ['lock'],
      ['other', '7'],
    ]);
    await node.commit();
    const { ledger } = node.state;
    const standby = { mode: StandbyMode.ACTIVE, term: 3, lag: undefined, snapshotRevision: 5 };
    ledger.committedUsers = { ...ledger.committedUsers, standby };
    ledger.historyFrom = 5;
    const watch = async (keys: object) => {
      const client = streamAt(node);
      await client.start({ revision: 4, ...keys });
      return client.error()?.reason ?? client.told();
    };
    t.same(await watch({ key: Buffer.from('lock') }), ['6 -lock']);
    for (const keys of [{ key: Buffer.from('gone') }, { key: Buffer.from('changed') }, {}])
      t.equal(await watch(keys), 'COMPACTED');
    const span = (from: string, put: number, deleted: number) => ({
      from: Buffer.from(from),
      to: Buffer.from(`${from}~`),
      put,
      deleted,
    });
    const spans = [span('c', 4, 0), span('g', 0, 5), span('l', 5, 0)];
    const earlierChanges = { compactedRevision: 0, revision: 5, spans };
    ledger.committedUsers = { ...ledger.committedUsers, earlierChanges };
    const ofPrefix = (text: string) =>
      watch({ keys: { prefix: Buffer.from(text), from: Buffer.of(), to: Buffer.of() } });
    t.same(await ofPrefix('o'), ['7 other=7'], 'no span has the prefix');
    t.same(await ofPrefix('lo'), ['6 -lock'], 'the newer put of its span is elsewhere');
    t.same([await ofPrefix('ch'), await ofPrefix('go')], ['COMPACTED', 'COMPACTED']);
    earlierChanges.compactedRevision = 4;
    t.equal(await ofPrefix('o'), 'COMPACTED', 'etcd had compacted the first revision');
    standby.snapshotRevision = 4;
    t.equal(await watch({ key: Buffer.from('lock') }), 'COMPACTED', 'after a compaction or a bump');
  },
);

t.test('R24: a watch ends if the log loses its changes while it waits for a feed', async (t) => {
  const node = await openNode();
  for (const value of ['2', '3', '4']) node.write('a', value);
  await node.commit();
  const client = streamAt(node);
  const started = client.start({ id: 1, revision: 3 }, { id: 2, revision: 4 });
  node.log.drop({ generation: 1, index: 2 });
  await started;
  t.match(client.error(1), { reason: 'COMPACTED', metadata: { historyFrom: '4' } });
  t.same(client.told(1), []);
  t.same(client.told(2), ['4 a=4']);
  const last = client.start({ id: 3, revision: 4 });
  node.log.drop({ generation: 1, index: 3 });
  await last;
  t.match(client.error(3), { reason: 'COMPACTED', metadata: { historyFrom: '5' } }, 'empty log');
  t.notOk(client.channel.isClosed, 'the other watches go on');
});

t.test(
  'R24: a watch that a proxy resumes goes on from the log, but not across a leap',
  async (t) => {
    const node = await openNode();
    for (const value of ['2', '3', '4']) node.write('a', value);
    await node.commit();
    node.state.ledger.historyFrom = 4;
    const [proxy, other] = [streamAt(node, true), streamAt(node)];
    for (const stream of [proxy, other])
      await stream.start({ revision: 3, resumed: true, previous: true });
    t.same(proxy.told(), ['3 a=3 after 2', '4 a=4 after 3']);
    t.equal(other.error()?.reason, 'COMPACTED', 'only a proxy can resume a watch');
    Object.assign(node.state.ledger, { historyFrom: 4 + 2 ** 30, committedRevision: 4 + 2 ** 30 });
    await proxy.start({ id: 2, revision: 3, resumed: true });
    t.equal(proxy.error(2)?.reason, 'COMPACTED');
  },
);

t.test('R27: no watch begins at a recovered node before its first entry', async (t) => {
  const node = await openNode();
  const { clock, state } = node;
  node.write('a', '1');
  await node.commit();
  state.active = { ...view(3, 'a'), recoveredEpoch: 3 };
  const stream = streamAt(node);
  await stream.start({ revision: 3 });
  t.ok(stream.channel.isClosed, 'the client goes to another node, or comes again');
  state.active = { ...view(3, 'a'), recoveredEpoch: 1 };
  const later = streamAt(node);
  await later.start({ revision: 3 });
  t.notOk(later.channel.isClosed, `at ${clock.monotonic()}`);
});

t.test('R24: progress names a revision only after its changes', async (t) => {
  const node = await openNode();
  const client = streamAt(node);
  await client.start({ id: 1, key: Buffer.from('b') });
  await client.start({ id: 2, key: Buffer.from('b'), revision: 100 });
  t.equal(client.through(1), 1, 'a watch hears at once where it begins');
  node.write('b', '2');
  node.write('a', '3');
  await node.sync();
  await node.clock.pass(60_000);
  node.watches.look();
  await quiet();
  t.equal(client.through(1), 1, 'nothing is committed');
  await node.commit();
  await node.clock.pass(60_000);
  node.watches.look();
  await quiet();
  t.same(client.told(1), ['2 b=2']);
  t.equal(client.through(1), 3);
  t.equal(client.through(2), 99, 'this watch has not begun');
});

t.test(
  'a watch gets the replaced objects if it asks, and only the changes that it wants',
  async (t) => {
    const node = await openNode();
    const client = streamAt(node);
    await client.start({ id: 1, previous: true });
    await client.start({ id: 2, noPuts: true });
    await client.start({ id: 3, noDeletions: true });
    node.write('a', '1');
    node.write('a', '2');
    node.write('a');
    node.write('a');
    node.write('a', '3');
    await node.commit();
    t.same(client.told(1), ['2 a=1', '3 a=2 after 1', '4 -a after 2', '5 a=3']);
    t.same(client.told(2), ['4 -a']);
    t.same(client.told(3), ['2 a=1', '3 a=2', '5 a=3']);
  },
);

t.test('a client that reads slowly gets the rest from the log, and holds nobody up', async (t) => {
  const node = await openNode();
  const [slow, fast] = [streamAt(node), streamAt(node)];
  await slow.start({});
  await fast.start({});
  slow.channel.isSlow = true;
  for (let n = 2; n < 12; n += 1) {
    node.write('a', `${n} `.padEnd(400_000, '.'));
    await node.commit();
  }
  t.equal(fast.told().length, 10);
  t.equal(slow.told().length, 3, 'a little more than 1 MiB waits');
  const searches = t.capture(node.log, 'blockOf', node.log.blockOf);
  slow.channel.isSlow = false;
  slow.channel.take();
  await quiet();
  t.equal(searches().length, 0, 'the node has kept its place in the log');
  t.same(slow.told(), fast.told());
  node.write('b', 'live');
  await node.commit();
  t.same(slow.told(), fast.told());
});

t.test('R21: a watch that is asked tells the newest revision, after every change', async (t) => {
  const node = await openNode();
  const client = streamAt(node);
  await client.start({ key: Buffer.from('a') });
  await client.ask();
  t.same(client.answers(), [1], 'everything is committed');
  node.write('a', '1');
  node.write('b', '2');
  await node.sync();
  await client.ask();
  t.same(client.answers(), [1], 'a tail may have committed what this node only has in its log');
  node.write('a', '3');
  await node.sync();
  await client.ask();
  commitThrough(node.state.ledger, { generation: 1, index: 2 });
  await node.sync();
  t.same(client.answers(), [1, 3], 'the first request does not wait for later writes');
  await node.commit();
  t.same(client.answers(), [1, 3, 4]);
  t.same(
    client.channel.sent
      .slice(-4)
      .map(({ changes, progress }) => changes.map(textOf).join() || progress),
    ['2 a=1', true, '4 a=3', true],
  );
});

t.test('progress of an entry that is cut is not waited for', async (t) => {
  const node = await openNode();
  const client = streamAt(node);
  await client.start({});
  node.write('a', 'lost');
  await node.sync();
  await client.ask();
  t.same(client.answers(), []);
  node.cut();
  await node.sync();
  t.same(client.answers(), [1]);
});

t.test('R21: without a read lease a node tells no progress', async (t) => {
  const node = await openNode();
  const client = streamAt(node);
  await client.start({});
  node.state.readLeaseUntil = 0;
  await client.ask();
  t.same(client.answers(), []);
  node.write('a', '1');
  await node.commit();
  t.same(client.answers(), [], 'others may have committed more');
  node.state.readLeaseUntil = Number.POSITIVE_INFINITY;
  node.watches.look();
  await quiet();
  t.same(client.answers(), [2]);
});

t.test('a watch that reads the past, or begins in the future, answers later', async (t) => {
  const node = await openNode();
  const client = streamAt(node);
  for (const value of ['1', '2', '3']) node.write('a', value);
  await node.commit();
  await Promise.all([
    client.start({ revision: 2 }, { id: 2, revision: 6 }),
    client.ask(),
    client.ask(2),
  ]);
  t.same(client.answers(), [4]);
  t.ok(client.told().length === 3 && client.through() === 4);
  t.same(client.answers(2), []);
  node.write('a', '4');
  await node.commit();
  t.same(client.answers(2), [5], 'the watch lacks nothing before revision 6');
});

t.test('a watch that missed nothing hears how far it has come', async (t) => {
  const node = await openNode();
  const client = streamAt(node);
  await client.start({ id: 1 });
  for (const value of ['2', '3', '4']) node.write('a', value);
  await node.commit();
  await node.clock.pass(60_000);
  node.watches.look();
  await quiet();
  await client.start({ id: 2, key: Buffer.from('b'), revision: 2 });
  t.equal(client.through(2), 4, 'else a compaction could end the watch when it moves');
});

t.test('a client may begin more watches than its stream holds answers', async (t) => {
  const node = await openNode();
  const { channel, ...client } = streamAt(node);
  channel.isSlow = true;
  await client.start(...Array.from({ length: 3_000 }, (_, n) => ({ id: n + 1 })));
  while (channel.queued > 0) {
    channel.take();
    await settled();
  }
  t.notOk(channel.isClosed);
  node.write('a', '2');
  await node.commit();
  t.same([client.told(1), client.told(3_000)], [['2 a=2'], ['2 a=2']]);
});

t.test('a watch that is cancelled while its feed reads stays away', async (t) => {
  const node = await openNode();
  const client = streamAt(node);
  const large = '.'.repeat(700_000);
  node.write('a', large);
  await node.commit();
  await client.start({ id: 1, previous: true }, { id: 2 });
  const { history } = node;
  const read = history.replacedObject.bind(history);
  history.replacedObject = (key, replaced) => {
    client.cancel(2);
    return read(key, replaced);
  };
  client.channel.isSlow = true;
  node.write('a', large);
  await node.commit();
  client.channel.take();
  await quiet();
  t.equal(client.told(1).length, 1);
  t.same(client.told(2), []);
});

t.test('a node keeps the stream of a client that is silent for some seconds', async (t) => {
  const node = await openNode();
  const client = streamAt(node);
  client.beat();
  await node.clock.pass(clientSilenceMs / 2);
  t.notOk(client.channel.isClosed);
  await node.clock.pass(clientSilenceMs);
  t.ok(client.channel.isClosed);
});

t.test('a cancelled watch hears nothing more, and the others go on', async (t) => {
  const node = await openNode();
  const client = streamAt(node);
  await client.start({ id: 1 });
  await client.start({ id: 2 });
  client.cancel(1);
  node.write('a', '1');
  await node.commit();
  t.same(client.told(1), []);
  t.same(client.told(2), ['2 a=1']);
  await client.start({ id: 2 });
  t.match(client.error(2), { reason: 'BAD_REQUEST' });
  await client.start({ id: 3, key: Buffer.of() });
  t.match(client.error(3), { reason: 'KEY_EMPTY' });
});

t.test(
  'a node without a read lease ends its watches once a whole read lease has passed',
  async (t) => {
    const node = await openNode();
    const client = streamAt(node);
    await client.start({});
    node.state.readLeaseUntil = 0;
    await node.clock.pass(timing.readLeaseMs);
    node.watches.look();
    t.notOk(client.channel.isClosed, 'a view change may take so long');
    await node.clock.pass(1);
    node.watches.look();
    t.ok(client.channel.isClosed);
    const late = streamAt(node);
    await late.start({});
    node.watches.look();
    t.ok(late.channel.isClosed, 'nor does it take new ones');
    t.equal(late.through(), undefined, 'it does not know when "now" is');
  },
);

t.test('a node that has lost its read lease still tells the committed past', async (t) => {
  const node = await openNode();
  node.watches.look();
  node.write('a', '1');
  await node.commit();
  node.write('a', '2');
  await node.sync();
  node.state.readLeaseUntil = 0;
  await node.clock.pass(timing.readLeaseMs + 1);
  const client = streamAt(node);
  await client.start({ revision: 2 }, { id: 2 });
  t.same(client.told(), ['2 a=1']);
  node.state.readLeaseUntil = Number.POSITIVE_INFINITY;
  node.watches.look();
  t.ok(client.channel.isClosed, 'the stream ends, so that the other watch begins, too');

  node.state.readLeaseUntil = 0;
  await node.clock.pass(timing.readLeaseMs + 1);
  node.state.ledger.users = usersAfter(addUser('root'), grantRole('root', 'root'), enable);
  t.ok(streamAt(node).channel.isClosed, 'not with users: it may have missed a change of rights');
});

t.test('R28: a watch ends when a change of the users takes its right away', async (t) => {
  const node = await openNode();
  await streamAt(node).start({});
  node.watches.appended();
  t.equal(node.watches.count, 1);
  node.state.ledger.users = usersAfter(addUser('root'), grantRole('root', 'root'), enable);
  node.watches.appended();
  t.equal(node.watches.count, 0);
});

t.test('a mark that finds the stream full is sent when there is room', async (t) => {
  const node = await openNode();
  const client = streamAt(node);
  await client.start({ id: 1, key: Buffer.from('quiet') }, { id: 2 });
  client.channel.isSlow = true;
  for (let n = 2; n < 8; n += 1) {
    node.write('a', `${n} `.padEnd(400_000, '.'));
    await node.commit();
  }
  await node.clock.pass(5_000);
  node.watches.look();
  await quiet();
  t.equal(client.through(1), 1);
  client.channel.isSlow = false;
  client.channel.take();
  await quiet();
  t.equal(client.through(1), 7);
});

t.test(
  'R33: watches of the past begin while a replica has committed more than it has synced',
  async (t) => {
    const node = await openNode();
    node.write('a', '1');
    await node.commit();
    node.write('a', '2');
    commitThrough(node.state.ledger, node.state.ledger.last);
    const client = streamAt(node);
    await client.start({ id: 1 }, { id: 2, revision: 2 });
    t.same([client.told(2), client.error(2)], [['2 a=1'], undefined]);
    node.write('a', '3');
    await node.commit();
    await node.clock.pass(10);
    await quiet();
    t.same([client.told(1), client.told(2)], [['4 a=3'], ['2 a=1', '3 a=2', '4 a=3']]);
  },
);
