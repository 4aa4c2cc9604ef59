import { BehaviorSubject } from 'rxjs';
import { systemClock } from '../../src/base/clock.js';
import { systemRandom } from '../../src/base/random.js';
import { timingDefault } from '../../src/base/timing.js';
import { encodeRegistry } from '../../src/coordinator/registry/registry-state.js';
import { RegistryMachine } from '../../src/coordinator/registry-machine.js';
import { CoordinatorHandle, type CoordinatorOptions } from '../../src/coordinator/runtime.js';
import type { CoordinatorPush, NodeHeartbeat } from '../../src/gen/keychaindb/v1/coordinator.js';
import { groupOf } from '../../src/raft/group.js';
import type { RaftMember, RaftStatus } from '../../src/raft/raft.js';
import type { Channel } from '../../src/rpc/streams/channel.js';
import { beatOf } from '../support/heartbeats.js';
import { ManualClock } from '../support/manual-clock.js';
import { registryOf, viewOf } from '../support/views.js';

/* A real coordinator. Its Raft group and the nodes that it hears are played by the test. */

export const timing = { ...timingDefault, detectionMs: 60_000 };
const group = groupOf(new Map([['c1', 'c1:1']]), true);

/** A chain of these nodes, all of them heard, at the usual times; c1 leads the coordinators. */
export async function leaderOf(ids: readonly string[]) {
  const clock = new ManualClock();
  const { heartbeatMs } = timingDefault;
  const of = coordinatorOf(ids, { clock, timing: timingDefault });
  of.status$.next({ ...of.status$.value, role: 'leader', isCurrent: true });
  /** These nodes beat for `count` heartbeat intervals. */
  const beat = async (count: number, ...heard: readonly string[]): Promise<void> => {
    for (let done = 0; done < count; done += 1) {
      for (const id of heard) of.hear(id);
      await clock.pass(heartbeatMs);
    }
  };
  await beat(2, ...ids);
  return { ...of, clock, beat };
}

/** A chain of these nodes. The detector does nothing by itself, because another coordinator leads. */
export function coordinatorOf(
  ids: readonly string[],
  own: Partial<CoordinatorOptions> = {},
  isCaughtUp = true,
) {
  const registry = machineOf(ids);
  const { raft, status$, onRead } = followerOf(registry, isCaughtUp);
  let aheadMs = 0;
  const coordinator = new CoordinatorHandle({
    raft,
    registry,
    clock: { ...systemClock, monotonic: () => systemClock.monotonic() + aheadMs },
    random: systemRandom,
    timing,
    prober: { probe: async () => 'silent' },
    fatal: (error) => {
      throw error;
    },
    ...own,
  });
  const pass = (milliseconds: number): void => {
    for (const until = aheadMs + milliseconds; aheadMs < until; aheadMs += timing.heartbeatMs) {
      coordinator.shownView();
    }
  };
  // The coordinator has listened for long.
  pass(2 * timing.detectionMs);
  const proposed = (): number => status$.value.applied;
  const notices: string[] = [];
  const channel = channelTo(notices);
  const hear = (id: string, more: Partial<NodeHeartbeat> = {}): void => {
    coordinator.acceptHeartbeat(channel).message(beatOf(id, more));
  };
  return { coordinator, registry, hear, notices, proposed, status$, onRead, pass };
}

/** A registry at epoch 5, in which all these nodes serve. It knows how far they are. */
function machineOf(ids: readonly string[]): RegistryMachine {
  const registry = new RegistryMachine();
  const progress = { committed: { generation: 1, index: 1 }, served: new Map() };
  registry.restore(encodeRegistry({ ...registryOf(viewOf(5, ids)), progress }));
  return registry;
}

/** A follower in a group that commits every proposal, those of one turn one after the other. */
function followerOf(registry: RegistryMachine, isCaughtUp: boolean) {
  const status$ = new BehaviorSubject<RaftStatus>({
    ...{ id: 'c1', role: 'follower', term: 1, leader: 'c2', commit: 0, applied: 0 },
    ...{ last: { generation: 1, index: 0 }, first: 1, snapshot: 0, group, isCurrent: false },
    isCaughtUp,
  });
  const waiting: (() => void)[] = [];
  const decide = (): void => {
    for (const go of waiting.splice(0)) go();
  };
  let learn = (): void => undefined;
  /** Sets the function that runs when the coordinator asks the leader. */
  const onRead = (learned: () => void): void => {
    learn = learned;
  };
  const raft: RaftMember = {
    id: 'c1',
    status$,
    get status() {
      return status$.value;
    },
    appliedEntry: { at: { generation: 1, index: 0 }, time: 0, group },
    heard: [],
    answering: [],
    propose: async (payload) => {
      await new Promise<void>((resolve) => {
        waiting.push(resolve);
        setImmediate(decide);
      });
      const index = status$.value.applied + 1;
      const result = registry.apply({ at: 0, payload });
      status$.next({ ...status$.value, commit: index, applied: index });
      return { type: 'applied', index, result };
    },
    change: async () => ({ type: 'unknown' }),
    read: async () => {
      learn();
      return { type: 'current', index: status$.value.applied };
    },
    removed: new Promise(() => undefined),
    close: async () => undefined,
  };
  return { raft, status$, onRead };
}

/** A node's end of its heartbeat stream, which keeps the notices that the coordinator sends. */
export function channelTo(notices: string[]): Channel<CoordinatorPush> {
  return {
    send: ({ notice }) => {
      if (notice !== '') notices.push(notice);
      return true;
    },
    queued: 0,
    drained: async () => undefined,
    close: () => undefined,
    isClosed: false,
  };
}
