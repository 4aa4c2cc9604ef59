import t, { type Test } from 'tap';
import { timingDefault } from '../../src/base/timing.js';
import type { NodeHeartbeat } from '../../src/gen/keychaindb/v1/coordinator.js';
import { beatOf } from '../support/heartbeats.js';
import { ManualClock } from '../support/manual-clock.js';
import { channelTo, coordinatorOf } from './lone-coordinator.js';

/* A leader goes through its rules only once a second while the chain is steady. No failure may wait for that second. */

const { heartbeatMs, detectionMs } = timingDefault;

/** A chain that has been steady for a while. Only the address of c refuses connections. */
async function steadyChain(t: Test) {
  const clock = new ManualClock();
  const { coordinator, status$ } = coordinatorOf(['a', 'b', 'c'], {
    clock,
    timing: timingDefault,
    prober: { probe: async (address) => (address === 'c:1' ? 'refused' : 'accepted') },
  });
  status$.next({ ...status$.value, role: 'leader', isCurrent: true });
  t.teardown(() => coordinator.close());
  const notices: string[] = [];
  const open = () => coordinator.acceptHeartbeat(channelTo(notices));
  const streams = { a: open(), b: open(), c: open() };
  /** One interval. @param ofC absent: c is silent */
  const beat = async (ofC?: Partial<NodeHeartbeat>): Promise<void> => {
    for (const id of ['a', 'b'] as const) streams[id].message(beatOf(id, { activeEpoch: 5 }));
    if (ofC !== undefined) streams.c.message(beatOf('c', { activeEpoch: 5, ...ofC }));
    await clock.pass(heartbeatMs);
  };
  for (let beats = 0; beats < 20; beats += 1) await beat({});
  const msUntilProposal = async (ofC?: Partial<NodeHeartbeat>): Promise<number> => {
    const from = clock.monotonic();
    for (let beats = 0; beats < 30 && coordinator.proposingForMs === undefined; beats += 1) {
      await beat(ofC);
    }
    return clock.monotonic() - from - (coordinator.proposingForMs ?? Number.NaN);
  };
  return { streams, notices, beat, msUntilProposal };
}

t.test('a silent member of a steady chain is evicted after T', async (t) => {
  const { msUntilProposal } = await steadyChain(t);
  // Its last heartbeat came one interval before.
  t.equal(await msUntilProposal(), detectionMs - heartbeatMs);
});

t.test('a killed member of a steady chain is evicted one interval later', async (t) => {
  const { streams, msUntilProposal } = await steadyChain(t);
  streams.c.closed('killed');
  t.equal(await msUntilProposal(), heartbeatMs);
});

t.test('a damaged or stuck member of a steady chain is evicted at the next tick', async (t) => {
  for (const sign of [{ damage: 'a record is damaged' }, { stuckMs: 10_000 }]) {
    const { msUntilProposal } = await steadyChain(t);
    t.equal(await msUntilProposal(sign), heartbeatMs);
  }
});

t.test('a stream that was admitted is checked again when its sender changes', async (t) => {
  const { beat, notices } = await steadyChain(t);
  await beat({ address: 'a:1' });
  t.match(notices, [/^a:1 is the address of member a/]);
});
