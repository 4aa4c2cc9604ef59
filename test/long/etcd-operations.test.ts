import t from 'tap';
import { until } from '../../tools/lab/base/until.js';
import { EtcdClient, type EtcdStream, type Fields } from '../../tools/lab/etcd-api/client.js';
import { startLab } from '../support/labs.js';

/* What an operator of etcd expects of a server: its limits, its metrics, and its answers without a majority. */

const args = ['--value-bytes-max', '3MiB', '--max-txn-ops', '200'];
const lab = await startLab(t, { servers: 3, args });
const { grpc, http } = lab.named('server-1');
const etcd = new EtcdClient(grpc);
t.teardown(() => etcd.close());
const client = lab.client({ timeoutMs: 30_000 });
const bytes = (text: string): Buffer => Buffer.from(text);
const put = (key: string, value: string) =>
  etcd.call('Put', { key: bytes(key), value: bytes(value) });

/** The sum of the samples of a metric that have all these labels. */
async function metric(name: string, ...labels: readonly string[]): Promise<number> {
  const lines = (await lab.metrics('server-1')).split('\n');
  return lines
    .filter((line) => line.startsWith(`${name}{`) && labels.every((each) => line.includes(each)))
    .reduce((sum, line) => sum + Number(line.split(' ').at(-1)), 0);
}

/** The values in the next answers of a watch. */
async function valuesIn(watch: EtcdStream, count: number): Promise<readonly string[]> {
  const answers = (await watch.read(count)) as readonly { events: { kv: Fields }[] }[];
  return answers.flatMap(({ events }) => events).map(({ kv }) => `${kv['value']}`);
}

t.test('the flags raise the limits of etcd’s requests', async (t) => {
  t.notOk((await put('large', 'x'.repeat(3_000_000)))['error']);
  t.match(await put('large', 'x'.repeat(3_200_000)), { error: /request is too large/ });
  const txn = (length: number) => {
    const success = Array.from({ length }, (_, i) => ({ request_put: { key: bytes(`k${i}`) } }));
    return etcd.call('Txn', { success });
  };
  t.match(await txn(200), { succeeded: true });
  t.match(await txn(201), { error: /too many operations/ });
});

t.test('the metrics count calls as etcd does', async (t) => {
  const handled = (...labels: string[]) => metric('grpc_server_handled_total', ...labels);
  t.equal(await handled('grpc_method="Txn"', 'grpc_code="OK"', 'grpc_type="unary"'), 1);
  t.equal(await handled('grpc_method="Txn"', 'grpc_code="InvalidArgument"'), 1);
  t.equal(await metric('grpc_server_handling_seconds_count', 'grpc_method="Txn"'), 2);
  t.ok((await metric('etcd_network_client_grpc_received_bytes_total')) > 6_000_000);
  await etcd.call('Range', { key: bytes('large') });
  const sent = await metric('etcd_network_client_grpc_sent_bytes_total');
  t.equal(Math.floor(sent / 100_000), 30);
  t.ok((await metric('etcd_server_proposals_committed_total')) >= 2);

  const watches = ['grpc_service="etcdserverpb.Watch"', 'grpc_type="bidi_stream"'];
  const watch = etcd.open('Watch');
  watch.send({ create_request: { key: bytes('a') } });
  await watch.read(1);
  t.same(
    [await metric('grpc_server_started_total', ...watches), await handled(...watches)],
    [1, 0],
  );
  watch.cancel();
  await until('the end of the stream', async () => (await handled(...watches)) === 1);
});

t.test('without a majority a server answers from its own state', async (t) => {
  const first = Number(((await put('a', '1'))['header'] as Fields)['revision']);
  await put('a', '2');
  // After a retry, another node may have answered before this one knows of the commit (R15).
  await lab.ready('server-1');
  await until('server-1 has committed both writes', async () => {
    const found = await client.get('a', { node: 'server-1', local: true });
    return found?.revision === first + 1;
  });
  for (const id of ['server-2', 'server-3']) lab.signal(id, 'SIGSTOP');
  const strict = new EtcdClient(grpc);
  strict.requiresLeader = true;
  t.teardown(() => strict.close());
  const running = strict.open('Watch');
  const noLeader = { error: 'UNAVAILABLE: etcdserver: no leader' };
  t.same(await running.read(1), [noLeader], 'a stream that requires a leader ends');
  t.same(await strict.call('Put', { key: bytes('a') }), noLeader, 'and a write is not begun');
  t.equal(await metric('grpc_server_handled_total', '"Watch"', '"Unavailable"'), 1);
  t.equal(await metric('etcd_server_has_leader'), 0);

  const header = { revision: `${first + 1}` };
  t.match(await etcd.call('Status', {}), { header, leader: '0' });
  const key = { key: bytes('a'), serializable: true };
  for (const keys of [key, { ...key, range_end: bytes('b') }]) {
    for (const [revision, value] of [
      [0, '2'],
      [first, '1'],
    ] as const) {
      const kvs = [{ value: bytes(value) }];
      const range = { ...keys, revision };
      t.has(await etcd.call('Range', range), { header, kvs });
      const compare = [{ key: bytes('a'), target: 'VALUE', result: 'EQUAL', value: bytes('2') }];
      t.has(await etcd.call('Txn', { compare, success: [{ request_range: range }] }), {
        succeeded: true,
        responses: [{ response_range: { kvs } }],
      });
    }
  }

  const watch = etcd.open('Watch');
  watch.send({ create_request: { key: bytes('a'), start_revision: first } });
  t.same(await valuesIn(watch, 2), ['1', '2'], 'a watch gets the past');
  t.match(await put('b', 'late'), { error: /timed out/ });
  t.equal(await metric('etcd_server_proposals_failed_total'), 1);

  for (const id of ['server-2', 'server-3']) lab.signal(id, 'SIGCONT');
  await client.put('a', '3');
  t.same(await valuesIn(watch, 1), ['3'], 'and goes on when the chain is back');
  watch.cancel();
});

t.test('SIGTERM lets a running backup finish', async (t) => {
  for (let i = 0; i < 8; i += 1) await client.put(`large-${i}`, 'x'.repeat(2_000_000));
  const response = await fetch(`http://${http}/v3/maintenance/snapshot`, {
    method: 'POST',
    body: '{}',
  });
  lab.signal('server-1', 'SIGTERM');
  const text = await response.text();
  t.notOk(text.includes('"error"'), text.slice(-100));
  t.ok(text.length > 16_000_000);
});
