import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import t from 'tap';
import { DELETE, type KeychainError, type Schema } from '../../src/client/client.js';
import { startTestServer } from '../../src/client/testing/testing.js';
import { tcpProber } from '../../src/net/dial/probe.js';
import { freeAddresses } from '../../src/net/socket/free-ports.js';
import { until } from '../../tools/lab/base/until.js';
import { Relay } from '../../tools/lab/processes/relay.js';
import { runProgram } from '../support/commands.js';
import { clientFor, enableUsers } from '../support/labs.js';
import { refusal } from '../support/refusal.js';
import { testDir } from '../support/test-dir.js';

const server = await startTestServer();
t.teardown(server.stop);
const options = { endpoints: server.endpoints, timeoutMs: 30_000 };
const client = clientFor(t, options);

const positive: Schema<number> = {
  '~standard': {
    validate: (value) =>
      Number(value) > 0 ? { value: Number(value) } : { issues: [{ message: 'not positive' }] },
  },
};

t.test('a view checks what it writes and reads, and a bad value names its key', async (t) => {
  const view = client.json('v/', positive);
  await view.put('a', 1);
  await t.rejects(view.put('a', -1), /"v\/a" is invalid: not positive/);
  await t.rejects(client.json('v/').put('a', Number.NaN), /cannot be stored as JSON/);
  t.same([...(await view.list())], [['a', 1]]);
  await client.text('v/').put('b', '{');
  await t.rejects(view.get('b'), refusal('BAD_REQUEST', { key: 'v/b' }));
  t.throws(() => client.json(undefined as never), /prefix/);
});

t.test('a dial that hangs is given up, by operations, unary calls and watches', async (t) => {
  const stuckClient = async () => {
    const relay = await Relay.listen(server.endpoints[0] ?? '');
    t.teardown(() => relay.close());
    relay.freezeNext();
    return clientFor(t, { ...options, endpoints: [relay.address] });
  };
  await Promise.all([
    t.resolves((await stuckClient()).put('dialed', 'again')),
    t.resolves((await stuckClient()).members()),
    t.resolves((await stuckClient()).watch({ key: 'dialed' }).ready()),
  ]);
});

t.test('concurrent updates lose nothing, keep a lease, and respect a lock', async (t) => {
  const views = [client, clientFor(t, options)].map((each) => each.json<number>('u/'));
  const view = client.json<number>('u/');
  await view.put('a', 20, { ttlSeconds: 600 });
  await Promise.all(
    Array.from({ length: 20 }, (_, at) =>
      views[at % 2]?.modify(['a', 'b'], ([a = 0, b = 0]) => [a - 1, b + 1]),
    ),
  );
  t.same(Object.fromEntries(await view.list()), { a: 0, b: 20 });
  t.match(await client.leases.get((await client.get('u/a'))?.lease ?? ''), {
    lease: { ttlSeconds: 600 },
  });
  const lock = await client.locks.acquire('lock');
  await lock[Symbol.asyncDispose]();
  await t.rejects(
    view.modify('b', () => 1, { compare: [lock.held] }),
    refusal('CONDITION_FAILED'),
  );
  await client.modify('u/b', (bytes) => bytes?.fill(0x31));
  t.equal(await view.get('b'), 11);
  await view.modify('b', () => DELETE);
  t.equal(await view.get('b'), undefined);
});

t.test(
  'a held lease signals its loss, and a client that is disposed gives its leases back',
  async (t) => {
    const own = clientFor(t, options);
    const [short, long] = await Promise.all([own.leases.hold(3), own.leases.hold(600)]);
    await own.put('held', '', { lease: long.id });
    await Promise.all([once(short.signal, 'abort'), client.leases.revoke(short.id)]);
    t.match(short.signal.reason, { reason: 'LEASE_NOT_FOUND' });
    await own[Symbol.asyncDispose]();
    t.equal(await client.get('held'), undefined);
  },
);

t.test('a refused call that has granted a lease for itself takes it back', async (t) => {
  const count = async (): Promise<number> => (await client.leases.list()).leases.length;
  const before = await count();
  await t.rejects(client.put('', '', { ttlSeconds: 60 }), refusal('KEY_EMPTY'));
  const body = JSON.stringify({ leader: { key: btoa('none'), rev: 1 } });
  const answer = await fetch(`http://${server.endpoints[0]}/v3/election/proclaim`, {
    method: 'POST',
    body,
  });
  t.match(await answer.text(), /not leader/);
  t.equal(await count(), before);
});

