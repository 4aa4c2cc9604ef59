import { generateKeyPairSync } from 'node:crypto';
import { inspect } from 'node:util';
import t from 'tap';
import { connect } from '../../src/client/client.js';
import { refusal } from '../support/refusal.js';

/* A closed client checks its arguments like an open one, and sends nothing: a call that passes ends with SHUTTING_DOWN. */

const endpoints = ['127.0.0.1:1'];
const client = connect({ endpoints });
client.close();

type Call = readonly [method: string, ...args: unknown[]];

async function run([method, ...args]: Call): Promise<unknown> {
  return (
    method.split('.').reduce<object>((owner, name) => Reflect.get(owner, name), client) as (
      ...args: unknown[]
    ) => unknown
  )(...args);
}

const step = (only: object): Call => ['txn', { success: [only] }];
const grant = (keys: unknown): Call => ['auth.grantPermission', 'app', 'read', keys];

t.test('an argument that would be misread is refused, and its field is named', async (t) => {
  const cyclic = { success: [] as object[] };
  cyclic.success.push({ txn: cyclic });
  const calls: readonly (readonly [string, Call])[] = [
    ['prefix', step({ deleteRange: { prefix: undefined } })],
    ['to', step({ deleteRange: { from: 'a', to: undefined } })],
    ['key', step({ deleteRange: { key: 'a' } })],
    ['deleteRange', step({ deleteRange: {} })],
    ['deleteRange', step({ deleteRange: 'a/' })],
    ['delete', step({ put: 'a', value: '', delete: 'b' })],
    ['ttl', step({ put: 'a', value: '', ttl: 5 })],
    ['comment', step({ put: 'a', value: '', comment: 'x' })],
    ['label', step({ delete: 'a', label: 'x' })],
    ['compares', ['txn', { compares: [], success: [] }]],
    ['revision', ['txn', { compare: [{ key: 'a', value: '', revision: 1 }] }]],
    ['op', ['txn', { compare: [{ key: 'a', op: '>', revision: 1 }] }]],
    ['txn', ['txn', cyclic]],
    ['key', grant({ key: undefined })],
    ['prefx', grant({ prefx: 'a' })],
    ['prefix', grant({ prefix: 'a', to: 'ab' })],
    ['keys', grant('a/')],
    ['access', ['auth.grantPermission', 'app', 'all', {}]],
    ['name', ['auth.addRole', undefined]],
    ['text', ['auth.setPassword', 'ann', undefined]],
    ['ttl', ['put', 'a', '', { ttl: 5 }]],
    ['options', ['put', 'a', '', '7']],
    ['prefix', ['delete', 'a', { prefix: true }]],
    ['leaseId', ['compareAndSet', 'a', 0, '', { leaseId: '7' }]],
    ['prefx', ['range', { prefx: 'a' }]],
    ['findTime', ['get', 'k', { findTime: 1 }]],
    ['at', ['get', 'k', { at: 1 }]],
    ['asOf', ['get', 'k', { asOf: 1 }]],
    ['condition', ['put', 'k', 'v', { condition: 1 }]],
    ['expect', ['put', 'k', 'v', { expect: 1 }]],
    ['notExists', ['put', 'k', 'v', { notExists: 1 }]],
    ['mustExist', ['put', 'k', 'v', { mustExist: 1 }]],
    ['timeToLive', ['put', 'k', 'v', { timeToLive: 1 }]],
    ['maxAge', ['put', 'k', 'v', { maxAge: 1 }]],
    ['page', ['range', { page: 'abc' }]],
    ['local', ['get', 'a', { local: 'false' }]],
    ['revision', ['get', 'a', { revision: Number.NaN }]],
    ['startRevision', ['watch', { startRevision: 5 }]],
    ['key', ['watch', { key: 'a', prefix: true }]],
    ['id', ['leases.revoke', undefined]],
    ['timeoutMs', ['locks.acquire', 'a', { timeoutMs: 5 }]],
    ['length', ['setChainLength', -1]],
  ];
  for (const [field, call] of calls)
    await t.rejects(run(call), refusal('BAD_REQUEST', { field }), inspect(call));
});

t.test('harmless arguments pass', async (t) => {
  const calls: readonly Call[] = [
    step({ deleteRange: { prefix: '' } }),
    step({ deleteRange: { prefix: 'a', to: undefined } }),
    step({ put: 'a', value: '', lease: undefined }),
    grant({}),
    ['auth.grantPermission', 'app', 'readwrite', { from: 'a' }],
    ['range', { prefix: undefined }],
    ['put', 'a', '', { local: true, requestName: 'x', retryCount: 3, ttl: undefined }],
    ['get', 'a', { limit: 5 }],
    ['get', 'a', 0, ['a']],
  ];
  for (const call of calls) await t.rejects(run(call), refusal('SHUTTING_DOWN'), inspect(call));
});

t.test('a private key may be PEM text, and no error quotes it in any form', async (t) => {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const pem = privateKey.export({ type: 'pkcs8', format: 'pem' }).toString();
  for (const key of [pem, Buffer.from(pem)]) connect({ endpoints, tls: { key } }).close();
  const body = pem.split('\n').slice(1, -2);
  const mangled = [pem.replaceAll('\n', '\\n'), btoa(pem), body.join('\n'), body.join('')];
  for (const tls of [{ cert: pem }, { ca: pem }, ...mangled.map((key) => ({ key }))]) {
    const shown = inspect(t.throws(() => connect({ endpoints, tls }), refusal('BAD_REQUEST')));
    t.notOk(shown.includes(Object.values(tls).join().slice(105, 125)), shown);
  }
  t.throws(
    () => connect({ endpoints: ['http://ann:hunter2@127.0.0.1:1'] }),
    /^(?!.*hunter2).*user and password/,
  );
});
