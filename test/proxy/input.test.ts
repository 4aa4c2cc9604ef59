import t from 'tap';
import { encodeRequest } from '../../src/etcd/http/json-messages.js';
import { apiCalls } from '../../src/proxy/http/api-calls.js';
import { ask, startFake } from './fake-gateway.js';

t.test('every route refuses an unknown parameter and an unknown field', async (t) => {
  const fake = await startFake(t);
  for (const [call, { rest = '', body }] of Object.entries(apiCalls)) {
    const [method = '', path = ''] = call.split(' ');
    if (!path.startsWith('/v1/')) continue;
    const url = path + rest.replace(/\{\w+\}/, '1');
    t.match((await ask(fake, method, `${url}?zz=1`)).body, { message: /^zz: unknown param/ }, call);
    if (body === undefined) continue;
    const reply = await ask(fake, method, url, { body: '{"zz":1}' });
    t.match(reply.body, { message: /^zz: unknown field/ }, call);
  }
  t.same([fake.operations, fake.changes], [[], []]);
});

t.test('input that would be misread is refused with its path', async (t) => {
  const fake = await startFake(t);
  const deep = `${'{"success":[{"txn":'.repeat(5_000)}{}${'}]}'.repeat(5_000)}`;
  const cases: readonly (readonly [path: string, body: string, message: RegExp])[] = [
    ['txn', '{"success":[{"deleteRange":{"key":"a"}}]}', /^success\[0\].deleteRange.key: unknown/],
    ['txn', '{"success":[{"deleteRange":{}}]}', /names no keys/],
    ['txn', '{"compares":[]}', /did you mean "compare"/],
    ['txn', '{"compare":[{"key":"a","revision":1,"valueText":""}]}', /stands beside/],
    ['txn', deep, /nested more than 64/],
    ['auth', '{"grantPermission":{"role":"a","access":"both","keys":{}}}', /\.keys: unknown/],
    ['auth', '{"grantPermission":{"role":"a","access":"both"}}', /names no keys/],
    ['keys', '{"key":"\\ud800","value":""}', /^key: it has a lone surrogate/],
    ['keys?order=DESC', '', /asc or desc/],
    ['keys?keysOnly=True', '', /true or false/],
    ['keys?prefix=a&prefix=b', '', /given twice/],
  ];
  for (const [path, body, message] of cases) {
    const reply = await ask(fake, body === '' ? 'GET' : 'POST', `/v1/${path}`, { body });
    t.match(reply, { status: 400, body: { message } }, message.source);
  }
  t.same(fake.operations, []);
  const body = '{"success":[{"deleteRange":{"prefix":""}}]}';
  t.equal((await ask(fake, 'POST', '/v1/txn', { body })).status, 200);
});

t.test('/v3 changes no digits inside a text', async (t) => {
  for (const password of ['a:1234567890123456,b', '\\":1234567890123456}']) {
    const encoded = encodeRequest('/etcdserverpb.Auth/UserAdd', JSON.stringify({ password }));
    t.ok(Buffer.from(encoded).includes(password), password);
  }
});
