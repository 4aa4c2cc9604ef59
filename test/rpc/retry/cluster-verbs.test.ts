import t from 'tap';
import { noBytes, toHex } from '../../../src/base/bytes.js';
import { type Clock, systemClock } from '../../../src/base/clock.js';
import {
  CoordinatorService,
  HelloRequest,
  View,
} from '../../../src/gen/keychaindb/v1/coordinator.js';
import { SocketNetwork } from '../../../src/net/dial/network.js';
import { Handshake } from '../../../src/rpc/handshake.js';
import { type Definition, unary as unaryMethod } from '../../../src/rpc/method.js';
import type { Network } from '../../../src/rpc/network.js';
import { type ClusterVerbs, retriedVerbs } from '../../../src/rpc/retry/cluster-verbs.js';
import { listenWith } from '../../../tools/lab/base/listener.js';
import { Relay } from '../../../tools/lab/processes/relay.js';
import { refusal } from '../../support/refusal.js';

/* An address of a coordinator may pass to another cluster, which must not carry out requests meant for the first one. */

const [ours, others] = [Buffer.alloc(16, 0xa1), Buffer.alloc(16, 0xb2)];
const timeoutMs = 60_000;

type OwnCluster = () => Uint8Array;

interface Teardown {
  teardown(done: () => unknown): void;
}

function handshakeOf(process: string): Handshake {
  return new Handshake({ process, clock: systemClock, refused: () => undefined });
}

/**
 * A coordinator that carries out every request at once; `done`: the names of the verbs that it got.
 * @param hangs it answers no request
 */
async function coordinatorOf(t: Teardown, cluster: OwnCluster, hangs = false) {
  const done: string[] = [];
  const methods = Object.entries<Definition>(CoordinatorService as never).map(
    ([name, definition]) =>
      unaryMethod(definition, () => {
        done.push(name);
        const empty = definition.responseDeserialize(Buffer.alloc(0)) as object;
        return hangs ? new Promise(() => undefined) : { ...empty, view: View.decode(noBytes) };
      }),
  );
  const listener = await listenWith(methods, { handshake: handshakeOf('coordinator c1'), cluster });
  t.teardown(() => listener.close());
  return { address: listener.address, done };
}

function networkOf(t: Teardown): SocketNetwork {
  const network = new SocketNetwork(handshakeOf('proxy p1'));
  t.teardown(() => network.close());
  return network;
}

/**
 * The verbs, as a proxy of this cluster calls them. Each attempt waits for its answer: on a busy machine, a timeout would turn a
 * refusal into an unknown outcome.
 */
function verbsOf(t: Teardown, addresses: readonly string[], cluster?: OwnCluster): ClusterVerbs {
  const sockets = networkOf(t);
  const call: Network['call'] = (address, method, request, options) =>
    sockets.call(address, method, request, { ...options, timeoutMs });
  const clock = twoRounds();
  return retriedVerbs({ addresses, clock, network: { call }, ...(cluster && { cluster }) });
}

/** The verbs with the real timeout of an attempt, for a coordinator that does not answer. */
function timedVerbsOf(t: Teardown, addresses: readonly string[], clock = twoRounds()) {
  return retriedVerbs({ addresses, clock, network: networkOf(t), cluster: () => ours });
}

/** Time passes only in pauses, each of which takes this long. */
function steppingClock(stepMs: number): Clock {
  let now = 0;
  const after: Clock['after'] = (_, then) => {
    now += stepMs;
    return systemClock.after(0, then);
  };
  return { ...systemClock, monotonic: () => now, after };
}

/** With this clock, a call asks each address at most twice. */
function twoRounds(): Clock {
  return steppingClock(timeoutMs / 2);
}

/** An example call of every verb. */
const asked: Readonly<Record<string, (verbs: ClusterVerbs, ms: number) => Promise<unknown>>> = {
  getMembers: (verbs, ms) => verbs.members(ms, true),
  addMember: (verbs, ms) =>
    verbs.addMember({ id: 'n1', address: 'a:1', expectedEpoch: 0, spare: false }, ms),
  removeMember: (verbs, ms) => verbs.removeMember({ id: 'n1', expectedEpoch: 0 }, ms),
  readmitMember: (verbs, ms) => verbs.readmitMember({ id: 'n1' }, ms),
  drainMember: (verbs, ms) => verbs.drainMember({ id: 'n1', expectedEpoch: 0 }, ms),
  reorderChain: (verbs, ms) => verbs.reorderChain({ ids: ['n1'], expectedEpoch: 0 }, ms),
  recoverChain: (verbs, ms) =>
    verbs.recoverChain({ id: 'n1', lostIds: ['n2'], expectedEpoch: 0 }, ms),
  chooseCopy: (verbs, ms) => verbs.chooseCopy({ id: 'n1', expectedEpoch: 0 }, ms),
  setChainLength: (verbs, ms) => verbs.setChainLength({ length: 3, expectedEpoch: 0 }, ms),
  setMinCopies: (verbs, ms) => verbs.setMinCopies({ count: 2, expectedEpoch: 0 }, ms),
  setChainZones: (verbs, ms) => verbs.setChainZones({ zones: ['a'], expectedEpoch: 0 }, ms),
  changeEtcdMember: (verbs, ms) =>
    verbs.changeEtcdMember({ id: '1', node: '', change: undefined }, ms),
  finishUpgrade: (verbs, ms) => verbs.finishUpgrade({}, ms),
  hello: (verbs, ms) => verbs.call(CoordinatorService.hello, HelloRequest.decode(noBytes), ms),
  joinCluster: (verbs, ms) => verbs.joinCluster('c4', 'a:2', ms),
  removeFromCluster: (verbs, ms) => verbs.removeFromCluster('c4', ms),
  transferLeadership: (verbs, ms) => verbs.transferLeadership('', ms),
  chainStatus: (verbs, ms) => verbs.chainStatus(ms),
  clusterStatus: (verbs, ms) => verbs.status(ms),
  snapshotCluster: (verbs, ms) => verbs.snapshotCluster(ms),
};

