import { readFileSync } from 'node:fs';
import { Metadata, ServerCredentials } from '@grpc/grpc-js';
import t from 'tap';
import { systemClock } from '../../src/base/clock.js';
import { CollectorExporter, type ExporterOptions } from '../../src/telemetry/exporter.js';
import { type TracingFlags, tracingSettings } from '../../src/telemetry/otel-settings.js';
import { retryDelayMs } from '../../src/telemetry/otlp-retry.js';
import { connectToCollector } from '../../src/telemetry/otlp-transport.js';
import { startSdk } from '../../src/telemetry/sdk.js';
import { SpanKind, spanOf } from '../../src/telemetry/span.js';
import { until } from '../../tools/lab/base/until.js';
import { Certified } from '../support/certified.js';
import { startCollector } from './collector.js';

const own = { service: 'keychaindb-server', instance: 's1', server: 's1' };
const ids = { traceId: '0af7651916cd43dd8448eb211c80319c', spanId: 'b7ad6b7169203331' };
const plain = spanOf(own, { ...ids, name: 'plain', startUs: 1, endUs: 2 });

function exporterOf(
  flags: TracingFlags,
  more: Partial<ExporterOptions> & { batchMax?: number } = {},
) {
  const { collector } = tracingSettings(flags, { OTEL_EXPORTER_OTLP_TIMEOUT: '60000' });
  if (collector === undefined) throw new Error('tracing is off');
  const settings = { ...collector, ...more };
  return new CollectorExporter({
    start: (sent) => startSdk(settings, { own, version: '1.2.3' }, sent),
    clock: systemClock,
    losing: () => undefined,
    ...settings,
  });
}

for (const otlpProtocol of ['http', 'grpc'] as const) {
  t.test(`over ${otlpProtocol}, a collector reads each field of a span as it was`, async (t) => {
    const collector = await startCollector();
    t.teardown(() => collector.close());
    const otlp = otlpProtocol === 'http' ? collector.httpUrl : collector.grpcUrl;
    const exporter = exporterOf({ otlp, otlpProtocol });
    t.teardown(() => exporter.close());
    // The lengths lie around the sizes at which a length needs another byte.
    const texts = [0, 125, 126, 127, 128, 16_383, 16_384, 70_000].map((length) => [
      `of ${length}`,
      'x'.repeat(length),
    ]);
    const attributes = {
      ...Object.fromEntries(texts),
      ü: 'é😀'.repeat(40),
      zero: 0,
      large: 2 ** 53 - 1,
      half: 0.5,
      below: -7,
      yes: true,
      no: false,
    };
    const rest = {
      ...ids,
      parentId: 'ffeeddccbbaa0099',
      name: 'all',
      attributes,
      links: [ids],
      error: 'lost',
    };
    exporter.record(
      spanOf(own, {
        ...rest,
        kind: SpanKind.CONSUMER,
        startUs: 1_800_000_000_123_456 + 1 / 4,
        endUs: 2 ** 51 - 0.5,
      }),
    );
    exporter.record(plain);
    await exporter.begin();
    await collector.until((spans) => spans.length === 2, 60_000);
    t.strictSame(collector.spans[0], {
      ...rest,
      kind: 'CONSUMER',
      service: 'keychaindb-s1',
      instance: 's1',
      scope: 'keychaindb',
      startNs: 1_800_000_000_123_456_250n,
      endNs: 2n ** 51n * 1_000n - 500n,
    });
    t.match(collector.spans[1], { name: 'plain', parentId: /^$/, error: /^$/, startNs: 1_000n });
  });

  t.test(
    `over ${otlpProtocol}, only a passing failure is retried, and rejected spans are lost`,
    async (t) => {
      const collector = await startCollector();
      t.teardown(() => collector.close());
      const otlp = otlpProtocol === 'http' ? collector.httpUrl : collector.grpcUrl;
      const lost = Promise.withResolvers<string>();
      const exporter = exporterOf(
        { otlp, otlpProtocol },
        { batchMax: 3, losing: (_, why) => lost.resolve(why) },
      );
      await exporter.begin();
      collector.refuse(503);
      for (let n = 0; n < 3; n += 1) exporter.record(plain);
      await collector.until(() => collector.requests === 1, 60_000);
      collector.partialSuccess = { rejectedSpans: 1, errorMessage: 'over quota' };
      collector.resume();
      t.equal(await lost.promise, 'the collector rejected 1 spans: over quota');
      t.has(exporter.meter, { exported: 2, dropped: 1 });
      collector.refuse(400);
      for (let n = 0; n < 3; n += 1) exporter.record(plain);
      await until('the loss', () => exporter.meter.dropped === 4);
      t.equal(collector.requests, 3);
      await exporter.close();
    },
  );
}

