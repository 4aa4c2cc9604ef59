import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { KVService } from '../../src/gen/etcdserverpb/kv.js';
import { Operation, RangeRequest } from '../../src/gen/keychaindb/v1/kv.js';
import { askedOf } from '../../src/model/operations/lookup.js';
import { ClientMeter, type SlowRequest } from '../../src/proxy/client-meter.js';
import { type Connection, PlainCall } from '../../src/rpc/call.js';
import { type UnaryMethod, unary } from '../../src/rpc/method.js';
import { RecentLoad } from '../../src/telemetry/load.js';
import { ManualClock, settled } from '../support/manual-clock.js';

t.test('slow reads are reported with caller and range, at a bounded rate', async (t) => {
  const lines: SlowRequest[] = [];
  const load = new RecentLoad();
  const slow = (line: SlowRequest): void => void lines.push(line);
  const meter = new ClientMeter({ load, clock: new ManualClock(), slowMs: 500, slow });
  const peer = { address: '::ffff:10.0.0.7:4711', hasTls: false };
  const call = new PlainCall('grpc', { peer } as Connection);
  const range = { ...RangeRequest.decode(noBytes), prefix: Buffer.from('a\n/') };
  const token = `${Buffer.from('ann').toString('base64url')}.1.1.${'x'.repeat(43)}`;
  const read = { ...Operation.decode(noBytes), token, operation: askedOf('range', range) };
  meter.answered(call, read, undefined, 499, 0);
  for (let n = 0; n < 30; n += 1) meter.answered(call, read, undefined, 500, 0);
  t.equal(lines.length, 10);
  t.has(lines[0], { verb: 'range', client: peer.address, user: 'ann', prefix: 'a\\x0a/', ms: 500 });

  const value = { reason: 'TOKEN_INVALID', message: '', metadata: {} };
  meter.answered(call, read, { $case: 'error', value }, 500, 1_000);
  t.equal(lines[10]?.unsaid, 20);
  t.equal(lines[10]?.user, undefined, 'a refused token names nobody');
  t.has(load.report(1_000).clients, [
    { address: '10.0.0.7', user: 'ann', weights: { requests: 31 } },
    { address: '10.0.0.7', user: '', weights: { requests: 1 } },
  ]);
});

t.test('a long call counts while it runs, and only once', async (t) => {
  const [load, clock] = [new RecentLoad(), new ManualClock()];
  const meter = new ClientMeter({ load, clock, slowMs: Infinity, slow: () => undefined });
  const call = new PlainCall('grpc', { peer: { address: '10.0.0.7:1' } } as Connection);
  let end = (): void => undefined;
  const sort = unary(KVService.range, () => new Promise<never>((_, reject) => (end = reject)));
  (meter.withCalls([sort])[0] as UnaryMethod).run(call, {});
  const weights = () => load.report(clock.monotonic()).clients[0]?.weights;
  clock.stall(2_000);
  meter.answered(call, Operation.decode(noBytes), undefined, 1_500, clock.monotonic());
  t.has(weights(), { requests: 0, milliseconds: 1_500 });
  end();
  await settled();
  t.has(weights(), { requests: 1, milliseconds: 2_000 });
});

t.test('a span names what `top` shows, and no client where authors are off', async (t) => {
  const load = new RecentLoad();
  const options = { load, clock: new ManualClock(), slowMs: Infinity, slow: () => undefined };
  const call = new PlainCall('grpc', { peer: { address: '10.0.0.7:1' } } as Connection);
  const range = { ...RangeRequest.decode(noBytes), prefix: Buffer.from('/registry/pods/shop/') };
  const token = `${Buffer.from('ann').toString('base64url')}.1.1.${'x'.repeat(43)}`;
  const read = { ...Operation.decode(noBytes), token, operation: askedOf('range', range) };
  const meter = new ClientMeter(options);
  meter.answered(call, read, undefined, 1, 0);
  const prefix = { 'keychaindb.prefix': load.report(0).prefixes.at(-1)?.prefix };
  t.same(prefix, { 'keychaindb.prefix': '/registry/pods/' });
  t.same(meter.attributes(call, read, undefined), {
    ...prefix,
    'client.address': '10.0.0.7',
    'user.name': 'ann',
  });
  t.same(
    new ClientMeter({ ...options, isAnonymousInSpans: true }).attributes(call, read, undefined),
    prefix,
  );
});
