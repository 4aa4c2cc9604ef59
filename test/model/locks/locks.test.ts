import t from 'tap';
import { type Clock, pause } from '../../../src/base/clock.js';
import { KeychainError } from '../../../src/base/errors.js';
import { Locks } from '../../../src/model/locks/locks.js';
import type { SessionLeases } from '../../../src/model/locks/store.js';
import { MemoryLockStore } from '../../support/lock-store.js';
import { ManualClock, settled } from '../../support/manual-clock.js';
import { refusal } from '../../support/refusal.js';

/** Clients of one store, on one clock. */
function start() {
  const clock = new ManualClock();
  const store = new MemoryLockStore(clock);
  return { clock, store, client: () => new Locks({ store, leases: store, clock }) };
}

/** What a promise has come to by now. */
async function now(promise: Promise<unknown>): Promise<unknown> {
  await settled();
  return Promise.race([promise, 'waits']);
}

t.test('clients hold a lock one after the other, in the order of arrival', async (t) => {
  const { store, client } = start();
  const first = await client().acquire('jobs');
  const second = client().acquire('jobs');
  await settled();
  const third = client().acquire('jobs');
  t.equal(await now(second), 'waits');
  t.equal(store.watches, 4, 'each watches its own key and the one before');
  t.same(store.keys, ['jobs/10', 'jobs/11', 'jobs/12']);
  await first.release();
  await first.release();
  t.notOk(first.isHeld());
  t.ok(first.signal.aborted);
  const { fence, release } = await second;
  t.equal(await now(third), 'waits');
  await release();
  t.ok(first.fence < fence && fence < (await third).fence, 'fencing numbers grow');
});

t.test('the lock of a dead client is free when its lease has ended', async (t) => {
  const { clock, store, client } = start();
  const dead = client();
  const lock = await dead.acquire('jobs', { ttlSeconds: 5 });
  const next = client().acquire('jobs');
  await clock.pass(20_000);
  t.equal(await now(next), 'waits', 'keepalives keep the lock');
  dead.close();
  t.match(lock.signal.reason, { reason: 'SHUTTING_DOWN' });
  await clock.pass(3_000);
  t.equal(await now(next), 'waits');
  await clock.pass(2_100);
  const { held } = await next;
  t.match(await store.txn({ compare: [lock.held], success: [] }), { succeeded: false });
  t.match(await store.txn({ compare: [held], success: [] }), { succeeded: true });
});

t.test('an abandoned wait leaves no key, and those behind it go on waiting', async (t) => {
  const { clock, store, client } = start();
  const holder = await client().acquire('jobs');
  const leaving = new AbortController();
  const second = client().acquire('jobs', { signal: leaving.signal });
  const third = client().acquire('jobs', { waitMs: 1_000 });
  const fourth = client().acquire('jobs');
  await settled();
  leaving.abort();
  await t.rejects(second, refusal('CONDITION_FAILED'));
  t.same(store.keys, ['jobs/10', 'jobs/12', 'jobs/13']);
  const late = t.rejects(third, refusal('CONDITION_FAILED'));
  await clock.pass(1_000);
  await late;
  t.same(store.keys, ['jobs/10', 'jobs/13']);
  t.equal(await now(fourth), 'waits');
  await holder.release();
  t.ok((await fourth).isHeld());
  await t.rejects(client().acquire('jobs', { signal: AbortSignal.abort() }));
  t.same(store.keys, ['jobs/13']);
});

t.test('a client that does not wait gets a free lock, and no other', async (t) => {
  const { clock, store, client } = start();
  const lock = await client().acquire('jobs', { waitMs: 0 });
  const second = t.rejects(client().acquire('jobs', { waitMs: 0 }), refusal('CONDITION_FAILED'));
  await clock.pass(1);
  await second;
  await lock.release();
  t.same(store.keys, []);
  t.equal(clock.timers, 0);
});

t.test('a wait may have no end', async (t) => {
  const { clock, store, client } = start();
  const lock = await client().acquire('jobs');
  const timers: Clock = {
    monotonic: () => clock.monotonic(),
    wall: () => clock.wall(),
    soon: (then) => clock.soon(then),
    // Timers of Node fire at once if their time has more than 31 bits.
    after: (milliseconds, then) => clock.after(milliseconds < 2 ** 31 ? milliseconds : 1, then),
  };
  const endless = new Locks({ store, leases: store, clock: timers });
  const next = endless.acquire('jobs', { waitMs: Number.POSITIVE_INFINITY });
  await clock.pass(60_000);
  t.equal(await now(next), 'waits');
  await lock.release();
  t.ok((await next).isHeld());
});

t.test('a closed client does not go on with the release of a lock', async (t) => {
  const { clock, store } = start();
  let revocations = 0;
  const revoke = () => {
    revocations += 1;
    return Promise.reject(new KeychainError('SHUTTING_DOWN', 'this client was closed'));
  };
  const leases = { grant: () => store.grant(60), keepAlive: () => store.keepAlive('16'), revoke };
  const client = new Locks({ store, leases, clock });
  const lock = await client.acquire('jobs', { ttlSeconds: 60 });
  const released = lock.release();
  client.close();
  await clock.pass(1_000);
  t.equal(await now(released), undefined);
  t.equal(revocations, 1);
});

t.test('a client that gives up does not wait for a cluster that is away', async (t) => {
  const { clock, store, client } = start();
  await client().acquire('jobs');
  const revoke = () => new Promise<void>(() => undefined);
  const leases = { grant: () => store.grant(60), keepAlive: () => store.keepAlive('17'), revoke };
  const acquiring = new Locks({ store, leases, clock }).acquire('jobs', { waitMs: 0 });
  const refused = t.rejects(acquiring, refusal('CONDITION_FAILED'));
  await clock.pass(5_000);
  t.not(await now(refused), 'waits');
});

