import t from 'tap';
import { callOnOldRights } from '../../../tools/lab/sim/old-rights.js';
import { revokeUnderFaults } from '../../../tools/lab/sim/revocations.js';

/* KEYCHAINDB_SEEDS runs more seeds. */
const seeds = Number(process.env['KEYCHAINDB_SEEDS'] ?? 2);

t.test('after a right was taken away no node serves its user, whatever fails', async (t) => {
  const all = { revoked: 0, served: 0, refused: 0, replicaLogins: 0 };
  for (let seed = 1; seed <= seeds; seed += 1) {
    const { revoked, served, refused, replicaLogins } = await revokeUnderFaults(seed).catch(
      (error: unknown) => {
        throw new Error(`seed ${seed}`, { cause: error });
      },
    );
    all.revoked += revoked;
    all.served += served;
    all.refused += refused;
    all.replicaLogins += replicaLogins;
  }
  t.comment(`${all.revoked} rights ended: ${all.served} reads served, ${all.refused} refused`);
  t.ok(Math.min(all.revoked, all.served, all.refused) > 5 * seeds, 'all of it happened often');
  t.ok(all.replicaLogins > 0, `${all.replicaLogins} logins at replicas`);
});

for (let seed = 1; seed <= seeds; seed += 1) {
  t.test(
    `a server that has missed a change of users admits only operators, seed ${seed}`,
    async (t) => {
      t.ok((await callOnOldRights(seed)) > 0, 'root passes');
    },
  );
}
