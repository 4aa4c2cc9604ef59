import t from 'tap';
import { KeyWatches } from '../../src/chain/watches/key-watches.js';
import { eventBytes, RevisionSize } from '../../src/chain/watches/revision-size.js';
import type { Watch } from '../../src/chain/watches/shares.js';
import { openNode, streamAt } from '../support/watching-node.js';

const MiB = 1 << 20;

/** The ids of the watches that end at a deletion of 10 MiB under a/ and 30 MiB under b/. */
function endedBy(bytesMax: number, ...asked: readonly [prefix: string, rest?: Partial<Watch>][]) {
  const watches = new KeyWatches<Watch>();
  for (const [id, [prefix, rest]] of asked.entries()) {
    const plain = { reader: {}, noPuts: false, noDeletions: false, next: 5, hasBegun: true };
    watches.add({ id, keys: { type: 'prefix', prefix }, previous: true, ...plain, ...rest });
  }
  const size = new RevisionSize(watches, 5);
  for (let key = 0; key < 40; key += 1) size.add(`${key < 10 ? 'a' : 'b'}/${key}`, MiB);
  return size.beyond(bytesMax).map(({ watch }) => watch.id);
}

t.test('only the watches with the largest events end, until the others fit', async (t) => {
  t.same(endedBy(41 * MiB, ['a/'], ['b/'], [''], ['']), [], 'shared events count once');
  t.same(endedBy(35 * MiB, ['a/'], ['b/']), [1]);
  t.same(endedBy(MiB, ['b/', { previous: false }], ['b/']), [1]);
  t.same(endedBy(MiB, ['b/', { noDeletions: true }], ['b/', { next: 6 }], ['c/']), []);
  t.same(endedBy(20 * eventBytes, ['a/', { previous: false }], ['b/', { previous: false }]), [1]);
});

t.test('the previous values of a block leave in several messages', async (t) => {
  const node = await openNode();
  const keys = [...'abcdefgh'];
  for (const key of keys) node.write(key, 'v'.repeat(MiB));
  await node.commit();
  const client = streamAt(node);
  await client.start({ previous: true });
  client.channel.isSlow = true;
  node.writeAll(keys.map((key) => [key]));
  await node.commit();
  const sent = () => client.channel.sent.flatMap(({ changes }) => changes).length;
  t.ok(sent() > 0 && sent() < 4, 'the rest waits in the log while the client reads nothing');
  for (let turn = 0; turn < 8; turn += 1) {
    client.channel.take();
    await node.commit();
  }
  t.same(
    client.told().map((text) => text.slice(0, 5)),
    keys.map((key, at) => `${10 + at} -${key}`),
  );
});

t.test('a watch that can read previous values itself gets their sizes', async (t) => {
  const node = await openNode({ heldBytes: () => 0, limitBytes: 0 });
  for (let key = 0; key < 13; key += 1) node.write(`${key}`, 'v'.repeat(MiB));
  await node.commit();
  const client = streamAt(node);
  const deferring = { previous: true, deferPrevious: true };
  await client.start(deferring, { id: 2, previous: true }, { id: 3 });
  node.deleteAll();
  for (const value of ['old', 'new']) node.write('k', value);
  await node.commit();
  const changes = client.channel.sent.flatMap(({ ids, changes }) =>
    ids.includes(1) ? changes : [],
  );
  t.same(
    changes.map(({ previous, previousBytes }) => [previous?.value.length, previousBytes]),
    [...Array(13).fill([0, MiB]), [undefined, undefined], [3, undefined]],
  );
  t.equal(node.history.holds.oldest(0), 14, 'their state stays for it');
  t.equal(client.error(2)?.reason, 'COMPACTED');
  t.equal(client.told(3).length, 15);

  node.state.ledger.historyFrom = 15;
  await client.start({ ...deferring, id: 4, revision: 15 });
  t.equal(client.error(4)?.reason, 'COMPACTED', 'it could not read a compacted state');
});
