import t from 'tap';
import { formerKeys } from '../../src/chain/ledger/leases.js';
import type { Lease } from '../../src/chain/ledger/ledger.js';
import { nearLimits, type Usage } from '../../src/chain/near-limits.js';
import { noUsers } from '../../src/model/auth/users.js';

const idle: Usage = {
  leases: { granted: new Map() },
  users: noUsers,
  keys: { count: 79, max: 100, sample: () => [] },
  watches: { count: 0, keys: () => [] },
};

/** Each fifth lease has a lock. The others have had a key with the prefix. */
function leasesOf(count: number, prefix: string): Usage['leases'] {
  const [none, lock] = [new Set<string>(), new Set(['locks/a'])];
  const leases = { granted: new Map<string, Lease>() };
  for (let at = 0; at < count; at += 1) {
    const lease = { ttlSeconds: 9, keys: at % 5 ? none : lock };
    leases.granted.set(`${at}`, lease);
    formerKeys.set(lease, `${prefix}${at}`);
  }
  return leases;
}

const found = (usage: Partial<Usage>): string[] =>
  nearLimits({ ...idle, ...usage }).map(
    ({ name, heaviest, heaviestShare }) => `${name} ${heaviest} ${heaviestShare.toFixed(1)}`,
  );

t.test(
  'a limit is near from four fifths on, and an empty lease counts for its former key',
  async (t) => {
    t.same(found({ leases: leasesOf(159_999, 'sessions/') }), []);
    t.same(found({ leases: leasesOf(160_000, 'sessions/') }), ['leases sessions/ 0.8']);
  },
);

t.test('the second level of a prefix is named if it has most of the first', async (t) => {
  const keys = (pods: number): Usage['keys'] => ({
    count: 90,
    max: 100,
    sample: () => [
      ['/registry/pods/a', pods],
      ['/registry/nodes/a', 30],
      ['/registry/jobs/a', 60 - pods],
    ],
  });
  t.same(found({ keys: keys(54) }), ['keys /registry/pods/ 0.6']);
  t.same(found({ keys: keys(30) }), ['keys /registry/ 1.0']);
});

t.test('watches name their prefix, and users their role', async (t) => {
  const watched = Array.from({ length: 200_000 }, (_, at) => `config:${at}`);
  t.same(found({ watches: { count: watched.length, keys: () => watched } }), [
    'watches config: 1.0',
  ]);
  const all = Array.from({ length: 9_000 }, (_, at) => `${at}`.padEnd(90, 'x'));
  const users = new Map(
    all.map((name) => [name, { name, password: undefined, since: 1, roles: ['tenant'] }]),
  );
  t.same(found({ users: { ...noUsers, users } }), ['users tenant 1.0']);
});
