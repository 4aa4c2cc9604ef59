import t from 'tap';
import { KeychainError } from '../../../src/base/errors.js';
import { CopiedLeases } from '../../../src/copy/import/copied-leases.js';
import { ManualClock } from '../../support/manual-clock.js';

/** Two stores with leases of 10 s. */
class Stores {
  readonly clock = new ManualClock();
  readonly theirs = new Set<string>();
  readonly ours = new Set<string>();
  readonly calls: string[] = [];
  leftSeconds = 0;
  readonly copied: CopiedLeases;

  constructor() {
    const served = undefined;
    const call = (verb: string, id: string): void => {
      this.calls.push(`${verb} ${id}`);
      if (verb === 'keep' && !this.ours.has(id)) throw new KeychainError('LEASE_NOT_FOUND', '');
      this.ours.add(id);
    };
    this.copied = new CopiedLeases({
      clock: this.clock,
      source: {
        leases: async () => new Set(this.theirs),
        lease: async (id) =>
          this.theirs.has(id) ? { ttlSeconds: 10, leftSeconds: this.leftSeconds } : undefined,
      },
      target: {
        grant: async (ttlSeconds, { id = '' } = {}) => {
          call('grant', id);
          return { id, ttlSeconds, revision: 1, served };
        },
        keepAlive: async (id) => {
          call('keep', id);
          return { ttlSeconds: 10, served };
        },
      },
    });
  }

  async renewAfter(ms: number): Promise<boolean> {
    this.clock.stall(ms);
    await this.copied.follow();
    return this.copied.renew();
  }
}

t.test('a lease keeps its id, and gets keepalives while etcd has it', async (t) => {
  const stores = new Stores();
  stores.theirs.add('7');
  t.ok(await stores.renewAfter(0));
  t.ok(await stores.renewAfter(1_000));
  t.ok(await stores.renewAfter(4_000));
  t.same(stores.calls, ['grant 7', 'keep 7']);
  stores.theirs.clear();
  t.ok(await stores.renewAfter(4_000));
  t.equal(stores.calls.length, 2, 'without keepalives it ends by itself');
  t.ok(await stores.copied.hasExpired('7'));
  t.equal(await stores.copied.copy('7'), undefined);
});

t.test('keepalives go on while etcd does not answer', async (t) => {
  const stores = new Stores();
  stores.theirs.add('7');
  await stores.copied.follow();
  stores.clock.stall(4_000);
  t.ok(await stores.copied.renew());
  t.same(stores.calls, ['grant 7', 'keep 7']);
});

t.test('a deletion by a client is not the end of its lease', async (t) => {
  const stores = new Stores();
  stores.theirs.add('7');
  await stores.copied.follow();
  t.notOk(await stores.copied.hasExpired('7'));
  t.notOk(await stores.copied.hasExpired('8'), 'the import never had this lease');
  stores.theirs.clear();
  t.ok(await stores.copied.hasExpired('7'));
});

t.test('a lease that has ended here stays so, unless the import was late', async (t) => {
  const stores = new Stores();
  stores.theirs.add('7');
  await stores.copied.follow();
  stores.ours.clear();
  t.ok(await stores.renewAfter(4_000), 'its client has revoked it');
  t.ok(await stores.renewAfter(4_000));
  t.same(stores.calls, ['grant 7', 'keep 7']);
  await stores.copied.copy('7');
  stores.ours.clear();
  t.notOk(await stores.renewAfter(11_000), 'its keys must be copied again');
});

t.test('a lease that a put copies while the list is on its way stays alive', async (t) => {
  const stores = new Stores();
  for (const id of ['1', '2', '3']) stores.theirs.add(id);
  const following = stores.copied.follow();
  stores.theirs.add('4');
  await Promise.all([stores.copied.copy('4'), following]);
  t.notOk(await stores.copied.hasExpired('4'));
  await stores.renewAfter(4_000);
  t.ok(stores.calls.includes('keep 4'));
});

t.test('a lease that is gone before its time was revoked, so its keys go at once', async (t) => {
  const stores = new Stores();
  stores.leftSeconds = 7;
  stores.theirs.add('7');
  for (const ms of [0, 4_000, 4_000]) await stores.renewAfter(ms);
  stores.theirs.clear();
  await stores.renewAfter(1_000);
  t.equal(stores.copied.count, 0);
  t.notOk(await stores.copied.hasExpired('7'));
});
