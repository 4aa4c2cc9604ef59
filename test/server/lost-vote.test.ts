import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { systemClock as clock } from '../../src/base/clock.js';
import { KeychainError } from '../../src/base/errors.js';
import {
  ClusterStatusResponse,
  CoordinatorService,
} from '../../src/gen/keychaindb/v1/coordinator.js';
import type { Starting } from '../../src/server/bootstrap/inspect.js';
import { replaceVote } from '../../src/server/bootstrap/lost-vote.js';
import { clusterIn, retiredVoters } from '../../src/server/stored-cluster.js';
import { SeededRandom } from '../../tools/lab/base/seeded-random.js';
import { view } from '../support/views.js';

/** Does a replace its damaged vote with b as its sponsor? b was removed, and still takes itself for the second of two voters. */
async function isSponsored(storedCoordinators: readonly string[]): Promise<boolean> {
  const coordinators = ['a', 'b'].map((id) => ({
    id,
    address: `${id}:1`,
    answered: id === 'b',
    last: 9,
  }));
  const call = async (_address: string, method: unknown) => {
    if (method !== CoordinatorService.clusterStatus)
      throw new KeychainError('BAD_REQUEST', 'no leader');
    return { ...ClusterStatusResponse.decode(noBytes), coordinators };
  };
  const own = {
    ...{ id: 'a', address: 'a:1', isServer: true, dirs: { coordinator: 'a' } },
    host: { network: { call }, clock, random: new SeededRandom(1) },
    keeper: { quarantineVote: async () => undefined, resetVote: async () => undefined },
  } as unknown as Starting;
  const seen = { ...view(3, 'a'), removed: { members: [{ id: 'b', address: 'b:1' }] } };
  const stored = clusterIn(seen, 'a', { clusterId: '01', coordinators: storedCoordinators });
  const lost = { others: ['b:1'], retired: retiredVoters(stored), why: 'damage' };
  return (await replaceVote(own, lost)) === undefined;
}

t.test('a removed server refills a damaged vote only while the group needs it', async (t) => {
  t.equal(await isSponsored(['a:1', 'b:1']), true, 'its removal has not ended');
  t.equal(await isSponsored([]), true, 'nothing is known against it');
  t.equal(await isSponsored(['a:1']), false, 'it lacks what a has decided alone since');
});
