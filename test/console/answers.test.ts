import t from 'tap';
import { authJson } from '../../src/api/json/auth-json.js';
import { noBytes } from '../../src/base/bytes.js';
import { type TraceSpan, wayOf } from '../../src/console/model/hops.js';
import { holdersIn, queuesAmong } from '../../src/console/model/locks.js';
import { countsIn, ratesBetween } from '../../src/console/model/request-rates.js';
import { readableRanges } from '../../src/console/model/rights.js';
import { Access } from '../../src/gen/keychaindb/v1/auth.js';
import { GetAuthResponse } from '../../src/gen/keychaindb/v1/kv.js';
import { Metrics } from '../../src/telemetry/metrics.js';
import { RequestMeter } from '../../src/telemetry/request-meter.js';
import { Traces } from '../../src/telemetry/traces.js';

/* What the console draws, from answers of the API. */

t.test('two looks at /metrics give the rates and latencies in between', async (t) => {
  const own = { service: 'keychaindb-proxy', instance: 'p' };
  const metrics = Metrics.ofProcess(own, '1', new Traces(own));
  const meter = new RequestMeter();
  metrics.requests(meter);
  // A server counts a request once more at its node.
  const look = async (at: number) => {
    const text = await metrics.text();
    return countsIn(text + text.replaceAll('role="proxy"', 'role="node"'), at);
  };
  meter.observe('put', 'OK', '', 9_000);
  const before = await look(0);
  for (let count = 0; count < 99; count += 1) meter.observe('put', 'OK', '', 2);
  meter.observe('put', 'UNAVAILABLE', 'NO_LEADER', 400);
  meter.observe('get', 'NOT_FOUND', 'KEY_NOT_FOUND', 1);
  meter.observe('cluster_status', 'OK', '', 1);
  const now = await look(2_000);
  const rates = ratesBetween(before, now);
  t.match(rates, { writesPerSecond: 50, readsPerSecond: 0.5 });
  t.ok((rates?.writeP50 ?? 0) >= 1 && (rates?.writeP50 ?? 0) <= 2.5, `${rates?.writeP50}`);
  t.ok((rates?.writeP99 ?? 0) <= 2.5, `${rates?.writeP99}`);
  const anew = countsIn('', 4_000);
  t.equal(ratesBetween(before, anew), undefined, 'the server has started anew');
  t.match(ratesBetween(anew, { ...anew, at: 5_000 }), { writesPerSecond: 0, writeP99: undefined });
});

function span(
  name: string,
  id: string,
  parentId: string,
  [startUs, endUs]: [number, number],
  place = {},
) {
  const attributes = Object.fromEntries(
    Object.entries(place).map(([field, value]) => [`keychaindb.${field}`, value]),
  );
  const facts = { name, spanId: id, parentId, startUs, endUs, attributes };
  return { traceId: 't', instance: `n-${id}`, error: '', ...facts } as TraceSpan;
}

t.test(
  'spans become the way of a write: the proxy, then the chain from head to tail',
  async (t) => {
    const way = wayOf([
      span('chain.apply', 'tail', 'f', [130, 180], { position: 1, role: 'tail', revision: 7 }),
      span('rocksdb.write', 's', 'head', [115, 140]),
      span('chain.write', 'head', 'r', [110, 190], { position: 0, role: 'head', revision: 7 }),
      span('keychaindb.v1.KV/Put', 'p', '', [100, 200], { revision: 7 }),
      span('chain.ack', 'k', 'tail', [175, 180]),
    ]);
    t.same(
      way?.hops.map(({ role, whole }) => `${role} ${whole.from}-${whole.to}`),
      ['proxy 0-100', 'head 10-90', 'tail 30-80'],
    );
    t.match(way, { revision: '7', lengthUs: 100, startUs: 100, isWhole: true });
    const ends = ['head', 'tail'].map((role, at) =>
      span('chain.apply', role, '', [0, 1], { position: 2 * at, role }),
    );
    t.equal(wayOf(ends)?.isWhole, false, 'the middle node is missing');
    t.same(way?.hops[1]?.syncs, { from: 15, to: 40 });
    t.same(way?.hops[2]?.acknowledges, { from: 75, to: 80 });
    t.equal(wayOf([span('raft.election', 'e', '', [0, 1])]), undefined);
  },
);

t.test('the oldest place in a queue holds the lock', async (t) => {
  const keyOf = (key: string, createRevision: number, lease: string) => ({
    key,
    createRevision,
    lease,
  });
  const locks = queuesAmong([
    keyOf('jobs/b', 9, '11'),
    keyOf('jobs/a', 4, '10'),
    keyOf('sessions/1', 2, '10'),
    keyOf('other/-1', 3, String(2n ** 64n - 1n)),
  ]);
  t.same(
    locks.map(({ name, contenders }) => [name, ...contenders.map(({ key }) => key)]),
    [
      ['jobs', 'jobs/a', 'jobs/b'],
      ['other', 'other/-1'],
    ],
  );
  const nested = queuesAmong([keyOf('jobs/a', 5, '10'), keyOf('jobs/night/b', 4, '11')]);
  t.same(
    nested.map((queue) => queue.nested),
    ['jobs/night/b', undefined],
    'etcdctl would wait for it',
  );
  t.same(['', 'host-1', 'semaphore:5'].map(holdersIn), [1, 1, 5]);
});

t.test('a user begins with the keys and prefixes that its roles let it read', async (t) => {
  const range = (access: string, from: string, to: string) => ({
    access,
    from: Buffer.from(from).toString('base64'),
    to: Buffer.from(to).toString('base64'),
  });
  const permissions = [
    range('both', 'settings/', 'settings0'),
    range('read', 'greeting', 'greeting\0'),
    range('write', 'inbox/', 'inbox0'),
  ];
  const ann = {
    ...{ enabled: true, caller: 'ann', isRoot: false },
    users: [{ name: 'ann', roles: ['app'] }],
    roles: [
      { name: 'app', permissions },
      { name: 'other', permissions: [range('read', 'secret', 'secret\0')] },
    ],
  };
  const shown = (answer: typeof ann) =>
    readableRanges(answer).map(({ from, to }) => `${Buffer.from(from)}..${Buffer.from(to ?? [])}`);
  t.same(shown(ann), ['greeting..greeting\0', 'settings/..settings0']);
  t.same(shown({ ...ann, isRoot: true }), ['..']);
  const overlapping = [range('read', 'c', 'x'), range('read', 'a', 'm'), range('read', 'd', 'e')];
  t.same(shown({ ...ann, roles: [{ name: 'app', permissions: overlapping }] }), ['a..x']);
});

t.test('a permission without an end reaches through the last key', async (t) => {
  const permissions = [{ access: Access.READ, from: noBytes, to: undefined }];
  const answer = authJson({
    ...GetAuthResponse.decode(noBytes),
    enabled: true,
    caller: 'ann',
    users: [{ name: 'ann', roles: ['reader'], hasPassword: true }],
    roles: [{ name: 'reader', permissions }],
  });
  t.strictSame(readableRanges(JSON.parse(answer)), [{ from: new Uint8Array(0), to: undefined }]);
});
