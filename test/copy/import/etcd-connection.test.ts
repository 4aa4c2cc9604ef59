import { once } from 'node:events';
import { createServer, type ServerHttp2Stream } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { status } from '@grpc/grpc-js';
import t, { type Test } from 'tap';
import { noBytes } from '../../../src/base/bytes.js';
import { systemClock } from '../../../src/base/clock.js';
import { BurstSender } from '../../../src/copy/import/burst.js';
import { EtcdConnection } from '../../../src/copy/import/etcd-connection.js';
import { refusal } from '../../support/refusal.js';

type Answer = (stream: ServerHttp2Stream, body: Buffer) => void;

const head = { ':status': 200, 'content-type': 'application/grpc' };
const method = {
  path: '/test/Echo',
  requestStream: false,
  responseStream: false,
  requestSerialize: (text: string) => Buffer.from(text),
  requestDeserialize: String,
  responseSerialize: (text: string) => Buffer.from(text),
  responseDeserialize: String,
};

const echo: Answer = (stream, body) => {
  stream.respond(head, { waitForTrailers: true });
  stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': status.OK })).end(body);
};

function refuse(code: status, message: string): Answer {
  return (stream) =>
    stream.respond({ ...head, 'grpc-status': code, 'grpc-message': message }, { endStream: true });
}

/** A server that gives these answers, and then echoes. */
async function listen(t: Test, ...answers: Answer[]): Promise<string> {
  const server = createServer().on('stream', (stream: ServerHttp2Stream) => {
    const chunks: Buffer[] = [];
    stream.on('error', () => undefined).on('data', (chunk: Buffer) => chunks.push(chunk));
    stream.on('end', () => (answers.shift() ?? echo)(stream, Buffer.concat(chunks)));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void server.close());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

function connectionTo(t: Test, ...addresses: readonly string[]): EtcdConnection {
  const connection = new EtcdConnection({ addresses, clock: systemClock, say: () => undefined });
  t.teardown(() => connection.close());
  return connection;
}

async function connectTo(t: Test, ...answers: Answer[]): Promise<EtcdConnection> {
  return connectionTo(t, await listen(t, ...answers));
}

t.test('a read leaves a member that hangs, and a write waits for its outcome', async (t) => {
  const arrived: (() => void)[] = [];
  const hang: Answer = (stream, body) => arrived.push(() => stream.destroyed || echo(stream, body));
  const noLogin = refuse(status.INVALID_ARGUMENT, 'etcdserver: user name is empty');
  const sound: Answer = (stream, body) => (body.includes('read') ? echo : noLogin)(stream, body);
  const members = await Promise.all(
    [hang, sound].map((each) => listen(t, ...Array(99).fill(each))),
  );
  const etcd = connectionTo(t, ...members);
  const write = etcd.callOnce(method, 'write');
  t.equal(await etcd.call(method, 'read'), 'read');
  t.equal(etcd.address, members[1]);
  for (const answer of arrived) answer();
  t.equal(await write, 'write');
});

t.test('a burst has an answer for each call', async (t) => {
  const text = 'x'.repeat(100_000);
  t.same(await (await connectTo(t)).burst(method, text, 3), [text, text, text]);
});

t.test("one refused call fails the burst with etcd's reason", async (t) => {
  const etcd = await connectTo(
    t,
    echo,
    refuse(status.NOT_FOUND, 'etcdserver: requested lease not found'),
  );
  await t.rejects(etcd.burst(method, 'a', 3), refusal('LEASE_NOT_FOUND'));
});

t.test('a call without a status has an unknown outcome, and the next burst works', async (t) => {
  const faults: readonly Answer[] = [
    (stream) => stream.session?.destroy(),
    (stream) => stream.destroy(new Error('reset')),
    (stream, body) => stream.end(body),
  ];
  for (const fault of faults) {
    const etcd = await connectTo(t, fault);
    await t.rejects(etcd.burst(method, 'a', 1), refusal('NOT_SERVING'));
    t.same(await etcd.burst(method, 'b', 1), ['b']);
  }
});

t.test('a burst to a silent member times out', async (t) => {
  const { address } = await connectTo(t, () => undefined);
  const burst = { path: method.path, headers: {}, request: noBytes, times: 1, timeoutMs: 50 };
  await t.rejects(new BurstSender(address, undefined, systemClock).send(burst), {
    code: status.UNAVAILABLE,
    message: /no answer within 50 ms/,
  });
});

t.test('an etcd that was never reached may want TLS', async (t) => {
  const reset: Answer = (stream) => stream.session?.destroy();
  const etcd = await connectTo(t, reset, reset);
  await t.rejects(etcd.call(method, 'a'), { reason: 'NOT_SERVING', message: /pass --etcd-cacert/ });
});

t.test('the first call waits for an election', async (t) => {
  const noLeader = refuse(status.UNAVAILABLE, 'etcdserver: no leader');
  const etcd = await connectTo(t, noLeader, noLeader, noLeader);
  t.equal(await etcd.call(method, 'a'), 'a');
});
