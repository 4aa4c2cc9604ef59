import t from 'tap';
import { patientFlags, planLab } from '../support/labs.js';
import { type CollectedSpan, startCollector } from '../telemetry/collector.js';

/* Two members and a replica, which OpenTelemetry's standard variables alone send to a collector. */

const collector = await startCollector();
t.teardown(() => collector.close());
const lab = await planLab(t, {
  count: 2,
  flags: patientFlags,
  env: {
    OTEL_TRACES_EXPORTER: 'otlp',
    OTEL_EXPORTER_OTLP_ENDPOINT: collector.httpUrl,
    OTEL_BSP_SCHEDULE_DELAY: '50',
    OTEL_RESOURCE_ATTRIBUTES: 'service.name=the%20store',
  },
});
await lab.launch();
await lab.addServer('r1', { flags: ['--spare'] });
await lab.launch('r1');
const client = lab.clientOf('s1');
const waitMs = 60_000;

const hopNames = ['chain.write', 'chain.apply', 'chain.replicate'];

/** What a search for the revision finds, once all three servers have reported. */
async function search(revision: number): Promise<readonly CollectedSpan[]> {
  const found = () =>
    collector.spans.filter(({ attributes }) => attributes['keychaindb.revision'] === revision);
  await collector.until(
    () => found().filter(({ name }) => hopNames.includes(name)).length === 3,
    waitMs,
  );
  return found();
}

function hasParents(spans: readonly CollectedSpan[]): Promise<void> {
  const isKnown = ({ parentId }: CollectedSpan): boolean =>
    parentId === '' || collector.spans.some(({ spanId }) => spanId === parentId);
  return collector.until(() => spans.every(isKnown), waitMs);
}

t.test('a write has a span at each member and at the replica', async (t) => {
  const spans = await search((await client.put('app/flags/dark', 'v')).revision);
  await hasParents(spans);
  t.match(
    spans.find(({ name }) => name === 'chain.replicate'),
    { instance: 'r1', service: 'the store' },
  );
  const isRequest = ({ name, traceId }: CollectedSpan): boolean =>
    name === 'keychaindb.v1.KV/Put' && traceId === spans[0]?.traceId;
  await collector.until((all) => all.some(isRequest), waitMs);
  t.match(collector.spans.find(isRequest)?.attributes, {
    'client.address': '127.0.0.1',
    'keychaindb.prefix': 'app/flags/',
  });
});

t.test('a revision finds the one trace that made it', async (t) => {
  const { revision } = await client.put('searched', 'v');
  await client.get('searched');
  await client.delete('absent');
  await client.txn({
    compare: [{ key: 'searched', revision: 0 }],
    success: [{ put: 'searched', value: 'w' }],
  });
  await client.leases.grant(60);
  // Each server exports in order, so the earlier spans have come, too.
  await search((await client.put('later', 'v')).revision);
  t.equal(new Set((await search(revision)).map(({ traceId }) => traceId)).size, 1);
  const others = collector.spans.filter(
    ({ attributes }) => attributes['keychaindb.seen_revision'] === revision,
  );
  t.ok(new Set(others.map(({ traceId }) => traceId)).size >= 3);
});

t.test('the expiry of a lease is one trace through all servers', async (t) => {
  const { id } = await client.leases.grant(5);
  const { revision } = await client.put('leased', 'v', { lease: id });
  const spans = await search(revision + 1);
  await hasParents(spans);
  t.equal(new Set(spans.map(({ traceId }) => traceId)).size, 1);
  t.equal(
    spans.find(({ name }) => name === 'chain.write')?.attributes['db.operation.name'],
    'leaseEnded',
  );
  t.equal((await client.trace(revision + 1)).spans[0]?.traceId, spans[0]?.traceId);
});

t.test('a server that catches up adds its spans to the writes that it missed', async (t) => {
  await lab.kill('r1', 'SIGTERM');
  const { revision } = await client.put('missed', 'v');
  await lab.launch('r1');
  const spans = await search(revision);
  await hasParents(spans);
  t.equal(spans.find(({ name }) => name === 'chain.replicate')?.instance, 'r1');
});

t.test('a server warns once about an endpoint while tracing is off', async (t) => {
  const env = { OTEL_EXPORTER_OTLP_ENDPOINT: collector.httpUrl };
  const quiet = await planLab(t, { ids: ['quiet'], env, flags: ['--workers', '2'] });
  await quiet.launch();
  t.equal(quiet.log('quiet').match(/but tracing is off/g)?.length, 1);
});
