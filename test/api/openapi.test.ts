import t from 'tap';
import type { TSchema } from 'typebox';
import { Value } from 'typebox/value';
import { Failure, Written } from '../../src/api/json/schemas.js';
import { openapi } from '../../src/api/rest/openapi.js';
import { routes } from '../../src/api/rest/routes.js';
import { ask, startFake } from './fake-gateway.js';

/** Where a value is not as its schema says, or has more than it says; undefined: nowhere. */
function fault(value: unknown, schema: TSchema): string | undefined {
  const [error] = Value.Errors(schema, value);
  if (error !== undefined) return `${error.instancePath}: ${error.message}`;
  const isOpen = JSON.stringify(schema).includes('"additionalProperties":true');
  const [extra] = Value.Diff(value, Value.Clean(schema, Value.Clone(value)));
  return isOpen ? undefined : extra?.path;
}

t.test('every route is described', async (t) => {
  for (const { says, path } of routes) t.not(says, '', path);
  const text = JSON.stringify(openapi(routes));
  const { schemas } = JSON.parse(text).components;
  t.notMatch(text, /"\$id"|"\$ref":"[^#]/);
  for (const [, name = ''] of text.matchAll(/"\$ref":"#\/components\/schemas\/(\w+)"/g))
    t.ok(Object.hasOwn(schemas, name), name);
  const ids = [...text.matchAll(/"operationId":"(\w+)"/g)].map(([, id]) => id);
  t.equal(new Set(ids).size, routes.length, 'each has a name of its own');
});

t.test('answers are as described', async (t) => {
  const fake = await startFake(t);
  const cases: readonly (readonly [call: string, rest?: string, body?: object])[] = [
    ['GET /v1/keys/', 'k'],
    ['PUT /v1/keys/', 'k', { valueText: '1' }],
    ['DELETE /v1/keys/', 'k'],
    ['POST /v1/keys', '', { key: 'k', valueText: '1' }],
    ['GET /v1/chain/members'],
    ['GET /v1/cluster/status'],
    ['GET /v1/recent'],
    ['GET /v1/archive'],
    ['GET /v1/servers'],
    ['GET /healthz'],
    ['GET /v1/openapi.json'],
  ];
  for (const [call, rest = '', body] of cases) {
    const [method = '', path] = call.split(' ');
    const sent = body === undefined ? {} : { body: JSON.stringify(body) };
    const reply = await ask(fake, method, `${path}${rest}`, sent);
    t.equal(reply.status, 200, call);
    const route = routes.find((each) => each.method === method && each.path === path);
    t.equal(fault(reply.body, route?.answer ?? Failure), undefined, call);
  }
  const refused = await ask(fake, 'GET', '/v1/keys/');
  t.equal(fault(refused.body, Failure), undefined);
  t.match(fault({ revision: 1 }, Written), /required properties served/);
});
