import t from 'tap';
import type { Clock } from '../../src/base/clock.js';
import { Ticks } from '../../src/chain/ticks.js';
import { PureCluster } from '../support/pure-cluster.js';
import { view } from '../support/views.js';

t.test(
  'a node ticks once in an interval, until a link is lost, its read lease gets short or it is strained',
  async (t) => {
    const c = new PureCluster();
    c.serve(view(1, 'a b c'));
    const { state } = c.node('a');
    const perHeartbeat: number[] = [];
    const clock: Clock = {
      monotonic: () => c.now,
      wall: () => c.now,
      soon: () => undefined,
      after: (milliseconds) => {
        perHeartbeat.push(state.timing.heartbeatMs / milliseconds);
        return () => undefined;
      },
    };
    const vitals = { isStrained: false };
    const ticks = new Ticks(state, clock, vitals, () => undefined);
    const idle = (leaseLeftMs: number): void => {
      const now = state.readLeaseUntil - leaseLeftMs;
      for (let i = 0; i < 100; i += 1) ticks.turned({ type: 'Ticked', now, wall: now });
    };
    idle(state.timing.readLeaseMs);
    ticks.turned({ type: 'ReadsReceived', reads: [], now: c.now });
    ticks.turned({ type: 'LeasesAsked', asked: [], now: c.now });
    t.same(perHeartbeat, [4, 1]);
    ticks.turned({ type: 'UpLinkClosed', dial: 1, now: c.now });
    t.same(perHeartbeat, [4, 1, 4]);
    idle(state.timing.readLeaseMs);
    idle(1);
    t.same(perHeartbeat, [4, 1, 4, 1, 4]);
    idle(state.timing.readLeaseMs);
    vitals.isStrained = true;
    idle(state.timing.readLeaseMs);
    t.same(perHeartbeat, [4, 1, 4, 1, 4, 1, 4]);
  },
);