t.test('a lock with many holders gives each watch a signal of its own', async (t) => {
  const { store, client } = start();
  const listeners = new Set<AbortSignal>();
  const watch: typeof store.watch = (keys) => {
    if (keys.signal !== undefined) listeners.add(keys.signal);
    return MemoryLockStore.prototype.watch.call(store, keys);
  };
  const holders = 20;
  const locks = await Promise.all(
    Array.from({ length: holders }, () => client().acquire('pool', { holders })),
  );
  store.watch = watch;
  const next = client().acquire('pool', { holders });
  await settled();
  t.equal(listeners.size, holders + 1);
  await locks[7]?.release();
  t.ok((await next).isHeld());
});

t.test('a put with an unknown outcome leaves no key, even if it comes late', async (t) => {
  const { store, client } = start();
  for (const lost of ['applied', 'late'] as const) {
    store.lost = lost;
    await t.rejects(client().acquire('jobs'), refusal('OUTCOME_UNKNOWN'));
    store.late();
    t.same(store.keys, [], lost);
  }
  t.ok((await client().acquire('jobs')).isHeld());
});

t.test('a client that sleeps past its lease knows it, and cannot write', async (t) => {
  const { clock, store, client } = start();
  const asleep = new ManualClock();
  const sleeping = new Locks({ store, leases: store, clock: asleep });
  const sleeper = await sleeping.acquire('jobs', { ttlSeconds: 5 });
  const next = client().acquire('jobs');
  await clock.pass(30_000);
  asleep.stall(30_000);
  t.notOk(sleeper.isHeld(), 'its clock tells before any timer has fired');
  t.notOk(sleeper.signal.aborted);
  await asleep.pass(0);
  t.match(sleeper.signal.reason, { reason: 'LEASE_NOT_FOUND' });
  const { held } = await next;
  const write = (compare: typeof held) =>
    store.txn({ compare: [compare], success: [{ put: 'result', value: 'done' }] });
  t.match(await write(sleeper.held), { succeeded: false });
  t.match(await write(held), { succeeded: true });
});

t.test('a client that nobody answers gives its lock up before others can have it', async (t) => {
  const { clock, store, client } = start();
  const lock = await client().acquire('jobs', { ttlSeconds: 9 });
  await clock.pass(6_500);
  store.isSilent = true;
  // The last keepalive left after 6 s.
  await clock.pass(8_499);
  t.ok(lock.isHeld());
  await clock.pass(1);
  t.notOk(lock.isHeld());
  t.match(lock.signal.reason, { reason: 'LEASE_NOT_FOUND' });
  t.same(store.keys, ['jobs/10']);
});

t.test('a grant that is answered late leaves time for the first keepalive', async (t) => {
  const { clock, store } = start();
  const slow: SessionLeases = {
    keepAlive: (id) => store.keepAlive(id),
    revoke: (id) => store.revoke(id),
    grant: async (ttlSeconds) => {
      const granted = await store.grant(ttlSeconds);
      await pause(clock, 2_500);
      return granted;
    },
  };
  const acquiring = new Locks({ store, leases: slow, clock }).acquire('jobs', { ttlSeconds: 3 });
  await clock.pass(10_000);
  t.ok((await acquiring).isHeld());
});

t.test('a waiting client whose key is gone does not get the lock', async (t) => {
  const { store, client } = start();
  await client().acquire('jobs');
  const second = client().acquire('jobs');
  await settled();
  await store.txn({ success: [{ delete: 'jobs/11' }] });
  await t.rejects(second, refusal('LEASE_NOT_FOUND'));
});

t.test(
  'a lock for three has at most three holders, and a release wakes the next one',
  async (t) => {
    const { store, client } = start();
    const holders = 3;
    const locks = Array.from({ length: 6 }, () => client().acquire('pool', { holders }));
    const states = async () =>
      (await Promise.all(locks.map(now))).map((each) => (each === 'waits' ? '-' : 'x')).join('');
    t.equal(await states(), 'xxx---');
    await (await locks[1])?.release();
    t.equal(await states(), 'xxxx--');
    const watches = store.watches;
    await (await locks[0])?.release();
    t.equal(await states(), 'xxxxx-');
    t.ok(store.watches - watches <= 2 * (holders + 1), `${store.watches - watches} watches`);
    await (await locks[4])?.release();
    t.equal(await states(), 'xxxxxx');
  },
);

t.test('a lock has nothing to do with other keys that begin alike', async (t) => {
  const { store, client } = start();
  await store.txn({ success: [{ put: 'a/b', value: 'data' }] });
  for (const name of ['a/b', 'a', 'ab', 'a/']) t.ok((await client().acquire(name)).isHeld(), name);
});

t.test('a suspended machine counts the time in which its clock stood still', async (t) => {
  class SuspendedClock extends ManualClock {
    suspendedMs = 0;
    override wall(): number {
      return super.wall() + this.suspendedMs;
    }
  }
  const clock = new SuspendedClock();
  const store = new MemoryLockStore(clock);
  const lock = await new Locks({ store, leases: store, clock }).acquire('jobs');
  t.ok(lock.isHeld());
  clock.suspendedMs = 3_600_000;
  t.notOk(lock.isHeld());
});

t.test('names, numbers and times are checked before anything is written', async (t) => {
  const { client } = start();
  for (const options of [{ holders: 0 }, { holders: 1.5 }, { ttlSeconds: 1e9 }]) {
    await t.rejects(client().acquire('jobs', options), refusal('BAD_REQUEST'));
  }
});
