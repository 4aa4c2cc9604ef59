import t from 'tap';
import { requestItemsMax } from '../../src/base/memory-bounds.js';
import { startLab } from '../support/labs.js';

/* Programs without gRPC use etcd's API over HTTP. */

const lab = await startLab(t, { servers: 1 });
const base = `http://${lab.of('proxy')[0]?.http}`;

async function post(path: string, body: unknown): Promise<readonly [number, unknown]> {
  const response = await fetch(`${base}${path}`, { method: 'POST', body: JSON.stringify(body) });
  return [response.status, await response.json()];
}

async function get(path: string): Promise<readonly [number, unknown]> {
  const response = await fetch(`${base}${path}`);
  return [response.status, await response.json()];
}

t.test('keys and values are base64, and numbers of 64 bits are text', async (t) => {
  const key = btoa('a');
  const [, written] = await post('/v3/kv/put', { key, value: btoa('1') });
  t.match(written, { header: { revision: /^\d+$/, cluster_id: /^\d+$/ } });
  const { revision } = (written as { header: { revision: string } }).header;
  const kv = { key, value: btoa('1'), version: '1', create_revision: revision };
  const [status, found] = await post('/v3/kv/range', { key, rangeEnd: btoa('b'), limit: '5' });
  t.equal(status, 200);
  t.match(found, { kvs: [{ ...kv, mod_revision: revision }], count: '1' });
  t.notOk('more' in (found as object), 'empty fields are left out');
});

t.test('a call joins the trace of its caller', async (t) => {
  const id = '0af7651916cd43dd8448eb211c80319c';
  const response = await fetch(`${base}/v3/kv/put`, {
    method: 'POST',
    headers: { traceparent: `00-${id}-0123456789abcdef-01`, 'x-keychaindb-trace': '1' },
    body: JSON.stringify({ key: btoa('traced') }),
  });
  t.equal(response.headers.get('x-keychaindb-trace-id'), id);
  t.match(await get(`/v1/traces/${id}`), [200, { spans: [{ traceId: id }] }]);
});

t.test('a transaction names its enums', async (t) => {
  const key = btoa('once');
  const request = {
    compare: [{ key, target: 'CREATE', result: 'EQUAL', create_revision: 0 }],
    success: [{ requestPut: { key, value: key } }],
  };
  t.match(await post('/v3/kv/txn', request), [200, { succeeded: true }]);
  const [, again] = await post('/v3/kv/txn', request);
  t.notOk('succeeded' in (again as object));
});

t.test('the id of a lease keeps all of its digits', async (t) => {
  const ID = '7587862072907233999';
  const response = await fetch(`${base}/v3/lease/grant`, {
    method: 'POST',
    body: `{"TTL":30,"ID":${ID}}`,
  });
  t.match(await response.json(), { ID, TTL: '30' });
  const [, alive] = await post('/v3/lease/keepalive', { ID });
  t.match(alive, { result: { ID, TTL: '30' } });
});

t.test('a watch goes on after the body of its request', async (t) => {
  const aborted = new AbortController();
  const body = JSON.stringify({ create_request: { key: btoa('w') } });
  const { signal } = aborted;
  const response = await fetch(`${base}/v3/watch`, { method: 'POST', body, signal });
  const lines: unknown[] = [];
  let text = '';
  for await (const chunk of response.body ?? []) {
    text += Buffer.from(chunk as Uint8Array).toString();
    const parts = text.split('\n');
    text = parts.pop() ?? '';
    for (const line of parts) lines.push(JSON.parse(line));
    if (lines.length === 1) await post('/v3/kv/put', { key: btoa('w'), value: btoa('1') });
    if (lines.length === 2) break;
  }
  const events = [{ kv: { key: btoa('w'), value: btoa('1') } }];
  t.match(lines, [{ result: { created: true } }, { result: { events } }]);
});

t.test('the requests of a stream need no line break between them', async (t) => {
  const body = '{"ID":1}{"ID":2,"other":"}{"}\n{\n"ID":3\n}';
  const response = await fetch(`${base}/v3/lease/keepalive`, { method: 'POST', body });
  t.same((await response.text()).match(/(?<="ID":")\d/g), ['1', '2', '3']);
});

t.test('a request with too many items is refused before it is decoded', async (t) => {
  const body = `[${','.repeat(requestItemsMax)}]`;
  for (const path of ['/v1/txn', '/v3/kv/txn', '/v3/watch']) {
    const response = await fetch(`${base}${path}`, { method: 'POST', body });
    t.match(await response.text(), /more than \d+ items/, path);
  }
});

t.test('an error has the text of etcd', async (t) => {
  const message = 'etcdserver: key is not provided';
  t.same(await post('/v3/kv/range', {}), [400, { error: message, code: 3, message }]);
  t.match(await post('/v3/kv/rang', {}), [404, { code: 5, message: 'Not Found' }]);
  t.match(await get('/v3/kv/range'), [501, { code: 12, message: 'Method Not Allowed' }]);
  t.match(await post('/v3/lease/revoke', { ID: 5 }), [404, { code: 5 }]);
});

t.test('clients ask for the version and the health first', async (t) => {
  t.match(await get('/version'), [200, { etcdserver: /^3\.6\.\d+$/, etcdcluster: '3.6.0' }]);
  t.same(await get('/health'), [200, { health: 'true', reason: '' }]);
});

t.test('a server that stops ends a watch with the fields that lua-resty-etcd reads', async (t) => {
  const body = JSON.stringify({ create_request: { key: btoa('a') } });
  const response = await fetch(`${base}/v3/watch`, { method: 'POST', body });
  const [text] = await Promise.all([response.text(), lab.kill('server-1', 'SIGTERM')]);
  t.match(JSON.parse(text.trim().split('\n').at(-1) ?? ''), {
    error: { code: 14, grpc_code: 14, http_code: 503, http_status: 'Service Unavailable' },
  });
});
