import t from 'tap';
import { findJaeger, startJaeger } from '../../src/cmd/demo/jaeger.js';
import { freePorts } from '../../src/net/socket/free-ports.js';
import { jaegerJson } from '../../src/telemetry/jaeger-json.js';
import { until } from '../../tools/lab/base/until.js';
import { Lab } from '../../tools/lab/processes/cluster.js';
import { testDir } from '../support/test-dir.js';

interface Span {
  readonly name: string;
  readonly spanId: string;
  readonly parentSpanId: string;
}

interface Found {
  readonly result?: { resourceSpans: { scopeSpans: { spans: Span[] }[] }[] };
}

const [traceId, caller] = ['0af7651916cd43dd8448eb211c80319c', 'b7ad6b7169203331'];
const { env } = process;
const skip =
  (await findJaeger(env)) === undefined &&
  'no jaeger on the PATH or in JAEGER_BIN: docs/monitoring.md';

async function spansAt(page: string): Promise<readonly Span[]> {
  const { result } = (await (await fetch(`${page}/api/v3/traces/${traceId}`)).json()) as Found;
  const scopes = result?.resourceSpans.flatMap(({ scopeSpans }) => scopeSpans) ?? [];
  return scopes.flatMap(({ spans }) => spans);
}

function below(spans: readonly Span[], parent: string): readonly Span[] {
  const children = spans.filter(({ parentSpanId }) => parentSpanId === parent);
  return children.flatMap((child) => [child, ...below(spans, child.spanId)]);
}

t.test('a real Jaeger has a write through HTTP as one tree of 16 spans', { skip }, async (t) => {
  const [otlpPort = 0, pagePort = 0, grpcPort = 0] = await freePorts(3);
  const jaeger = await startJaeger({ dir: testDir(t), env, otlpPort, pagePort, grpcPort });
  t.teardown(() => jaeger.stop());
  const lab = await Lab.start({ servers: 3, args: ['--otlp', jaeger.otlp] });
  t.teardown(() => lab.stop());
  const response = await fetch(`http://${lab.of('proxy')[0]?.http}/v1/keys/greeting`, {
    method: 'PUT',
    headers: { traceparent: `00-${traceId}-${caller}-01` },
    body: '{"valueText":"hello"}',
  });
  t.match(await response.json(), { revision: String });
  await until('Jaeger has all spans', async () => (await spansAt(jaeger.page)).length >= 16);
  const spans = await spansAt(jaeger.page);
  const root = spans.find(({ parentSpanId }) => parentSpanId === caller);
  t.equal(spans.length, 16);
  t.equal(root?.name, 'keychaindb.v1.KV/Put');
  t.equal(below(spans, root?.spanId ?? '').length, 15, 'all other spans descend from the call');
  t.equal(spans.filter(({ name }) => name === 'rocksdb.write').length, 3, 'each server syncs');
  const names = lab.ids.map((id) => `keychaindb-${id}`);
  const { services } = (await (await fetch(`${jaeger.page}/api/v3/services`)).json()) as {
    services: string[];
  };
  t.same(
    services.filter((name) => name.startsWith('keychaindb')).sort(),
    names,
    'each server has a name',
  );
  const file = jaegerJson((await lab.client().trace(traceId)).spans);
  t.same([...new Set(file.match(/(?<="serviceName": ")[^"]+/g))].sort(), names, 'also in a file');
});
