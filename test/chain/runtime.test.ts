import { NEVER } from 'rxjs';
import t from 'tap';
import { KeychainError } from '../../src/base/errors.js';
import { systemRandom } from '../../src/base/random.js';
import { nodeDefaults } from '../../src/base/settings.js';
import { type NodeOptions, startNode } from '../../src/chain/runtime.js';
import { unstoredEntriesMax } from '../../src/chain/store/node-log.js';
import { watermarkKey } from '../../src/chain/store/node-store.js';
import { NodeMeter } from '../../src/chain/telemetry/meter.js';
import { Standby, StandbyMode } from '../../src/gen/keychaindb/v1/auth.js';
import type { FollowDown, FollowUp, PeerMessage } from '../../src/gen/keychaindb/v1/chain.js';
import type {
  CoordinatorPush,
  NodeHeartbeat,
  View,
} from '../../src/gen/keychaindb/v1/coordinator.js';
import type {
  GetRequest,
  Operation,
  SessionRequest,
  SessionResponse,
} from '../../src/gen/keychaindb/v1/kv.js';
import { openLog } from '../../src/log/open-log.js';
import { cheapBytesMax } from '../../src/model/operations/limits.js';
import { askedOf } from '../../src/model/operations/lookup.js';
import type { NearResult } from '../../src/rpc/operations.js';
import { contextOf } from '../../src/rpc/streams/trace-context.js';
import type { Span } from '../../src/telemetry/span.js';
import { MemoryEngine } from '../../tools/lab/base/memory-engine.js';
import { identityOf } from '../../tools/lab/chain/pure-node.js';
import { addUser, enable, grantRole, usersAfter } from '../model/auth/support.js';
import { FakeChannel, FakeDialer } from '../support/fake-channel.js';
import { ManualClock, settled } from '../support/manual-clock.js';
import { getOf, putOf, wordOf } from '../support/operations.js';
import { promise, timing } from '../support/pure-cluster.js';
import { view } from '../support/views.js';

const settings = { ...nodeDefaults, keyBytesMax: 16, valueBytesMax: 64 };

/** A clock on a machine that can be suspended, and be slow. */
class MovingClock extends ManualClock {
  awayMs = 0;
  lateMs = 0;

  override monotonic(): number {
    return super.monotonic() + this.lateMs;
  }

  override wall(): number {
    return super.wall() + this.lateMs + this.awayMs;
  }
}

/** An engine in memory. Its disk hangs from `hang` until `free`. */
function hangingDisk() {
  const engine = new MemoryEngine();
  let disk: Promise<void> = Promise.resolve();
  let free = (): void => undefined;
  const write = engine.write.bind(engine);
  engine.write = async (ops, options) => {
    await disk;
    await write(ops, options);
  };
  const hang = (): void => {
    disk = new Promise((resolve) => {
      free = resolve;
    });
  };
  return { engine, hang, free: () => free() };
}