t.test('close ends keepalives', async (t) => {
  const own = clientFor(t, options);
  const answers = own.leases.keepAlives((await own.leases.grant(3_600)).id)[Symbol.asyncIterator]();
  await answers.next();
  const next = answers.next();
  own.close();
  await t.rejects(next, refusal('SHUTTING_DOWN'));
});

t.test('a signal cancels a call; a write that has left is in doubt', async (t) => {
  const signal = AbortSignal.abort();
  for (const call of [
    () => client.put('c', '', { signal }),
    () => client.status({ signal }),
    () => client.locks.leader('l', { signal }),
  ]) {
    await t.rejects(async (): Promise<unknown> => call(), refusal('CANCELLED'));
  }
  t.equal(await client.get('c'), undefined);
  const [early, late] = [new AbortController(), new AbortController()];
  const puts = [early, late].map(({ signal }, at) =>
    client.put(`c${at}`, '', { signal }).catch(({ reason }) => reason),
  );
  early.abort();
  setImmediate(() => late.abort());
  t.same(await Promise.all(puts), ['CANCELLED', 'OUTCOME_UNKNOWN']);
  t.equal(await client.get('c0'), undefined);
});

t.test(
  'at a wrong port an error has the address, the cause and the caller, also from a watch',
  async (t) => {
    const endpoints = await freeAddresses(1);
    const lost = clientFor(t, { endpoints, timeoutMs: 1_000 });
    async function application(isWatch: boolean): Promise<void> {
      if (isWatch) for await (const _ of lost.watch({ revision: 1 }));
      else await lost.get('a');
    }
    for (const error of await Promise.all(
      [false, true].map((isWatch) => application(isWatch).catch((thrown: KeychainError) => thrown)),
    )) {
      t.match(error, {
        reason: 'DEADLINE',
        message: new RegExp(`${endpoints}: .*ECONNREFUSED`),
        stack: /application/,
        cause: Error,
      });
    }
  },
);

t.test(
  'a live map follows through a crash, and loads again when history has moved on',
  async (t) => {
    const view = client.text('m/');
    await view.put('a', '1');
    const map = await view.live();
    await server.restart();
    await client.raiseRevision(1_000_000);
    await view.modify(['a', 'b'], ([a]) => [DELETE, a]);
    await map.sync();
    t.same([[...map], map.isBehind], [[['b', '1']], false]);
    map.close();
  },
);

t.test('a watch has the writes that follow the call, before its loop begins', async (t) => {
  await enableUsers(client);
  const root = clientFor(t, { ...options, user: 'root', password: 'secret' });
  for (const _ of ['before the login', 'after it']) {
    const watch = root.watch({ key: 'w' });
    const { revision } = await root.put('w', 'first');
    await watch.ready();
    await root.put('w', 'second');
    for await (const told of watch) {
      t.equal(told.revision, revision);
      break;
    }
  }
});

t.test(
  'a test server leaves nothing behind, even if its process forgets it or is killed',
  async (t) => {
    const TMPDIR = testDir(t);
    const start = `const { startTestServer } = await import('keychaindb/testing'); console.log((await startTestServer()).endpoints[0]);`;
    for (const end of ['', 'process.kill(process.pid, 9)']) {
      const { stdout } = await runProgram(
        [process.execPath, '--input-type=module', '-e', start + end],
        { env: { TMPDIR } },
      );
      t.match(stdout, /^127/);
      await until(
        'the server is gone',
        async () => (await tcpProber.probe(stdout.trim(), 1_000)) === 'refused',
      );
      t.same(readdirSync(TMPDIR), []);
    }
  },
);

t.test('a call with a long timeout outlasts a login that gets no answer', async (t) => {
  const relay = await Relay.listen(server.endpoints[0] ?? '');
  t.teardown(() => relay.close());
  relay.freezeNext();
  const root = clientFor(t, {
    endpoints: [relay.address],
    timeoutMs: 2_000,
    user: 'root',
    password: 'secret',
  });
  await t.resolves(root.put('late', '', { timeoutMs: 30_000 }));
});

t.test(
  'three test servers survive a kill right after their start, and after a restart',
  async (t) => {
    const three = await startTestServer({ servers: 3 });
    t.teardown(three.stop);
    for (const index of [0, 1]) {
      await three.kill(index);
      await t.resolves(three.client.put('key', '', { timeoutMs: 30_000 }));
      await three.restart(index);
      t.equal((await three.client.members()).members.length, 3);
    }
  },
);
