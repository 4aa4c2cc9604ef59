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

t.test('observers see each leader and each of its values, in order', async (t) => {
  const { client } = start();
  const seen: string[] = [];
  const ending = new AbortController();
  const observing = (async () => {
    for await (const { value } of client().leaders('head', { signal: ending.signal })) {
      seen.push(Buffer.from(value).toString());
    }
  })();
  t.equal(await client().leader('head'), undefined);
  const first = await client().elect('head', 'a');
  const others = ['b', 'c', 'd'].map((value) => client().elect('head', value));
  await settled();
  t.match(await client().leader('head'), { value: Buffer.from('a'), createRevision: first.fence });
  await first.proclaim('a2');
  // Nobody has time to ask between the ends of two leaders.
  const [second, third, last] = others;
  await Promise.all([first.release(), second?.then((leader) => leader.release())]);
  await (await third)?.release();
  await last;
  await settled();
  t.same(seen, ['a', 'a2', 'b', 'c', 'd']);
  await t.rejects(first.proclaim('a3'), refusal('CONDITION_FAILED'));
  ending.abort();
  await observing;
});

t.test('a leader that dies is followed by the next one', async (t) => {
  const { clock, client } = start();
  const dead = client();
  const leader = await dead.elect('head', 'a', { ttlSeconds: 2 });
  const next = client().elect('head', 'b');
  await settled();
  dead.close();
  await clock.pass(3_000);
  t.ok((await next).fence > leader.fence);
});