/** Node b of {a b}, on a disk that writes when the test says so. */
async function startB({ engine, hang, free } = hangingDisk(), options: Partial<NodeOptions> = {}) {
  const fatal = (error: unknown): void => void t.fail(String(error));
  const { log, records } = await openLog({ engine, fatal });
  const clock = new MovingClock();
  const meter = new NodeMeter();
  const spans: Span[] = [];
  const peers = new FakeDialer<PeerMessage, PeerMessage>();
  const node = await startNode({
    identity: identityOf('b'),
    chainId: 1,
    clock,
    random: systemRandom,
    timing: { ...timing, electionMs: 300 },
    log,
    records,
    join: false,
    settings,
    peers,
    probes: new FakeDialer(),
    links: new FakeDialer<FollowUp, FollowDown>(),
    coordinators: { addresses: () => [], dialer: new FakeDialer<NodeHeartbeat, CoordinatorPush>() },
    telemetry: { meter, sink: { record: (span) => void spans.push(span) } },
    fatal,
    ...options,
  });
  const from = new FakeChannel<PeerMessage, PeerMessage>('a', {
    message: () => undefined,
    closed: () => undefined,
  });
  const { message: say } = node.acceptPeer(from);
  let granted = 0;
  return {
    node,
    log,
    records,
    clock,
    meter,
    spans,
    say,
    /** Node a answers every question for its watermark. */
    answerQueries: (index: number) => {
      for (const { message } of peers.channels.flatMap(({ sent }) => sent)) {
        if (message?.$case !== 'watermarkQuery') continue;
        const value = { nonce: message.value.nonce, watermark: { generation: 1, index } };
        say({ header: headerOf(), message: { $case: 'watermarkAnswer', value } });
      }
    },
    /** Node a gives every promise that it was asked for and hasn't given yet. */
    grant: () => {
      const asked = peers.channels
        .flatMap(({ sent }) => sent)
        .flatMap(({ message }) =>
          message?.$case === 'promiseRequest' ? [message.value.nonce] : [],
        );
      for (const nonce of asked.slice(granted)) {
        say({ header: headerOf(), message: { $case: 'promiseGrant', value: { nonce } } });
      }
      granted = asked.length;
    },
    /** The nonces of the promises that b has given. */
    grants: () =>
      peers.channels
        .flatMap(({ sent }) => sent)
        .flatMap(({ message }) => (message?.$case === 'promiseGrant' ? [message.value.nonce] : [])),
    hang,
    free,
  };
}

const shown = view(1, 'b a');

/** The header of a message from a to b. */
function headerOf(): PeerMessage['header'] {
  const [b, a] = shown.members;
  return {
    ...{ chainId: 1, lineage: 1, epoch: 1 },
    from: a && { id: a.id, incarnation: a.incarnation },
    to: b && { id: b.id, incarnation: b.incarnation },
  } as PeerMessage['header'];
}

function ask(nonce: number, readLeaseMs: number): PeerMessage {
  return {
    header: headerOf(),
    message: { $case: 'promiseRequest', value: { readLeaseMs, nonce } },
  };
}

/** An absent key. */
const get: Operation = {
  id: 1,
  timeoutMs: 60_000,
  trace: new Uint8Array(0),
  operation: { $case: 'get', value: { key: Buffer.from('k'), node: '' } },
};

/** b serves, and has the promise of a. */
async function serveB() {
  const b = await startB();
  b.say({ header: undefined, message: { $case: 'view', value: shown } });
  // On its first start b waits out the promises that it might have made before (R5).
  for (let passed = 0; passed < 2 * promise; passed += timing.heartbeatMs) {
    await b.clock.pass(timing.heartbeatMs);
    b.grant();
    await settled();
  }
  const read = async () => {
    let said = 'waits';
    void b.node.execute(get).then(({ result }) => {
      said = result?.$case === 'error' ? result.value.reason : '';
    });
    for (let turn = 0; turn < 5; turn += 1) await settled();
    return () => said;
  };
  return { ...b, read };
}

t.test('a machine that was suspended answers no read before it has new promises', async (t) => {
  const { node, clock, read, grant } = await serveB();
  t.equal((await read())(), 'KEY_NOT_FOUND');
  clock.awayMs = 10_000;
  const waits = await read();
  t.equal(waits(), 'waits', 'no tick has come since');
  await clock.pass(timing.heartbeatMs);
  grant();
  for (let turn = 0; turn < 5; turn += 1) await settled();
  t.equal(waits(), 'KEY_NOT_FOUND');
  await node.close();
});

t.test(
  'R1: no peer can make a node give up its store, or the views of the coordinators',
  async (t) => {
    const { node, clock, say } = await serveB();
    const show = async (forged: Partial<View>): Promise<number | undefined> => {
      say({ header: undefined, message: { $case: 'view', value: { ...shown, ...forged } } });
      await clock.pass(timing.heartbeatMs);
      return node.state.seen?.epoch;
    };
    t.equal(await show({ epoch: 5, lineage: 2, members: [] }), 1, 'another lineage');
    t.equal(await show({ epoch: Number.MAX_SAFE_INTEGER }), 1, 'an epoch that none would follow');
    t.equal(await show({ epoch: 5, clusterId: Buffer.from('another') }), 1, 'another cluster');
    t.equal(await show({ epoch: 2 }), 2, 'any other view is passed on by peers');
    await node.close();
  },
);

