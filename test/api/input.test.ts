import t from 'tap';
import { encodeRequest } from '../../src/api/etcd/http/json-messages.js';
import { Txn } from '../../src/api/json/schemas.js';
import { routes } from '../../src/api/rest/routes.js';
import type { JsonSchema } from '../../src/base/json-input.js';
import { ask, type Fake, startFake } from './fake-gateway.js';

/** For each object that a schema allows, a value with the field `zz` there, and the path of that field. */
function* withUnknownField(schema: JsonSchema, nesting = 0): Generator<[unknown, string]> {
  const { $ref, anyOf = [], items, properties } = schema;
  if ($ref !== undefined && nesting < 2) yield* withUnknownField(Txn as JsonSchema, nesting + 1);
  for (const variant of anyOf) yield* withUnknownField(variant, nesting);
  if (items !== undefined) {
    for (const [value, path] of withUnknownField(items, nesting)) yield [[value], `[0]${path}`];
  }
  if (properties === undefined) return;
  yield [{ zz: 1 }, '.zz'];
  for (const [name, field] of Object.entries(properties)) {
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

t.test('a field that asks for nothing is refused like any unknown one', async (t) => {
  const fake = await startFake(t);
  const read = (await ask(fake, 'GET', '/v1/keys/h')).body as object;
  fake.operations.length = 0;
  const put = { key: 'h', value: '' };
  const cases: readonly (readonly [call: string, body: object, message: RegExp])[] = [
    ['PUT keys/h', { value: '', comment: 'why' }, /^comment: unknown field/],
    ['PUT keys/h', put, /^key: unknown field/],
    ['PUT keys/h', read, /unknown field/],
    ['PUT keys/h?key=h', { value: '' }, /^key: unknown parameter/],
    ['PUT keys/h?lease=7', { value: '' }, /^lease: beside a JSON body/],
    ['PUT keys/h', { value: '', ttlSeconds: 5 }, /^ttlSeconds: unknown field/],
    ['DELETE keys/h', { key: 'h' }, /^key: unknown field/],
    ['GET keys/h', { key: 'h' }, /^body: a GET has none/],
    ['GET keys/h?nocache=1', {}, /^nocache: unknown parameter/],
    ['GET keys?limit=1&limit=1', {}, /^limit: it is given twice/],
    ['POST leases/7/keep-alive', { id: 7 }, /^id: unknown field/],
    ['POST keys', { ...put, createRevision: '2' }, /^createRevision: unknown field/],
    ['POST txn', { success: [{ put: { ...put, version: '1' } }] }, /put.version: unknown field/],
    ['POST txn', { success: [{ put }], '//': 'why' }, /^\/\/: unknown field/],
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

t.test('a parameter may agree with the body, and a choice may be in capitals', async (t) => {
  const fake = await startFake(t);
  t.match(await send(fake, 'PUT', 'keys/h?lease=7', { value: '', lease: 7 }), { status: 200 });
  await send(fake, 'GET', 'keys?order=ASC', {});
  t.equal(fake.operations.length, 2, 'both requests reach the store');
});
