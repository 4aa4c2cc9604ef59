import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { timingDefault } from '../../src/base/timing.js';
import { disputeOf } from '../../src/chain/protocol/findings.js';
import { startState } from '../../src/chain/protocol/start.js';
import { Disputed } from '../../src/gen/keychaindb/v1/chain.js';
import {
  MemberState,
  NodeStatus,
  NodeVitals,
  StoreHealth,
} from '../../src/gen/keychaindb/v1/coordinator.js';
import type { ClusterVerbs } from '../../src/retry/cluster-verbs.js';
import type { Host } from '../../src/server/host.js';
import {
  dropCopiesWhenWhole,
  makeRoomToStart,
  makeRoomWhenOut,
} from '../../src/server/old-copies.js';
import { resyncsWithoutRoom } from '../../tools/lab/sim/sick-members.js';
import { ManualClock } from '../support/manual-clock.js';
import { view } from '../support/views.js';

const minuteMs = 60_000;
const mebibyte = 2 ** 20;

/** A host with one damaged copy. `done` lists what was deleted. */
function hostWithCopy() {
  const [clock, done] = [new ManualClock(), [] as string[]];
  const dropDamagedCopies = async (): Promise<readonly string[]> =>
    done.includes('copy') ? [] : [String(done.push('copy'))];
  const directories = { dropDamagedCopies, copiesIn: async () => ['copy'], storeBytes: () => 0 };
  const host = { clock, directories, telemetry: { log: { warn: () => undefined } } };
  return { host: host as unknown as Host, clock, done };
}

/** What node c deletes within a minute. It has 80 MiB of data on a disk without room, and a serves. */
async function deleted(
  peer: { checkedAt: number; dataMebibytes: number; damage?: string },
  {
    drained = false,
    state: place = MemberState.WAITING,
    isTied = false,
    ...past
  }: {
    drained?: boolean;
    state?: MemberState;
    isTied?: boolean;
    isRecovered?: boolean;
    servedEpoch?: number;
  } = {},
) {
  const { host, clock, done } = hostWithCopy();
  const {
    members: [a, c],
    ...rest
  } = view(1, 'a c');
  if (a === undefined || c === undefined) throw new Error('the view has two members');
  const own = [{ ...c, state: place, drained }];
  const isOut = place === MemberState.WAITING;
  const seen = { ...rest, members: isOut ? [a] : [a, ...own], others: isOut ? own : [] };
  const state = startState({ ...c, process: 1 }, 1, timingDefault, 0, { seen });
  state.servedEpoch = past.servedEpoch ?? 0;
  const disputes = isTied ? [disputeOf(Disputed.decode(noBytes), 0)] : [];
  state.findings = { ...state.findings, disputes };
  const disk = { totalBytes: 200 * mebibyte, freeBytes: 100 * mebibyte };
  Object.assign(state.space, { diskRoomBytes: 0, reading: { disk, dataBytes: 80 * mebibyte } });
  const node = {
    ...NodeStatus.decode(noBytes),
    ...{ id: 'a', damage: peer.damage ?? '' },
    store: { ...StoreHealth.decode(noBytes), checkedAt: peer.checkedAt },
    vitals: { ...NodeVitals.decode(noBytes), dataBytes: peer.dataMebibytes * mebibyte },
  };
  const verbs = { chainStatus: async () => ({ view: seen, nodes: [node] }) };
  makeRoomWhenOut(
    {
      dir: 'c',
      state: () => state,
      isReady: () => false,
      isRecovered: () => past.isRecovered === true,
      verbs: () => verbs as unknown as ClusterVerbs,
      discard: () => done.push('store'),
    },
    host,
  );
  await clock.pass(minuteMs);
  return done;
}

t.test(
  'a node without room deletes its damaged copy, then its store, and that only once',
  async (t) => {
    t.same(await deleted({ checkedAt: 1, dataMebibytes: 10 }), ['copy', 'store']);
  },
);

t.test('it keeps its store if the data of the chain would not fit', async (t) => {
  t.same(await deleted({ checkedAt: 1, dataMebibytes: 80 }), ['copy']);
});

t.test(
  'it deletes nothing without a peer that has checked its store, or if it is drained',
  async (t) => {
    t.same(await deleted({ checkedAt: 0, dataMebibytes: 10 }), []);
    t.same(await deleted({ checkedAt: 1, dataMebibytes: 10, damage: 'a table' }), []);
    t.same(await deleted({ checkedAt: 1, dataMebibytes: 10 }, { drained: true }), []);
  },
);

t.test('it makes room while it is SYNCING, but not once it counts', async (t) => {
  const peer = { checkedAt: 1, dataMebibytes: 10 };
  t.same(await deleted(peer, { state: MemberState.SYNCING }), ['copy', 'store']);
  t.same(await deleted(peer, { state: MemberState.JOINING }), []);
  t.same(await deleted(peer, { isTied: true }), ['copy'], 'a tied store stays');
});

t.test('a store that has served and catches up stays', async (t) => {
  const peer = { checkedAt: 1, dataMebibytes: 10 };
  t.same(await deleted(peer, { state: MemberState.SYNCING, servedEpoch: 1 }), ['copy']);
  t.same(await deleted(peer, { servedEpoch: 1 }), ['copy', 'store']);
});

t.test('after a recovery the damaged copy stays: it may hold the lost writes', async (t) => {
  t.same(await deleted({ checkedAt: 1, dataMebibytes: 80 }, { isRecovered: true }), []);
});

t.test(
  'a start on a full disk deletes the damaged copy, if the chain surely has its data',
  async (t) => {
    const deletedAtStart = async ({ checkedAt = 1, serving = 'a', recoveredEpoch = 0 }) => {
      const { host, done } = hostWithCopy();
      const store = { ...StoreHealth.decode(noBytes), checkedAt };
      const nodes = [{ ...NodeStatus.decode(noBytes), id: 'a', store }];
      const verbs = {
        chainStatus: async () => ({ view: { ...view(3, serving), recoveredEpoch }, nodes }),
      };
      await makeRoomToStart(
        { id: 'c', dir: 'c', verbs: () => verbs as unknown as ClusterVerbs },
        host,
      );
      return done;
    };
    t.same(await deletedAtStart({}), ['copy']);
    t.same(await deletedAtStart({ checkedAt: 0 }), [], 'no member has checked its store');
    t.same(await deletedAtStart({ serving: 'a c' }), [], 'the node still has its place');
    t.same(await deletedAtStart({ recoveredEpoch: 2 }), [], 'the copy may hold lost writes');
  },
);

t.test('a damaged copy stays until its replacement is whole', async (t) => {
  const { host, clock, done } = hostWithCopy();
  let isWhole = false;
  dropCopiesWhenWhole('c', () => isWhole, host);
  await clock.pass(minuteMs);
  t.same(done, []);
  isWhole = true;
  await clock.pass(minuteMs);
  t.same(done.splice(0), ['copy']);
  await clock.pass(minuteMs);
  t.same(done, ['copy'], 'also one that is set aside and replaced between two polls');
});

t.test('in a chain of two, a member whose damaged copy fills its disk heals', async (t) => {
  await t.resolves(resyncsWithoutRoom(1));
  await t.resolves(resyncsWithoutRoom(1, true), 'also if it has no room for its start');
});
