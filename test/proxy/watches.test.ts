import { Subject } from 'rxjs';
import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { KeychainError } from '../../src/base/errors.js';
import { clientSilenceMs } from '../../src/base/timing.js';
import { watchLook } from '../../src/client/limits.js';
import type { View } from '../../src/gen/keychaindb/v1/coordinator.js';
import {
  KeyChange,
  type WatchRequest,
  type WatchResponse,
  WatchStart,
} from '../../src/gen/keychaindb/v1/kv.js';
import { gatheredBytesMax, gatheringMax, gatherMs } from '../../src/proxy/gathered-changes.js';
import { ProxyWatches, type WatchesOptions } from '../../src/proxy/watches.js';
import { beatsPerSilence } from '../../src/rpc/streams/keepalive.js';
import { toOperationError } from '../../src/rpc/streams/operation-error.js';
import { FakeChannel, FakeDialer } from '../support/fake-channel.js';
import { ManualClock, settled } from '../support/manual-clock.js';
import { timing } from '../support/pure-cluster.js';
import { view } from '../support/views.js';

/* R24 at a proxy: the test plays the nodes. */

const random = { float: () => 0, bytes: (count: number) => new Uint8Array(count) };

const logins: WatchesOptions['logins'] = {
  watch: (all, start, reader) => all.open(start, reader),
  useToken: () => undefined,
};

/** A proxy, and a client with a stream of watches. */
function startProxy(t: { teardown(work: () => void): void }, near = '') {
  const clock = new ManualClock();
  const view$ = new Subject<View>();
  const nodes = new FakeDialer<WatchRequest, WatchResponse>();
  const watches = new ProxyWatches({ view$, nodes, logins, clock, random, timing, near });
  t.teardown(() => watches.close());
  const channel = new FakeChannel<WatchResponse, WatchRequest>('client', {
    message: () => undefined,
    closed: () => undefined,
  });
  const client = watches.accept(channel);
  return {
    clock,
    view$,
    nodes,
    watches,
    client: {
      channel,
      report: (id: number, behindMs: number, paused: boolean) =>
        client.message({
          start: [],
          cancel: paused ? [id] : [],
          progress: [],
          lags: { watches: [{ id, behindMs, paused }] },
        }),
      start: (id: number, revision: number, gather = false) => {
        const start = { ...WatchStart.decode(noBytes), id, revision, gather };
        client.message({ start: [start], cancel: [], progress: [] });
      },
      cancel: (id: number) => client.message({ start: [], cancel: [id], progress: [] }),
      ask: (...progress: readonly number[]) => client.message({ start: [], cancel: [], progress }),
      /** The answers to `ask`. */
      answers: () =>
        channel.sent.flatMap(({ ids, progress, revision }) => (progress ? [[ids, revision]] : [])),
      /** Sends a sign of life. */
      beat: () => client.message({ start: [], cancel: [], progress: [] }),
      /** The revisions of the changes that a watch was told of. */
      told: (id: number) =>
        channel.sent
          .filter(({ ids }) => ids.includes(id))
          .flatMap(({ changes }) => changes.map(({ revision }) => revision)),
      error: (id: number) => channel.sent.findLast(({ ids }) => ids.includes(id))?.error,
    },
    /** The addresses of the nodes that were dialed, in order. */
    dialed: () => nodes.channels.map(({ address }) => address),
  };
}

type Node = FakeChannel<WatchRequest, WatchResponse>;

/** The watches that this node was asked for: id and first revision. */
const asked = ({ sent }: Node) =>
  sent.flatMap(({ start }) => start.map(({ id, revision }) => [id, revision] as const));

/** The node tells a watch of changes with these revisions. */
async function tell(
  node: Node,
  ids: readonly number[],
  revisions: readonly number[],
  through: number,
): Promise<void> {
  const changes = revisions.map((revision) => ({ ...KeyChange.decode(noBytes), revision }));
  node.handler.message({ ids, changes, revision: through, error: undefined });
  await settled();
}

