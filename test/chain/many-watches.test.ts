import t from 'tap';
import { watchesMax } from '../../src/base/memory-bounds.js';
import { nearRevisions } from '../../src/chain/watches/watches.js';
import { openNode, quiet, streamAt } from '../support/watching-node.js';

/* R24 at one node with many watches, and with clients that read slowly or come all at once. */

const bytesIn = (sent: readonly { readonly changes: readonly { value: Uint8Array }[] }[]): number =>
  sent.flatMap(({ changes }) => changes).reduce((sum, { value }) => sum + value.byteLength, 0);

t.test('a watch that lacks everything takes little memory, and holds no other up', async (t) => {
  const node = await openNode();
  const rest = '.'.repeat(400);
  const last = nearRevisions + 2_000;
  const inBlock = 8;
  for (let n = 2; n <= last; n += inBlock) {
    const revisions = Array.from({ length: Math.min(inBlock, last + 1 - n) }, (_, i) => n + i);
    node.writeAll(revisions.map((revision) => ['a', `${revision} ${rest}`]));
  }
  await node.commit();
  const [idle, far, near, live] = [0, 1, 2, 3].map(() => streamAt(node));
  if (!idle || !far || !near || !live) throw new Error('there are four clients');
  idle.channel.isSlow = true;
  await live.start({});
  void idle.start({ revision: 2 });
  void far.start({ revision: 2 });
  const { send } = near.channel;
  let farThrough = 0;
  near.channel.send = (message) => {
    if (message.changes.length > 0) farThrough ||= far.through() ?? 0;
    return send.call(near.channel, message);
  };
  await near.start({ revision: last });
  while (far.through() !== last || near.through() !== last) await quiet();
  t.ok(farThrough < last, `the other client had come to ${farThrough}`);
  t.equal(far.told().length, last - 1);
  t.ok(bytesIn(idle.channel.sent) < 2 << 20, 'the rest of 5 MB stays in the log');
  t.equal(node.watches.behind, 1);
  node.write('a', 'new');
  await node.commit();
  for (const client of [far, near, live]) t.equal(client.told().at(-1), `${last + 1} a=new`);
  while (idle.through() !== last + 1) {
    idle.channel.take();
    await quiet();
  }
  t.equal(idle.told().length, last);
  t.equal(node.watches.behind, 0);
});

t.test('thousands of watches that return at once share messages, and miss nothing', async (t) => {
  const node = await openNode();
  const count = 10_000;
  const keys = Array.from({ length: count }, (_, n) => `k${n}`);
  node.writeAll(keys.map((key) => [key, 'missed']));
  await node.commit();
  const client = streamAt(node);
  await client.start(...keys.map((key, n) => ({ id: n + 1, key: Buffer.from(key), revision: 2 })));
  await quiet();
  t.equal(client.channel.sent.flatMap(({ changes }) => changes).length, count);
  t.same(client.told(count), [`${count + 1} k9999=missed`]);
  t.equal(node.watches.count, count);
  const before = client.channel.sent.length;
  t.ok(before < count + 10, 'one message says where all of them begin');
  node.write('k7', 'new');
  await node.commit();
  t.same(client.told(8), ['9 k7=missed', `${count + 2} k7=new`]);
  t.equal(client.channel.sent.length, before + 1);
});

t.test(
  'many writes of keys with many watches are told in portions of whole revisions',
  async (t) => {
    const node = await openNode();
    const client = streamAt(node);
    const keys = Array.from({ length: 250 }, (_, n) => {
      return { from: Buffer.from('a'), to: Buffer.from(`b${n}`), prefix: Buffer.of() };
    });
    await client.start(...keys.map((each, n) => ({ id: n + 1, keys: each })));
    const before = client.channel.sent.length;
    node.writeAll(Array.from({ length: 300 }, (_, n) => ['a', `${n + 2}`]));
    await node.commit();
    const all = Array.from({ length: 300 }, (_, n) => `${n + 2} a=${n + 2}`);
    for (const id of [1, 250]) t.same(client.told(id), all);
    const told = client.channel.sent.slice(before);
    t.ok(told.length > 1, 'between the portions the node does other work');
    for (const { changes, revision } of told) t.equal(changes.at(-1)?.revision, revision);
  },
);

t.test('hundreds of clients that stop reading share a bounded memory', async (t) => {
  const node = await openNode();
  const clients = Array.from({ length: 256 }, () => streamAt(node));
  for (const client of clients) {
    await client.start({});
    client.channel.isSlow = true;
  }
  const reading = streamAt(node);
  await reading.start({});
  for (let n = 2; n <= 12; n += 1) {
    node.write('a', `${n} `.padEnd(100_000, '.'));
    await node.commit();
  }
  t.equal(reading.told().length, 11);
  const bytes = clients.reduce((sum, { channel }) => sum + bytesIn(channel.sent), 0);
  t.ok(bytes < 96 << 20, `${bytes} bytes wait`);
  t.equal(node.watches.meter.events, bytes / 100_000 + 11);
  for (const { channel } of clients) {
    channel.isSlow = false;
    channel.take();
  }
  await quiet();
  while (node.watches.behind > 0) await quiet();
  for (const client of clients) t.equal(client.told().length, 11);
});

t.test('a client that reads no answer can not begin watches without end', async (t) => {
  const node = await openNode();
  const client = streamAt(node);
  client.channel.isSlow = true;
  const some = Array.from({ length: 1_000 }, (_, n) => ({ id: n }));
  for (let from = 1; from <= 2 * watchesMax && !client.channel.isClosed; from += some.length) {
    void client.start(...some.map(({ id }) => ({ id: from + id })));
  }
  t.ok(node.watches.count <= watchesMax);
  t.match(client.error(watchesMax + 1), { reason: 'OVERLOADED' });
});