t.test('a client of a node that sends nothing more gets its answers, too', async (t) => {
  const { node } = await serveB();
  const client = { message: () => undefined, closed: () => undefined };
  const channel = new FakeChannel<SessionResponse, SessionRequest>('client', client);
  const session = node.acceptOperations(channel);
  session.message({ operations: [get], cancelled: [] });
  session.finished?.();
  for (let turn = 0; turn < 20; turn += 1) await settled();
  t.equal(channel.sent.flatMap(({ results }) => results).length, 1);
  t.ok(channel.isClosed);
  await node.close();
});

t.test('a node stores many commits without waiting for a tick', async (t) => {
  const { node, log, records, clock, say } = await startB();
  say({ header: undefined, message: { $case: 'view', value: view(1, 'b') } });
  await clock.pass(Math.ceil(2 * promise));
  const before = await records.get(watermarkKey);
  const value = { key: Buffer.from('k'), value: Buffer.from('v'), request: undefined };
  const put = () => node.execute({ ...get, operation: { $case: 'put', value } });
  await Promise.all(Array.from({ length: unstoredEntriesMax }, put));
  await settled();
  await log.settled();
  t.notSame(await records.get(watermarkKey), before);
  await node.close();
});

t.test('callers that ask for a hash at once share one scan of the store', async (t) => {
  const { node } = await serveB();
  const hashes = await Promise.all([node.inspect(true), node.inspect(true)]);
  t.equal(new Set(hashes.map(({ stateHash }) => stateHash)).size, 1);
  await node.close();
});

t.test('a node that takes long for many reads was not suspended', async (t) => {
  const { node, clock, read, meter, grant } = await serveB();
  clock.awayMs = 10_000;
  const waiting = [await read(), await read(), await read()];
  t.same(
    waiting.map((said) => said()),
    ['waits', 'waits', 'waits'],
  );
  await clock.pass(timing.heartbeatMs);
  // Each answer takes time, and the answers behind it wait for their turn.
  meter.requests.observe = () => {
    clock.lateMs += 150;
  };
  const dropped: string[] = [];
  node.events$.subscribe(({ type }) => dropped.push(type));
  grant();
  for (let turn = 0; turn < 5; turn += 1) await settled();
  const found = 'KEY_NOT_FOUND';
  t.same(
    waiting.map((said) => said()),
    [found, found, found],
  );
  t.notOk(dropped.includes('ReadLeasesDropped'));
  await node.close();
});

t.test('R5: no promise leaves before the lease that it is for is on the disk', async (t) => {
  const { node, say, grants, hang, free } = await startB();
  say({ header: undefined, message: { $case: 'view', value: shown } });
  for (let turn = 0; turn < 5; turn += 1) await settled();
  hang();
  say(ask(1, 2_000));
  say(ask(2, 2_000));
  for (let turn = 0; turn < 5; turn += 1) await settled();
  t.same(grants(), [], 'nor the second one, whose lease the first has raised');
  free();
  for (let turn = 0; turn < 5; turn += 1) await settled();
  t.same(grants(), [1, 2], 'in the order in which they were asked for');
  await node.close();
});

t.test('the trace of a read shows a query to the tail only if the tail was asked', async (t) => {
  const { node, clock, spans, grant, answerQueries } = await serveB();
  const traced = { ...get, trace: contextOf('ab'.repeat(16), 'cd'.repeat(8), true) };
  const names = () => spans.splice(0).map(({ name }) => name);
  names();
  clock.awayMs = 10_000;
  const waiting = node.execute(traced);
  await clock.pass(timing.heartbeatMs);
  grant();
  await waiting;
  t.same(names(), ['chain.read'], 'it waited for the read lease');

  const value = { key: Buffer.from('k'), value: Buffer.from('v'), request: undefined };
  void node.execute({ ...get, operation: { $case: 'put', value } });
  for (let turn = 0; turn < 5; turn += 1) await settled();
  const dirty = node.execute(traced);
  for (let turn = 0; turn < 5; turn += 1) await settled();
  answerQueries(node.state.ledger.last.index);
  t.equal((await dirty).result?.$case, 'get');
  t.same(names(), ['chain.read', 'chain.tail_query'], 'it waited for the tail');
  await node.close();
});

