import t from 'tap';
import type { Changes } from '../../../src/client/keychain-client.js';
import { UnreadChanges } from '../../../src/copy/backup/unread-changes.js';
import type { KeyChange } from '../../../src/gen/keychaindb/v1/kv.js';

/** A change that leaves no room for another one. */
function large(revision: number): Changes {
  const value = Buffer.alloc(16 << 20);
  const change = { key: Buffer.from('a'), value, revision } as Partial<KeyChange> as KeyChange;
  return { revision, changes: [change] };
}

t.test('a full watch hands its changes over piece by piece', async (t) => {
  async function* watch(): AsyncIterable<Changes> {
    for (const revision of [2, 3, 4]) yield large(revision);
  }
  const changes = new UnreadChanges(watch());
  await new Promise((resolve) => setImmediate(resolve));
  for (const revision of [2, 3, 4]) {
    await changes.more(4);
    t.equal(changes.through, revision);
    t.same(
      changes.take(4).map((change) => change.revision),
      [revision],
    );
  }
  await t.rejects(changes.more(5), /has fallen silent/, 'the watch has ended');
  await changes.ended();
});

t.test('a full watch ends though more changes wait', async (t) => {
  async function* watch(): AsyncIterable<Changes> {
    for (const revision of [2, 3, 4]) yield large(revision);
  }
  const changes = new UnreadChanges(watch());
  await changes.more(4);
  await t.resolves(changes.ended());
});
