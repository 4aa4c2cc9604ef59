import { connect } from 'node:net';
import t from 'tap';
import { type Clock, systemClock } from '../../src/base/clock.js';
import { RequestMemory } from '../../src/rpc/request-memory.js';
import { ManualClock } from '../support/manual-clock.js';
import { keyOf } from '../support/operations.js';
import { ask, startFake } from './fake-gateway.js';

/* The gateway's connections: requests one after the other, halfway, endless, or no HTTP at all. */

t.test('a connection serves one request after the other', async (t) => {
  const fake = await startFake(t);
  const [host = '', port = ''] = fake.gateway.address.split(':');
  const socket = connect(Number(port), host);
  t.teardown(() => socket.destroy());
  const one = 'POST /v2/none HTTP/1.1\r\nhost: h\r\ncontent-length: 3\r\n\r\nabc';
  socket.write(`${one}GET /livez HTTP/1.1\r\nhost: h\r\n\r\n`);
  let seen = '';
  await new Promise<void>((resolve) => {
    socket.on('data', (chunk) => {
      seen += chunk.toString();
      if (seen.endsWith('ok\n')) resolve();
    });
  });
  t.match(seen, /404 Not Found[\s\S]*200 OK/);
});

t.test('what is no request is answered like all that is wrong', async (t) => {
  const fake = await startFake(t);
  const long = await ask(fake, 'GET', `/v1/keys/${'k'.repeat(100_000)}`);
  t.match(long, {
    status: 431,
    body: { message: /POST \/v1\/keys/, details: [{ reason: 'BAD_REQUEST' }] },
  });
  const [host = '', port = ''] = fake.gateway.address.split(':');
  const socket = connect(Number(port), host);
  t.teardown(() => socket.destroy());
  socket.write('hello\r\n\r\n');
  const chunks: Buffer[] = [];
  for await (const chunk of socket) chunks.push(chunk as Buffer);
  t.match(Buffer.concat(chunks).toString(), /^HTTP\/1\.1 400 Bad Request\r\n[\s\S]*"BAD_REQUEST"/);
});

t.test('a write is answered before the rest of its body, which is no request', async (t) => {
  const fake = await startFake(t);
  const [host = '', port = ''] = fake.gateway.address.split(':');
  const socket = connect(Number(port), host);
  t.teardown(() => socket.destroy());
  const head = 'PUT /v1/keys/k HTTP/1.1\r\nhost: h\r\ncontent-type: application/octet-stream\r\n';
  socket.write(`${head}content-length: 4\r\n\r\nhello`);
  const chunks: Buffer[] = [];
  for await (const chunk of socket) chunks.push(chunk as Buffer);
  t.match(
    Buffer.concat(chunks).toString(),
    /^HTTP\/1\.1 200 OK\r\n[\s\S]*HTTP\/1\.1 400 Bad Request/,
  );
});

t.test('bodies that never end hold no more than the bound of the process', async (t) => {
  const arriving = new RequestMemory(new ManualClock(), 500_000);
  const fake = await startFake(t, systemClock, arriving);
  const port = Number(fake.gateway.address.replace(/.*:/, ''));
  const head = 'PUT /v1/keys/k HTTP/1.1\r\nhost: h\r\ncontent-type: application/octet-stream\r\n';
  // Only the first one is admitted, but the first bytes of the others have arrived, too.
  const answers = Array.from({ length: 30 }, () => {
    const socket = connect(port, '127.0.0.1');
    socket.on('error', () => undefined);
    t.teardown(() => socket.destroy());
    socket.write(`${head}content-length: 250000\r\n\r\n`);
    socket.write(Buffer.alloc(249_999));
    return new Promise<string>((resolve) => {
      let seen = '';
      socket.on('data', (chunk: Buffer) => {
        seen += chunk.toString();
      });
      socket.on('close', () => resolve(seen));
    });
  });
  const refused = await Promise.race(answers);
  t.match(refused, /^HTTP\/1.1 429 [\s\S]*connection: close[\s\S]*the limit is 500000: send fewer/);
  t.ok(arriving.bytes <= 500_000);
  t.equal((await ask(fake, 'GET', '/v1/keys/a')).status, 200, 'others are served');
});

t.test('requests that come without waiting are worked on a few at a time, in order', async (t) => {
  const fake = await startFake(t);
  let release = (): void => undefined;
  fake.gate = new Promise((resolve) => {
    release = resolve;
  });
  const port = Number(fake.gateway.address.replace(/.*:/, ''));
  const socket = connect(port, '127.0.0.1');
  t.teardown(() => socket.destroy());
  const count = 500;
  for (let i = 0; i < count; i += 1) {
    socket.write(`GET /v1/keys/${i} HTTP/1.1\r\nhost: h\r\n\r\n`);
  }
  while (fake.operations.length < 1) await new Promise(setImmediate);
  await ask(fake, 'GET', '/livez');
  t.equal(fake.operations.length, 1);
  release();
  let answered = 0;
  await new Promise<void>((resolve) => {
    socket.on('data', (chunk: Buffer) => {
      answered += chunk.toString().split('HTTP/1.1 200').length - 1;
      if (answered >= count) resolve();
    });
  });
  t.same(
    fake.operations.map((operation) => keyOf(operation).toString()),
    Array.from({ length: count }, (_, i) => String(i)),
  );
});

t.test(
  'a connection that is silent, or halfway through a request, does not keep it from closing',
  async (t) => {
    let drained: (() => void) | undefined;
    const clock: Clock = {
      ...systemClock,
      after: (_milliseconds, then) => {
        drained = then;
        return () => undefined;
      },
    };
    const fake = await startFake(t, clock);
    const { gateway } = fake;
    const port = Number(gateway.address.replace(/.*:/, ''));
    const silent = connect(port, '127.0.0.1');
    const half = connect(port, '127.0.0.1');
    const ends = [silent, half].map(
      (socket) => new Promise((resolve) => socket.on('close', resolve)),
    );
    for (const socket of [silent, half]) {
      socket.on('error', () => undefined);
      await new Promise((resolve) => socket.once('connect', resolve));
    }
    // When the gateway has answered a whole request that came later, it has read the half request.
    half.write('GET /v1/keys/a HTTP/1.1\r\nhost: x\r\n');
    await ask(fake, 'GET', '/v1/keys/a');
    const closed = gateway.close();
    drained?.();
    await closed;
    await Promise.all(ends);
    t.pass('it closed, and so did they');
  },
);