t.test('only a proxy can say which user a certificate names', async (t) => {
  const { node, clock } = await serveB();
  const none = new Uint8Array(0);
  const value = { user: 'ann', password: '', key: none, local: true, certified: true };
  const login: Operation = { ...get, operation: { $case: 'login', value } };
  const answerTo = async (isOfProxy: boolean): Promise<string> => {
    const ignored = { message: () => undefined, closed: () => undefined };
    const channel = new FakeChannel<SessionResponse, SessionRequest>('caller', ignored);
    const { message } = node.acceptOperations(Object.assign(channel, { isOfProxy }));
    message({ operations: [login], cancelled: [] });
    await clock.pass(timing.heartbeatMs);
    const [answer] = channel.sent.flatMap(({ results }) => results);
    return answer?.result?.$case === 'error' ? answer.result.value.reason : 'served';
  };
  t.equal(await answerTo(false), 'LOGIN_FAILED');
  t.equal(await answerTo(true), 'AUTH_OFF', 'this cluster needs no user yet');
  t.match(await node.execute(login), { result: { value: { reason: 'LOGIN_FAILED' } } });
  await node.close();
});

t.test('R31: a node knows the space of its disk before its first tick', async (t) => {
  const disk = hangingDisk();
  const space = { freeBytes: 2 ** 20, totalBytes: 2 ** 30 };
  disk.engine.space = () => space;
  const { node } = await startB(disk);
  t.same(node.state.space.reading.disk, space);
});

/** b is the whole chain. `now` tells what it answers in the turn of a read's arrival. */
async function loneB(options: Partial<NodeOptions> = {}) {
  const b = await startB(hangingDisk(), {
    settings: { ...settings, valueBytesMax: 1 << 20 },
    ...options,
  });
  b.say({ header: undefined, message: { $case: 'view', value: view(1, 'b') } });
  await b.clock.pass(Math.ceil(2 * promise));
  await b.node.execute(putOf('k', 'old', 60_000));
  await b.node.execute(putOf('k', 'new', 60_000));
  return { ...b, now: (operation = get) => wordNow(b.node.readNow(operation)) };
}

function wordNow(result: NearResult): string {
  return typeof result === 'object' ? wordOf(result) : (result ?? 'later');
}

const getWith = (fields: Partial<GetRequest>): Operation => ({
  ...get,
  operation: askedOf('get', { key: Buffer.from('k'), node: '', ...fields }),
});
const newest: Operation = {
  ...get,
  operation: askedOf('getRevision', { local: false, readable: undefined }),
};

t.test('a clean read gets the same answer at once as through the core', async (t) => {
  const { node } = await loneB();
  const ways = [{ withRevision: true }, { local: true }, { revision: 2, withRevision: true }];
  for (const read of [get, getOf('absent', '', 60_000), newest, ...ways.map(getWith)])
    t.strictSame(node.readNow(read), await node.execute(read));
  t.equal(node.readsAnsweredNow, 6);
  await node.close();
  t.equal(node.readNow(get), undefined, 'a closed node answers nothing');
});

