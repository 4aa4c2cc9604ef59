import type { TSchema } from '@sinclair/typebox';
import t from 'tap';
import { encodeRequest } from '../../src/api/etcd/http/json-messages.js';
import { Txn } from '../../src/api/json/schemas.js';
import { routes } from '../../src/api/rest/routes.js';
import { ask, type Fake, startFake } from './fake-gateway.js';

/** For each object that a schema allows, a value with the field `zz` there, and the path of that field. */
function* withUnknownField(schema: TSchema, nesting = 0): Generator<[unknown, string]> {
  const { $ref, anyOf = [], items, properties } = schema;
  if ($ref !== undefined && nesting < 2) yield* withUnknownField(Txn, nesting + 1);
  for (const variant of anyOf) yield* withUnknownField(variant, nesting);
  if (items !== undefined) {
    for (const [value, path] of withUnknownField(items, nesting)) yield [[value], `[0]${path}`];
  }
  if (properties === undefined) return;
  yield [{ zz: 1 }, '.zz'];
  for (const [name, field] of Object.entries<TSchema>(properties)) {
    for (const [value, path] of withUnknownField(field, nesting)) {
      yield [{ [name]: value }, `.${name}${path}`];
    }
  }
}

t.test(
  'every route refuses an unknown parameter, and an unknown field in every object',
  async (t) => {
    const fake = await startFake(t);
    const paths: string[] = [];
    for (const { method, template, body } of routes) {
      if (!template.startsWith('/v1/')) continue;
      const call = `${method} ${template}`;
      const url = template.replace(/\{\w+\}/, '1');
      t.match(
        (await ask(fake, method, `${url}?zz=1`)).body,
        { message: /^zz: unknown param/ },
        call,
      );
      if (body === undefined) {
        const sent = { body: '{"zz":1}', headers: { 'content-length': '8' } };
        const message = method === 'GET' ? /^body: a GET has none/ : /^zz: unknown field/;
        t.match(await ask(fake, method, url, sent), { status: 400, body: { message } }, call);
        continue;
      }
      for (const [value, at] of withUnknownField(body)) {
        const reply = await ask(fake, method, url, { body: JSON.stringify(value) });
        const message = `${at.slice(1)}: unknown field`;
        t.match(reply, { status: 400, body: { message } }, `${call} ${at}`);
        paths.push(at);
      }
    }
    t.ok(paths.includes('.failure[0].txn.compare[0].keys.zz'), 'nested objects are reached');
    t.same([fake.operations, fake.changes], [[], []]);
  },
);

t.test('input that would be misread is refused with its path', async (t) => {
  const fake = await startFake(t);
  const deep = `${'{"success":[{"txn":'.repeat(5_000)}{}${'}]}'.repeat(5_000)}`;
  const cases: readonly (readonly [path: string, body: string, message: RegExp])[] = [
    ['txn', '{"success":[{"deleteRange":{"key":"a"}}]}', /^success\[0\].deleteRange.key: unknown/],
    ['txn', '{"success":[{"deleteRange":{}}]}', /names no keys/],
    ['txn', '{"compares":[]}', /did you mean "compare"/],
    ['txn', '{"compare":[{"key":"a","revision":1,"valueText":""}]}', /stands beside/],
    ['txn', '{"success":[\n{"get":{"key":"a"}},]}', /value expected at line 2, column 21$/],
    ['txn', '{"compare":[],\n"compare":[]}', /^compare: it is given twice at line 2, column 1/],
    ['txn', '{"success":[{}]}', /^success\[0\]: it is empty: send one of get, put/],
    ['txn', '{"failure":[{"get":{"key":1}}]}', /^failure\[0\].get.key: it is not a string/],
    ['auth', '{"revokePermission":{"role":"a","key":"k","to":"z"}}', /^to: it stands beside key/],
    ['keys?limit=x', '', /^limit: it is not a whole number/],
    ['keys?__proto__=x', '', /^__proto__: unknown parameter/],
    ['txn', deep, /nested more than 64/],
    ['auth', '{"grantPermission":{"role":"a","access":"both","keys":{}}}', /\.keys: unknown/],
    ['auth', '{"grantPermission":{"role":"a","access":"both"}}', /names no keys/],
    ['keys', '{"key":"\\ud800","value":""}', /^key: it has a lone surrogate/],
    ['keys?order=down', '', /asc or desc/],
    ['keys?keysOnly=maybe', '', /true or false/],
    ['keys?prefix=a&prefix=b', '', /given twice/],
  ];
  for (const [path, body, message] of cases) {
    const reply = await ask(fake, body === '' ? 'GET' : 'POST', `/v1/${path}`, { body });
    t.match(reply, { status: 400, body: { message } }, message.source);
  }
  t.same(fake.operations, []);
  const body = '{"compare":null,"success":[{"deleteRange":{"prefix":""}}],"failure":null}';
  t.equal((await ask(fake, 'POST', '/v1/txn', { body })).status, 200);
});

