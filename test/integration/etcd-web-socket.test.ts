import { on, once } from 'node:events';
import { request } from 'node:http';
import t, { type Test } from 'tap';
import { type ClientOptions, WebSocket } from 'ws';
import { Lab } from '../../tools/lab/processes/cluster.js';
import { enableUsers } from '../support/labs.js';

/* The streams of etcd's gateway over WebSocket. */

const lab = await Lab.found({ count: 1 });
t.teardown(() => lab.stop());
const address = lab.named('s1').grpc;
const client = lab.client({ timeoutMs: 60_000 });

async function dial(t: Test, path: string, options?: ClientOptions, protocols: string[] = []) {
  const socket = new WebSocket(`ws://${address}${path}`, protocols, options);
  const messages = on(socket, 'message', { close: ['close'] });
  await once(socket, 'open');
  t.teardown(() => socket.terminate());
  return {
    socket,
    closed: once(socket, 'close').then(([code]) => code),
    send: (message: object) => socket.send(JSON.stringify(message)),
    next: async (): Promise<unknown> => JSON.parse((await messages.next()).value?.[0]),
  };
}

const watchOf = (key: string) => ({ create_request: { key: btoa(key) } });

t.test('each message is one request or one response', async (t) => {
  const { send, next } = await dial(t, '/v3/watch');
  send(watchOf('a'));
  t.match(await next(), { result: { created: true } });
  for (const value of ['1', 'x'.repeat(100_000)]) {
    await client.put('a', value);
    t.has(await next(), { result: { events: [{ kv: { value: btoa(value) } }] } });
  }
  send({ progress_request: {} });
  t.match(await next(), { result: { watch_id: '-1', header: { revision: /^\d+$/ } } });
});

t.test('a lease is kept alive again and again', async (t) => {
  const body = '{"TTL":30,"ID":7}';
  await fetch(`http://${address}/v3/lease/grant`, { method: 'POST', body });
  const { send, next } = await dial(t, '/v3/lease/keepalive');
  for (const round of ['first', 'second']) {
    send({ ID: 7 });
    t.match(await next(), { result: { ID: '7', TTL: '30' } }, round);
  }
});

t.test('a message that is malformed or too large ends the WebSocket with its cause', async (t) => {
  const malformed = await dial(t, '/v3/watch');
  malformed.socket.send('{"create_request":');
  t.match(await malformed.next(), { error: { code: 3, message: /not JSON/ } });
  await malformed.closed;
  const large = await dial(t, '/v3/watch');
  large.socket.send(' '.repeat(3 << 20));
  t.equal(await large.closed, 1009);
});

t.test('a page of another site is refused, and a program may use any host name', async (t) => {
  await t.rejects(dial(t, '/v3/watch', { origin: 'https://example.com' }), /response: 403/);
  const headers = { host: 'db.example.com' };
  await t.rejects(dial(t, '/v3/watch', { headers, origin: 'http://db.example.com' }), /: 403/);
  await t.resolves(dial(t, '/v3/watch', { headers }));
});

t.test('only a stream becomes a WebSocket, and other upgrades are ignored', async (t) => {
  await t.rejects(dial(t, '/v3/kv/put'), /response: 501/);
  await t.rejects(dial(t, '/v3/nothing'), /response: 404/);
  await t.rejects(dial(t, '/version'), /response: 200/);
  const headers = { connection: 'upgrade', upgrade: 'h2c' };
  const sent = request(`http://${address}/v3/kv/range`, { method: 'POST', headers, agent: false });
  const [response] = await once(sent.end('{"key":"YQ=="}'), 'response');
  t.equal(response.resume().statusCode, 200);
});

t.test('a token comes in a header or as a protocol', async (t) => {
  await enableUsers(client);
  const body = '{"name":"root","password":"secret"}';
  const login = await fetch(`http://${address}/v3/auth/authenticate`, { method: 'POST', body });
  const { token } = (await login.json()) as { token: string };
  const nobody = await dial(t, '/v3/watch');
  const fromStart = { create_request: { key: btoa('a'), start_revision: 1 } };
  nobody.send(fromStart);
  await nobody.next();
  t.match(await nobody.next(), { result: { canceled: true } });
  for (const { send, next } of [
    await dial(t, '/v3/watch', { headers: { authorization: token } }),
    await dial(t, '/v3/watch', {}, ['Bearer', token]),
  ]) {
    send(fromStart);
    await next();
    t.match(await next(), { result: { events: [{ kv: { key: btoa('a') } }] } });
  }
});

t.test('a server that stops tells its WebSockets to move', async (t) => {
  const { next, closed } = await dial(t, '/v3/watch');
  await lab.kill('s1', 'SIGTERM');
  t.match(await next(), { error: { code: 14, http_code: 503 } });
  t.equal(await closed, 1000);
});