t.test('a coordinator of another cluster does none of the verbs, the next one does', async (t) => {
  const [theirs, own] = [await coordinatorOf(t, () => others), await coordinatorOf(t, () => ours)];
  const unary = Object.entries(CoordinatorService).filter(
    ([, { requestStream, responseStream }]) => !requestStream && !responseStream,
  );
  t.same(
    Object.keys(asked).sort(),
    unary.map(([name]) => name).sort(),
    'all that there are are asked',
  );
  for (const [name, ask] of Object.entries(asked)) {
    await ask(
      verbsOf(t, [theirs.address, own.address], () => ours),
      timeoutMs,
    );
    t.same(own.done.splice(0), [name]);
    t.same(theirs.done, [], name);
  }
});

t.test('where only another cluster answers nothing was done, and that is certain', async (t) => {
  const theirs = await coordinatorOf(t, () => others);
  const verbs = verbsOf(t, [theirs.address], () => ours);
  for (const [name, ask] of Object.entries(asked)) {
    await t.rejects(ask(verbs, timeoutMs), refusal('NO_LEADER'), name);
  }
  t.same(theirs.done, []);
  await t.rejects(verbs.status(timeoutMs), {
    message: `it belongs to cluster ${toHex(others)}, and this was meant for cluster ${toHex(ours)}`,
  });
});

t.test('a last attempt that had no time does not hide the answer before it', async (t) => {
  for (const ask of [
    (verbs: ClusterVerbs): Promise<unknown> => verbs.status(timeoutMs),
    (verbs: ClusterVerbs): Promise<unknown> => verbs.transferLeadership('', timeoutMs),
  ]) {
    let cluster = others;
    const hanging = await coordinatorOf(t, () => cluster, true);
    const clock = steppingClock(timeoutMs - 50);
    const after: Clock['after'] = (ms, then) => {
      cluster = ours;
      return clock.after(ms, then);
    };
    const verbs = timedVerbsOf(t, [hanging.address], { ...clock, after });
    await t.rejects(ask(verbs), { message: /^it belongs to cluster/ });
  }
});

t.test('a change that was sent and got no answer has an unknown outcome', async (t) => {
  const hanging = await coordinatorOf(t, () => ours, true);
  const verbs = timedVerbsOf(t, [hanging.address]);
  await t.rejects(verbs.transferLeadership('', timeoutMs), refusal('OUTCOME_UNKNOWN'));
});

t.test('calls that fail together at one coordinator all go on to the next one', async (t) => {
  const hanging = await coordinatorOf(t, () => ours, true);
  const own = await coordinatorOf(t, () => ours);
  const verbs = timedVerbsOf(t, [hanging.address, own.address]);
  await Promise.all([verbs.status(timeoutMs), verbs.status(timeoutMs)]);
  t.equal(own.done.length, 2);
  await verbs.status(timeoutMs);
  t.equal(hanging.done.length, 2, 'later calls begin with the coordinator that answers');
});

t.test('a connection that is open and dead is replaced', async (t) => {
  const own = await coordinatorOf(t, () => ours);
  const relay = await Relay.listen(own.address);
  t.teardown(() => relay.close());
  const verbs = timedVerbsOf(t, [relay.address]);
  await verbs.status(timeoutMs);
  for (const connection of relay.connections) connection.freeze();
  await verbs.status(timeoutMs);
  t.equal(own.done.length, 2);
});

t.test('a request that names no cluster is served by every cluster', async (t) => {
  const theirs = await coordinatorOf(t, () => others);
  const verbs = verbsOf(t, [theirs.address]);
  for (const ask of Object.values(asked)) await ask(verbs, timeoutMs);
  const unknowing = verbsOf(t, [theirs.address], () => noBytes);
  for (const ask of Object.values(asked)) await ask(unknowing, timeoutMs);
  const names = Object.keys(asked);
  t.same(theirs.done, [...names, ...names]);
});

t.test('the cluster is named from when it is known', async (t) => {
  const theirs = await coordinatorOf(t, () => others);
  let known: Uint8Array = noBytes;
  const verbs = verbsOf(t, [theirs.address], () => known);
  await verbs.status(timeoutMs);
  known = ours;
  await t.rejects(verbs.status(timeoutMs), refusal('NO_LEADER'));
});

t.test(
  'a coordinator that has not learned its cluster can’t be the one that is meant',
  async (t) => {
    let own: Uint8Array = noBytes;
    const joining = await coordinatorOf(t, () => own);
    const verbs = verbsOf(t, [joining.address], () => ours);
    await t.rejects(verbs.transferLeadership('', timeoutMs), refusal('NO_LEADER'));
    t.same(joining.done, []);
    await verbsOf(t, [joining.address]).status(timeoutMs);
    own = ours;
    await verbs.transferLeadership('', timeoutMs);
    t.same(joining.done, ['clusterStatus', 'transferLeadership']);
  },
);

t.test('what is no name is refused, and told in few words', async (t) => {
  const own = await coordinatorOf(t, () => ours);
  const verbs = verbsOf(t, [own.address], () => new Uint8Array(2_000));
  await t.rejects(verbs.status(timeoutMs), {
    message: new RegExp(`cluster ${'0'.repeat(32)}: nothing`),
  });
  t.same(own.done, []);
});