t.test('R4, R14, R21: a read that must wait is not answered at once', async (t) => {
  const { node, clock } = await serveB();
  const now = (operation: Operation): string => wordNow(node.readNow(operation));
  t.same([get, newest].map(now), ['KEY_NOT_FOUND', 'getRevision 1']);
  for (const value of 'ab') void node.execute(putOf('k', value, 60_000));
  for (let turn = 0; turn < 5; turn += 1) await settled();
  const other = getOf('other', '', 60_000);
  t.same([get, newest, other].map(now), ['later', 'dirty', 'KEY_NOT_FOUND']);
  t.equal(wordNow(node.readNow(newest, 1)), 'getRevision 1', 'another read has waited for it');
  t.equal(wordNow(node.readNow(newest, 2)), 'dirty', 'this node has lost that revision');
  t.equal(node.readsWaited, 1);
  t.equal(now(getWith({ local: true })), 'KEY_NOT_FOUND');
  clock.awayMs = 10_000;
  t.equal(now(other), 'later', 'the machine was suspended');
  clock.awayMs = 0;
  clock.lateMs = timing.readLeaseMs;
  t.same(
    [other, newest].map(now),
    ['later', 'later'],
    'the read lease has expired since the last tick',
  );
  await node.close();
});

t.test('a get that has shared a wait is refused as any strong read', async (t) => {
  const { node } = await loneB();
  const after = (): string => wordNow(node.readNow(getWith({ withRevision: true }), 3));
  const { ledger } = node.state;
  const { users } = ledger;
  t.equal(after(), 'get 3');
  ledger.users = {
    ...users,
    standby: { ...Standby.decode(Buffer.of()), mode: StandbyMode.FOLLOWING },
  };
  t.equal(wordNow(node.readNow(newest)), 'getRevision 3', 'a standby names its revision');
  t.equal(after(), 'dirty', 'but its keys may be behind those of etcd');
  ledger.users = usersAfter(addUser('root'), grantRole('root', 'root'), enable);
  t.equal(after(), 'dirty', 'the caller has not logged in');
  ledger.users = users;
  await node.close();
});

t.test('a read that is to be refused is not answered at once', async (t) => {
  const { node, now } = await loneB();
  const { state, versions } = node;
  t.equal(now(getWith({ revision: 9 })), 'later', 'there is no such revision');
  const { findings } = state;
  state.findings = { ...findings, suspicion: { what: 'a record', outlier: '' } };
  t.equal(now(), 'later', 'a part of the state is in doubt');
  state.findings = findings;
  const { users } = state.ledger;
  state.ledger.users = usersAfter(addUser('root'), grantRole('root', 'root'), enable);
  t.equal(now(), 'later', 'the caller has not logged in');
  state.ledger.users = users;
  versions.whyUnreadable = () => new KeychainError('CORRUPT', 'the past lacks versions');
  t.same([now(getWith({ revision: 2 })), now()], ['later', 'get 3']);
  await node.close();
});

t.test('only a small value that is in memory is read at once', async (t) => {
  const { node, now } = await loneB();
  t.same(
    [3, 2].map((valueBytesMax) => now({ ...get, valueBytesMax })),
    ['get 3', 'later'],
  );
  await node.execute(putOf('k', 'v'.repeat(cheapBytesMax + 1), 60_000));
  t.equal(now(), 'later');
  await node.close();
  const uncached = await loneB({ settings: { ...settings, objectCacheBytes: 0 } });
  t.equal(uncached.now(), 'later');
  await uncached.node.close();
});

t.test('no read is answered in the middle of a step', async (t) => {
  const { node, now } = await loneB();
  const said: string[] = [];
  node.events$.subscribe(({ type }) => type === 'Committed' && said.push(now()));
  await node.execute(putOf('k', 'newer', 60_000));
  t.same([...said, now()], ['later', 'get 4']);
  await node.close();
});

t.test(
  "an error in the server's follower of a commit ends the node before it acknowledges",
  async (t) => {
    const error = new Error('a follower is broken');
    const failed = Promise.withResolvers();
    let isBroken = false;
    const advanced = () => {
      if (isBroken) throw error;
    };
    const nothing = () => undefined;
    const server = { advanced, log: nothing, readinessChanged: nothing, viewSeen: nothing };
    const { node } = await loneB({
      server: { ...server, released$: NEVER },
      fatal: failed.resolve,
    });
    isBroken = true;
    const answer = node.execute(putOf('k', 'newer', 60_000));
    t.equal(await failed.promise, error);
    await node.close();
    t.match(await answer, { result: { $case: 'error' } });
  },
);