t.test('R24: another node goes on after the last revision that was whole', async (t) => {
  const { clock, view$, nodes, client, dialed } = startProxy(t);
  view$.next(view(1, 'a b c'));
  client.start(7, 4);
  client.start(8, 0);
  const a = nodes.to('a:1');
  t.same(asked(a), [
    [1, 4],
    [2, 0],
  ]);
  await tell(a, [1], [], 3);
  await tell(a, [2], [], 5);
  await tell(a, [1], [4, 6], 6);
  await tell(a, [1], [7], 6);
  t.same(client.told(7), [4, 6], 'more of revision 7 is to come');
  a.close('killed');
  await clock.pass(100);
  t.same(dialed(), ['a:1', 'b:1']);
  const b = nodes.to('b:1');
  t.same(asked(b), [
    [3, 7],
    [4, 6],
  ]);
  await tell(b, [3, 4], [7, 7], 7);
  t.same(client.told(7), [4, 6, 7, 7]);
  t.same(client.told(8), [7, 7]);
  t.same(client.channel.sent.at(-1)?.ids, [7, 8], 'watches share a message');
});

/** The watches that were asked for their progress, message by message. */
const progressOf = ({ sent }: Node) =>
  sent.flatMap(({ progress }) => (progress.length > 0 ? [progress] : []));

async function answer(node: Node, ids: readonly number[], revision: number): Promise<void> {
  node.handler.message({ ids, changes: [], revision, error: undefined, progress: true });
  await settled();
}

t.test('a request for progress that is lost with a node goes to the next one', async (t) => {
  const { clock, view$, nodes, client } = startProxy(t);
  view$.next(view(1, 'a b c'));
  client.start(7, 4);
  client.start(8, 0);
  const a = nodes.to('a:1');
  client.ask(7, 8, 9);
  await settled();
  t.same(progressOf(a).flat(), [1, 2]);
  await tell(a, [1, 2], [], 5);
  t.same(client.answers(), [], 'a mark may be older than the request');
  client.ask(8);
  t.same(progressOf(a).flat(), [1, 2], 'the next request waits for the answer to the first');
  await answer(a, [1, 2], 6);
  t.same(client.answers(), [[[7, 8], 6]]);
  t.same(progressOf(a).flat(), [1, 2, 2]);
  a.close('killed');
  await clock.pass(100);
  const b = nodes.to('b:1');
  t.same(progressOf(b), [[4]]);
  await tell(b, [4], [7], 7);
  await answer(b, [4], 7);
  t.same(client.told(8), [7]);
  t.same(client.answers().at(-1), [[8], 7]);
});

t.test(
  'a proxy leaves a node that has left the chain, and prefers the node beside it',
  async (t) => {
    const { clock, view$, client, dialed } = startProxy(t, 'b');
    client.start(1, 0);
    t.same(dialed(), [], 'there is no view yet');
    view$.next(view(1, 'a b'));
    t.same(dialed(), ['b:1']);
    view$.next(view(2, 'a', 'b'));
    await clock.pass(100);
    t.same(dialed(), ['b:1', 'a:1']);
  },
);

t.test('a proxy leaves a node that falls silent', async (t) => {
  const { clock, view$, nodes, client, dialed } = startProxy(t);
  view$.next(view(1, 'a b'));
  client.start(1, 0);
  const a = nodes.to('a:1');
  // A node that sends signs of life sends them again and again.
  await tell(a, [], [], 0);
  await tell(a, [1], [], 5);
  for (let passed = 0; passed < 2 * timing.detectionMs; passed += timing.heartbeatMs) {
    await clock.pass(timing.heartbeatMs);
  }
  t.ok(a.isClosed);
  t.same(dialed(), ['a:1', 'b:1']);
  t.same(asked(nodes.to('b:1')), [[2, 6]]);
});

t.test('a proxy keeps the stream of a client at the pace of the client library', async (t) => {
  const { clock, client } = startProxy(t);
  for (let n = 0; n < 6; n += 1) {
    client.beat();
    await clock.pass(watchLook.silenceMs / beatsPerSilence);
  }
  t.notOk(client.channel.isClosed);
  await clock.pass(clientSilenceMs);
  t.ok(client.channel.isClosed);
});