t.test('fields that ask for nothing change nothing', async (t) => {
  const fake = await startFake(t);
  const read = (await ask(fake, 'GET', '/v1/keys/h')).body as object;
  const [value, lease] = [{ value: 'MQ==' }, { ttlSeconds: '9', leftMs: '1', keyCount: '0' }];
  const listed = { key: 'aA==', revision: '2', createRevision: '2', version: '1' };
  const txn = (put: object) => ({ success: [{ put: { ...put, key: 'h', ...value } }] });
  const cases: readonly (readonly [call: string, query: string, plain: object, more: object])[] = [
    ['PUT keys/h', '', value, { key: 'h' }],
    ['PUT keys/h', '', value, { keyBase64: 'aA==', comment: 'why' }],
    ['PUT keys/%C3%A4', 'key=%C3%A4', value, { key: 'ä' }],
    ['PUT keys/h', '', value, read],
    ['PUT keys/h', '', value, { ...listed, deleted: false }],
    ['PUT keys/h', 'lease=7', { ...value, lease: 7 }, {}],
    ['POST keys', '', { key: 'h', ...value }, read],
    ['POST keys', '', { key: 'name', ...value }, listed],
    ['POST txn', '', txn({}), { ...txn(read), '//': 'why' }],
    ['DELETE keys/h', '', {}, { key: 'h', ...read }],
    ['GET keys/h', 't=1&pretty', {}, { key: 'h' }],
    ['GET keys?limit=1', 'limit=1&order=ASC', {}, {}],
    ['POST leases/7/keep-alive', 'id=7', {}, { id: 7 }],
    ['POST leases/7/keep-alive', '', {}, { id: '7', ...lease }],
    ['DELETE leases/7', '', {}, { id: '7', ...lease }],
    ['POST chain/members/n1/drain', '', {}, { id: 'n1', state: 'SERVING', note: '' }],
    ['DELETE cluster/members/c1', '', {}, { id: 'c1' }],
  ];
  for (const [call, query, plain, more] of cases) {
    const [method = '', path = ''] = call.split(' ');
    const effectOf = async (url: string, body: object) => {
      const { status } = await send(fake, method, url, body);
      return [status, fake.operations.splice(0), fake.changes.splice(0)].flat();
    };
    fake.operations.length = 0;
    const wanted = await effectOf(path, plain);
    const url = `${path}${path.includes('?') ? '&' : '?'}${query}`;
    const body = 'success' in more ? more : { ...more, ...plain };
    t.equal(wanted.length, 2, `${call} has one effect`);
    t.same(await effectOf(url, body), wanted, `${call} with ${JSON.stringify(more)}`);
  }
});

t.test('a field that contradicts the path, or would go to another key, is refused', async (t) => {
  const fake = await startFake(t);
  const listed = { key: 'aA==', value: '', revision: '2', createRevision: '2', version: '1' };
  const cases: readonly (readonly [call: string, body: object, message: RegExp])[] = [
    ['PUT keys/h', { key: 'i', value: '' }, /^key: it differs from the one in the path/],
    ['PUT keys/h', { keyBase64: 'h', value: '' }, /^keyBase64: it differs/],
    ['PUT keys/h?key=i', { value: '' }, /^key: it differs/],
    ['PUT keys/h?lease=7', { value: '' }, /^lease: beside a JSON body/],
    ['PUT keys/h', { value: '', deleted: true }, /^deleted: unknown field/],
    ['PUT keys/h', { value: '', ttlSeconds: 5 }, /^ttlSeconds: unknown field/],
    ['DELETE keys/h', { key: 'i' }, /^key: it differs/],
    ['GET keys/h', { key: 'h', revision: 1 }, /^body: a GET has none/],
    ['POST leases/7/keep-alive', { id: 8 }, /^id: it differs/],
    ['POST keys', listed, /send it as keyBase64/],
    ['POST txn', { success: [{ put: listed }] }, /send it as keyBase64/],
  ];
  for (const [call, body, message] of cases) {
    const [method = '', path = ''] = call.split(' ');
    t.match(await send(fake, method, path, body), { status: 400, body: { message } }, call);
  }
  t.same(fake.operations, []);
});

function send(fake: Fake, method: string, path: string, json: object) {
  const body = JSON.stringify(json);
  const headers = { 'content-length': String(Buffer.byteLength(body)) };
  return ask(fake, method, `/v1/${path}`, { body, headers });
}

t.test('/v3 changes no digits inside a text', async (t) => {
  for (const password of ['a:1234567890123456,b', '\\":1234567890123456}']) {
    const encoded = encodeRequest('/etcdserverpb.Auth/UserAdd', JSON.stringify({ password }));
    t.ok(Buffer.from(encoded).includes(password), password);
  }
});

t.test('/v3 names the line and column of wrong JSON', async (t) => {
  const json = '{\n"ID": 1234567890123456789, }';
  t.throws(() => encodeRequest('/etcdserverpb.Lease/LeaseGrant', json), /line 2, column 28/);
});
