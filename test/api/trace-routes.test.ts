import t from 'tap';
import { type Span, SpanKind, spanOf } from '../../src/telemetry/span.js';
import { notedAmong } from '../../src/telemetry/traces.js';
import { ask, startFake } from './fake-gateway.js';

t.test('a trace is found by its id, and by the revision of its write', async (t) => {
  const fake = await startFake(t);
  const found = { status: 200, body: { spans: [{ name: 'chain.write' }], silent: [] } };
  for (const id of ['42', '0af7651916cd43dd8448eb211c80319c']) {
    t.match(await ask(fake, 'GET', `/v1/traces/${id}`), found);
  }
  const unknown = await ask(fake, 'GET', '/v1/traces/43');
  t.match(unknown, { status: 404, body: { details: [{ reason: 'TRACE_NOT_FOUND' }] } });
  t.match(await ask(fake, 'GET', '/v1/traces/greeting'), { status: 400 });
  t.match(await ask(fake, 'GET', '/v1/traces'), found);
});

t.test('requests that failed or were slow are noted, the newest first', async (t) => {
  const span = (name: string, startUs: number, milliseconds: number, error = ''): Span =>
    spanOf(
      { service: 's', instance: 'i' },
      {
        ...{ traceId: 't', spanId: `${startUs}`, parentId: '', kind: SpanKind.SERVER },
        ...{ name, startUs, endUs: startUs + milliseconds * 1_000, attributes: {}, error },
      },
    );
  const noted = notedAmong(
    [
      span('keychaindb.v1.KV/Put', 1, 500),
      span('keychaindb.v1.KV/Put', 2, 499),
      span('chain.write', 3, 900),
      span('keychaindb.v1.KV/Txn', 4, 1, 'OUTCOME_UNKNOWN: no answer'),
      span('keychaindb.v1.KV/Watch', 5, 900),
    ],
    500,
  );
  t.same(
    noted.map(({ startUs }) => startUs),
    [4, 1],
  );
});