t.test('watches that begin or end all at once share messages to the node', async (t) => {
  const { view$, nodes, client, dialed } = startProxy(t);
  view$.next(view(1, 'a'));
  client.start(1, 0);
  const a = nodes.to('a:1');
  a.isSlow = true;
  const takeAll = async (): Promise<void> => {
    while (a.queued > 0) {
      a.take();
      await settled();
    }
  };
  for (let id = 2; id <= 3_000; id += 1) client.start(id, 0);
  await takeAll();
  t.equal(new Set(asked(a).map(([id]) => id)).size, 3_000);
  for (let id = 2; id <= 3_000; id += 1) client.cancel(id);
  await takeAll();
  t.equal(a.sent.flatMap(({ cancel }) => cancel).length, 2_999);
  t.ok(a.sent.length < 30, `${a.sent.length} messages`);
  t.same(dialed(), ['a:1']);
});

t.test('thousands of watches go on at another node with a few messages', async (t) => {
  const { clock, view$, nodes, client } = startProxy(t);
  view$.next(view(1, 'a b'));
  const count = 10_000;
  for (let id = 1; id <= count; id += 1) client.start(id, 5);
  nodes.to('a:1').close('killed');
  await clock.pass(100);
  const b = nodes.to('b:1');
  t.equal(asked(b).length, count);
  t.ok(b.sent.length <= count / 256 + 2, `${b.sent.length} messages`);
  const before = client.channel.sent.length;
  const ids = asked(b).map(([id]) => id);
  await tell(b, ids, [5], 5);
  t.equal(client.channel.sent.length, before + 1);
  t.same(client.told(count), [5]);
});

t.test('a client that reads slowly is left out, and goes on from where it was', async (t) => {
  const { view$, nodes, client } = startProxy(t);
  view$.next(view(1, 'a'));
  client.start(1, 1);
  const a = nodes.to('a:1');
  client.channel.isSlow = true;
  const value = Buffer.alloc(2 << 20);
  const changes = [{ ...KeyChange.decode(noBytes), revision: 2, value }];
  a.handler.message({ ids: [1], changes, revision: 2, error: undefined });
  await settled();
  await tell(a, [1], [3], 3);
  t.same(client.told(1), [2]);
  t.same(a.sent.at(-1)?.cancel, [1], 'the node sends no more');
  client.channel.isSlow = false;
  client.channel.take();
  await settled();
  t.same(asked(a).at(-1), [2, 3]);
  await tell(a, [2], [3], 3);
  t.same(client.told(1), [2, 3]);
});

t.test('a client hears why a watch ends', async (t) => {
  const { view$, nodes, client } = startProxy(t);
  view$.next(view(1, 'a'));
  client.start(1, 2);
  const error = { reason: 'COMPACTED', message: '', metadata: { historyFrom: '9' } };
  nodes.to('a:1').handler.message({ ids: [1], changes: [], revision: 0, error });
  t.match(client.error(1), error);
  client.start(2, 0);
  client.cancel(2);
  t.same(nodes.to('a:1').sent.at(-1)?.cancel, [2]);
});

/** Watch 7 of the client is watch 1 of the node. The proxy holds the change of revision 4. */
async function startGathering(t: Parameters<typeof startProxy>[0]) {
  const { clock, view$, nodes, client } = startProxy(t);
  view$.next(view(1, 'a b c'));
  client.start(7, 4, true);
  const node = nodes.to('a:1');
  await tell(node, [1], [], 3);
  await tell(node, [1], [4], 4);
  const messages = () =>
    client.channel.sent
      .filter(({ ids }) => ids.includes(7))
      .map(
        ({ changes, revision, error }) => error?.reason ?? `${changes.length} through ${revision}`,
      );
  return { clock, client, node, messages };
}