t.test(
  'until the collector answers the queue stays bounded, and the loss is reported once',
  async (t) => {
    const collector = await startCollector();
    t.teardown(() => collector.close());
    const reports: string[] = [];
    const exporter = exporterOf(
      { otlp: collector.httpUrl },
      { batchMax: 2, queueMax: 4, losing: (_, why) => reports.push(why) },
    );
    t.teardown(() => exporter.close());
    await exporter.begin();
    for (let n = 0; n < 7; n += 1) exporter.record(plain);
    t.same(exporter.meter, { exported: 0, dropped: 3, queued: 4, limit: 4 });
    await until('the queue is empty', () => exporter.meter.queued === 0);
    t.same(exporter.meter, { exported: 4, dropped: 3, queued: 0, limit: 4 });
    t.same(reports, ['4 spans wait for the collector']);
  },
);

t.test('a batch that gRPC would refuse goes out in parts, and a stop sends the rest', async (t) => {
  const collector = await startCollector();
  t.teardown(() => collector.close());
  const exporter = exporterOf({ otlp: collector.grpcUrl, otlpProtocol: 'grpc' }, { batchMax: 50 });
  await exporter.begin();
  const attributes = { text: 'x'.repeat(100_000) };
  for (let n = 0; n < 50; n += 1) exporter.record({ ...plain, attributes });
  await until('the large spans are sent', () => exporter.meter.queued === 0, 60_000);
  exporter.record(plain);
  await exporter.close();
  t.same([collector.spans.length, collector.requests], [51, 3]);
});

t.test('over gRPC with TLS, a collector at an IP address needs a certificate for it', async (t) => {
  const certified = await Certified.make(t);
  process.env['OTEL_EXPORTER_OTLP_CERTIFICATE'] = certified.ca;
  t.teardown(() => delete process.env['OTEL_EXPORTER_OTLP_CERTIFICATE']);
  async function errorWith(host: string) {
    const { cert, key } = await certified.holder('collector', undefined, undefined, [host]);
    const pair = { cert_chain: readFileSync(cert), private_key: readFileSync(key) };
    const collector = await startCollector({ security: ServerCredentials.createSsl(null, [pair]) });
    t.teardown(() => collector.close());
    const otlp = `https://127.0.0.1:${collector.grpcPort}`;
    const settings = tracingSettings(
      { otlp, otlpProtocol: 'grpc' },
      { OTEL_EXPORTER_OTLP_TIMEOUT: '3000' },
    ).collector;
    if (settings === undefined) throw new Error('tracing is off');
    const transport = await connectToCollector(settings);
    t.teardown(() => transport.close());
    return transport.send(new Uint8Array());
  }
  t.equal(await errorWith('127.0.0.1'), undefined);
  t.match(await errorWith('localhost'), { why: /does not match certificate/ });
});

t.test('a collector over gRPC may name the delay, and must do so if it is exhausted', async (t) => {
  const type = Buffer.from('type.googleapis.com/google.rpc.RetryInfo');
  // RetryInfo { retry_delay { seconds: 2, nanos: 1,000,000 } }
  const any = [0x0a, type.length, ...type, 0x12, 8, 0x0a, 6, 0x08, 2, 0x10, 0xc0, 0x84, 0x3d];
  const metadata = new Metadata();
  metadata.set('grpc-status-details-bin', Buffer.of(0x1a, any.length, ...any));
  const delayOf = (fields: object) => retryDelayMs(Object.assign(new Error(), fields));
  t.strictSame(
    [14, 8, 3].map((code) => delayOf({ code, metadata })),
    [2_001, 2_001, undefined],
  );
  t.strictSame(
    [14, 8, 3].map((code) => delayOf({ code })),
    [0, undefined, undefined],
  );
});
