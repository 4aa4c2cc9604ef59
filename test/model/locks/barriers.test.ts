import t from 'tap';
import { Locks } from '../../../src/model/locks/locks.js';
import { MemoryLockStore } from '../../support/lock-store.js';
import { ManualClock, settled } from '../../support/manual-clock.js';
import { refusal } from '../../support/refusal.js';

function start() {
  const clock = new ManualClock();
  const store = new MemoryLockStore(clock);
  return { clock, store, client: () => new Locks({ store, leases: store, clock }) };
}

async function now(promise: Promise<unknown> | undefined): Promise<unknown> {
  await settled();
  return Promise.race([promise, 'waits']);
}

t.test('clients wait at a barrier until its key is gone', async (t) => {
  const { clock, store, client } = start();
  await client().untilAbsent('closed');
  await store.txn({ success: [{ put: 'closed', value: '' }] });
  const waiting = client().untilAbsent('closed');
  const late = t.rejects(
    client().untilAbsent('closed', { waitMs: 100 }),
    refusal('CONDITION_FAILED'),
  );
  await clock.pass(100);
  await late;
  t.equal(await now(waiting), 'waits');
  await store.txn({ success: [{ delete: 'closed' }] });
  t.equal(await now(waiting), undefined);
});

t.test(
  'a barrier opens for all when the last one has come, and again when all have left',
  async (t) => {
    const { store, client } = start();
    const clients = [client(), client(), client()];
    for (let round = 0; round < 3; round += 1) {
      const [first, second] = clients.slice(0, 2).map((each) => each.meet('start', 3));
      t.equal(await now(Promise.race([first, second])), 'waits');
      const last = await clients[2]?.meet('start', 3);
      // The last one leaves before the others had time to look.
      const left = last?.leave();
      t.equal(await now(left), 'waits');
      const leaving = [await first, await second].map((meeting) => meeting?.leave());
      await Promise.all([left, ...leaving]);
      t.same(store.keys, []);
    }
  },
);

t.test(
  'a participant that dies holds nobody up at the end, and is missed at the beginning',
  async (t) => {
    const { clock, store, client } = start();
    const dying = client();
    const early = dying.meet('start', 2, { ttlSeconds: 2 }).catch(() => 'lost');
    await settled();
    dying.close();
    t.equal(await early, 'lost');
    await clock.pass(3_000);
    t.same(store.keys, []);
    const first = client().meet('start', 2);
    t.equal(await now(first), 'waits');
    const second = client();
    await second.meet('start', 2, { ttlSeconds: 2 });
    second.close();
    const left = (await first).leave();
    t.equal(await now(left), 'waits');
    await clock.pass(3_000);
    await left;
  },
);
