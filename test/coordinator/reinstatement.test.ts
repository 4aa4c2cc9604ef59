import t from 'tap';
import { recordLevelKnown as records } from '../../src/base/record-level.js';
import { targetCopies } from '../../src/coordinator/registry/min-copies.js';
import { decide } from '../../src/coordinator/registry/registry.js';
import { MemberState, type NodeHeartbeat } from '../../src/gen/keychaindb/v1/coordinator.js';
import { leader } from '../support/detector.js';
import { beatOf } from '../support/heartbeats.js';
import { registryOf, storeOf, view, viewOf } from '../support/views.js';
import { PlayedChain } from './played-chain.js';

/* R10, C1: from which store a chain begins or goes on. */

const servers = { records, ofServers: true, minCopies: 2 };
const entry = (index: number) => ({ generation: 1, index });

/** The decision in a short view in which a was reinstated, and b is eligible. */
function decision(members: string, others: string, said: Record<string, Partial<NodeHeartbeat>>) {
  const stores = [{ id: 'b', storeId: storeOf('b') }];
  const eligible = { stores, isNewChain: false, isReinstated: true };
  const registry = registryOf({ ...view(5, members, others), ...servers, eligible });
  const beats = Object.entries(said).map(
    ([id, more]) => [beatOf(id, { records, ...more }), 0] as const,
  );
  return leader(registry, beats).look();
}

t.test('a damaged store replaces a sound one only if that is an older copy', async (t) => {
  const longer = { last: entry(2) };
  const damaged = { ...longer, damage: 'a record' };
  t.match(decision('a', 'b', { a: {}, b: longer }), 'reinstate b');
  t.notMatch(decision('a', 'b', { a: {}, b: damaged }), 'reinstate');
  t.match(decision('a', 'b', { a: {}, b: { ...damaged, watermark: entry(2) } }), 'reinstate b');
});

t.test('a JOINING member is not promoted once its source is known as an older copy', async (t) => {
  const a = { report: { epoch: 5, id: 'c', incarnation: 1, next: MemberState.SERVING } };
  const d = { last: entry(2), watermark: entry(2) };
  const eligible = { stores: [], isNewChain: false, isReinstated: true };
  const registry = registryOf({ ...view(5, 'a c~join', 'd'), ...servers, eligible });
  const look = (...more: readonly NodeHeartbeat[]): string => {
    const beats = [beatOf('a', a), beatOf('c'), ...more];
    const heard = leader(
      registry,
      beats.map((beat) => [{ ...beat, records }, 0]),
    );
    // The view has just begun. After a detection time the member is evicted.
    heard.detector.viewSince = 100_000;
    return heard.look();
  };
  t.match(look(), 'promote c');
  t.equal(look(beatOf('d', d)), '');
});

t.test('after a power cut, the chain waits for the node of a server that votes', async (t) => {
  // The node c1 has the address of the coordinator.
  const chain = await PlayedChain.start({ ...viewOf(5, ['a', 'b', 'c1']), ...servers });
  t.teardown(() => chain.close());
  for (const id of ['a', 'b', 'c1']) chain.node(id).process = 'frozen';
  await chain.untilSilent('c1', 1);
  chain.node('a').restart();
  await chain.untilSilent('c1', 10);
  t.equal(chain.stateOf('a'), MemberState.WAITING);
  chain.node('c1').says = { last: entry(2) };
  chain.node('c1').restart();
  await chain.reaches('c1', MemberState.SERVING);
  t.notOk(chain.status().evictions.some(({ cause }) => cause === 'shorter-log'));
});

t.test('the founders count for the minimum before they have served', async (t) => {
  const registry = registryOf({ ...view(1, '', 'a b c'), records, ofServers: true });
  const value = { id: 'd', address: 'd:1', spare: false, expectedEpoch: 0 };
  const [added] = decide(registry, { command: { $case: 'addMember', value } }).events;
  t.equal(added && targetCopies(added.view), 3);
});