t.test('a watch that gathers begins at once, and gets changes in one message', async (t) => {
  const { clock, client, node, messages } = await startGathering(t);
  client.start(8, 5);
  await tell(node, [1, 2], [5], 5);
  t.same(messages(), ['0 through 3']);
  t.same(client.told(8), [5], 'another watch does not wait');
  await clock.pass(gatherMs);
  await tell(node, [1], [7], 7);
  await clock.pass(gatherMs);
  t.same(messages(), ['0 through 3', '2 through 5', '1 through 7']);
});

t.test('neither progress nor an error overtakes gathered changes', async (t) => {
  const { client, node, messages } = await startGathering(t);
  client.ask(7);
  await settled();
  await answer(node, [1], 5);
  await tell(node, [1], [6], 6);
  const error = toOperationError(new KeychainError('COMPACTED', ''));
  node.handler.message({ ids: [1], changes: [], revision: 0, error });
  t.same(messages(), ['0 through 3', '1 through 4', '0 through 5', '1 through 6', 'COMPACTED']);
});

t.test('a proxy sends gathered changes early when they reach their limit', async (t) => {
  const { client, node } = await startGathering(t);
  const change = {
    ...KeyChange.decode(noBytes),
    revision: 5,
    value: Buffer.alloc(gatheredBytesMax),
  };
  node.handler.message({ ids: [1], changes: [change], revision: 5, error: undefined });
  await settled();
  await tell(node, [1], [6], 6);
  t.same(client.told(7), [4, 5]);
});

t.test('a proxy drops the gathered changes of a cancelled watch', async (t) => {
  const { clock, client } = await startGathering(t);
  client.cancel(7);
  await clock.pass(gatherMs);
  t.same(client.told(7), []);
});

t.test('a mark of progress follows gathered changes in its own message', async (t) => {
  const { node, messages } = await startGathering(t);
  await tell(node, [1], [], 50);
  t.same(messages(), ['0 through 3', '1 through 4', '0 through 50']);
});

t.test('if many watches of a stream gather, the others share a message at once', async (t) => {
  const { client, node } = await startGathering(t);
  for (let id = 8; id < 8 + 99; id += 1) client.start(id, 5, true);
  await tell(
    node,
    asked(node).map(([id]) => id),
    [5],
    5,
  );
  t.equal(client.channel.sent.at(-1)?.ids.length, 100 - gatheringMax);
});

t.test('R29: the token of a paused watch is used until the watch goes on', async (t) => {
  const clock = new ManualClock();
  const view$ = new Subject<View>();
  const nodes = new FakeDialer<WatchRequest, WatchResponse>();
  const used: string[] = [];
  const useToken = (token: string): number => used.push(token);
  const patient = { ...timing, detectionMs: 60_000 };
  const watches = new ProxyWatches({
    view$,
    nodes,
    logins: { ...logins, useToken },
    clock,
    random,
    timing: patient,
  });
  t.teardown(() => watches.close());
  view$.next(view(1, 'a'));
  const reader = {
    isFull: (changes?: unknown) => changes !== undefined,
    tell: () => undefined,
    refuse: () => undefined,
  };
  const watch = watches.open({ ...WatchStart.decode(noBytes), revision: 4, token: 'ann' }, reader);
  await tell(nodes.to('a:1'), [1], [4], 4);
  await clock.pass(2_500);
  t.same(used, ['ann', 'ann']);
  watch.resume();
  await settled();
  await clock.pass(2_500);
  t.equal(used.length, 2, 'the node uses it from now on');
});

t.test('a watch that its client has paused stays listed, and gets nothing', async (t) => {
  const { view$, nodes, client, watches } = startProxy(t);
  view$.next(view(1, 'a'));
  client.start(7, 4);
  client.report(7, 5_000, true);
  await tell(nodes.to('a:1'), [1], [4], 4);
  t.same(client.told(7), []);
  t.match([...watches.list()], [{ isPaused: true, stalledMs: 5_000 }]);
  t.equal(watches.watches.behind, 1);
  client.cancel(7);
  t.same([...watches.list()], []);
});
