import assert from 'node:assert/strict';
import t from 'tap';
import { isGrouped, type Layout, layouts, survives } from '../../../tools/lab/base/layouts.js';
import { drillNames } from '../../../tools/lab/sim/drills.js';
import { provokingPlan } from '../../../tools/lab/sim/rare-situations.js';
import { runPlan } from '../../../tools/lab/sim/run.js';
import { Script } from '../../../tools/lab/sim/script.js';
import { seed } from '../../support/seed.js';

/* V1 to V4 on simulated clusters. The drills make their own checks. */

const all: Readonly<Record<string, Layout>> = {
  ...layouts,
  '5-length-3 in two named zones': { ...layouts['5-length-3'], chainZones: ['b', 'a'] },
  '3+replicas that stay outside': { ...layouts['3+replicas'], length: 3, chainZones: ['a'] },
};

t.setTimeout(0);

for (const [name, layout] of Object.entries(all)) {
  t.test(`${name}: all drills pass with the seed ${seed}`, { timeout: 0 }, async (t) => {
    const plan = { ...provokingPlan('zone destroyed', seed), layout, drills: drillNames };
    const { failure, met } = await runPlan({ ...plan, pauseMs: 200 });
    if (failure) t.comment(failure.trace.slice(-100).join('\n'));
    t.equal(failure?.error, undefined);
    t.ok(met.has('layout survived'));
  });
}

t.test(`a spare of another zone stays outside until the zones are lifted (${seed})`, async (t) => {
  const world = new Script(seed, { layout: layouts['5'], watchers: 0, leaseHolders: 0 });
  await world.begin();
  const operator = world.leader?.coordinator?.operator;
  assert(operator !== undefined);
  const { id, address } = world.named('s4');
  const now = { expectedEpoch: 0 };
  await world.done('the zones', operator.setChainZones({ zones: ['b'], ...now }, 5_000));
  await world.done('the length', operator.setChainLength({ length: 64, ...now }, 5_000));
  await world.done('the drain', operator.removeMember({ id, ...now }, 5_000));
  world.histories.newest.changes.asksToAdd(id);
  await world.done('the spare', operator.addMember({ id, address, spare: true, ...now }, 5_000));
  const isMember = () => world.ghost.decided?.members.some((member) => member.id === id);
  await world.pass(5_000);
  t.equal(isMember(), false);
  await world.finish();
  t.equal(isMember(), true);
});

t.test('the checks know what a layout survives, and what a sorted chain is', async (t) => {
  t.ok(survives(layouts['5-length-3'], ['s1', 's2']));
  t.notOk(survives(layouts['2+witness'], ['s1']));
  t.ok(survives({ ...layouts['5-length-3'], chainZones: ['a', 'b'] }, ['s1', 's2']));
  t.notOk(survives(layouts['2+witness-one-copy'], ['s1', 'w']));
  t.ok(survives(layouts['3+replicas'], ['s1', 'r1', 'r2']));
  t.ok(isGrouped(['b', 'b', 'a'], ['c', 'b']));
  t.notOk(isGrouped(['a', 'b', 'a']));
  t.notOk(isGrouped(['a', 'b'], ['b']));
});
