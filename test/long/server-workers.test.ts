import { Agent } from 'node:http';
import t from 'tap';
import type { StatusReport } from '../../src/api/status/report.js';
import { until } from '../../tools/lab/base/until.js';
import { isRunning } from '../../tools/lab/processes/cluster.js';
import { childrenOf } from '../../tools/lab/processes/usage.js';
import { startLoad } from '../support/all-right.js';
import { ask, traced } from '../support/asking.js';
import { startLab } from '../support/labs.js';

/* Servers with two workers each: clients are served by the workers, and see one server. */

const lab = await startLab(t, { servers: 3, workers: 2 });
const server = lab.named('server-1');
const ids = lab.processes.map(({ id }) => id);
const client = lab.client({ endpoints: [server.grpc] });
await client.put('key', 'value');

/** Reads a key over HTTP on a new connection. Returns the ids of the processes that took part. */
async function readTraced(): Promise<readonly string[]> {
  const { traceId, traceparent } = traced();
  const { status } = await ask(server.grpc, '/v1/keys/key', { headers: { traceparent } });
  if (status !== 200) throw new Error(`answered with ${status}`);
  // Another server finds the spans of these workers, too.
  const { spans } = await lab.client({ endpoints: [lab.named('server-2').grpc] }).trace(traceId);
  return [...new Set(spans.map(({ instance }) => instance))].sort();
}

function workersOf(id: string): readonly number[] {
  return childrenOf(lab.named(id).pid);
}

t.test('each worker answers from the node of its own server', async (t) => {
  const seen = new Set<string>();
  for (let n = 0; n < 4; n += 1) seen.add((await readTraced()).join());
  t.same([...seen].sort(), ['server-1,server-1/1', 'server-1,server-1/2']);
  t.match(await client.get('key'), { served: { node: 'server-1' } }, 'over gRPC, too');
});

t.test("a write through a worker names its client's address", async (t) => {
  const agent = new Agent({ localAddress: '127.0.0.22' });
  const request = {
    method: 'PUT',
    body: 'v',
    headers: { 'content-type': 'application/octet-stream' },
  };
  await ask(server.grpc, '/v1/keys/authored', { ...request, agent });
  const { versions } = await client.history('authored', { withAuthor: true });
  t.equal(versions[0]?.author?.address, '127.0.0.22');
});

t.test('metrics are those of the whole server', async (t) => {
  const metrics = async (): Promise<string> => (await ask(server.grpc, '/metrics')).text;
  const answered = (text: string): number =>
    Number(/^keychaindb_requests_total\{.*verb="get".*role="proxy".* (\d+)$/m.exec(text)?.[1]);
  let before = 0;
  // A busy process may need longer for its first answer than the others wait.
  await until('each process has answered', async () => {
    before = answered(await metrics());
    return before >= 5;
  });
  for (let n = 0; n < 4; n += 1) await ask(server.grpc, '/v1/keys/key');
  for (let n = 0; n < 2; n += 1) {
    const text = await metrics();
    t.equal(answered(text), before + 4, 'the requests of both workers');
    t.match(text, /^keychaindb_revision\{.*role="node".* \d+$/m);
    t.match(text, /^keychaindb_raft_term\{.*role="coordinator".* \d+$/m);
  }
});

t.test('status is that of the cluster, and a log level that of the whole server', async (t) => {
  await until('the cluster is healthy', async () => {
    const { text } = await ask(server.grpc, '/v1/status');
    const { healthy, nodes } = JSON.parse(text) as StatusReport;
    return healthy && nodes.length === 3;
  });
  const other = lab.client({ endpoints: [lab.named('server-3').grpc] });
  t.match(await other.setLogLevel('debug', 'server-1'), { before: 'info' });
  for (let n = 0; n < 4; n += 1) await ask(server.grpc, '/v1/keys/key');
  const lines = lab.log('server-1').split('\n');
  for (const instance of ['server-1/1', 'server-1/2']) {
    const isOf = (line: string): boolean => line.includes(`"instance":"${instance}"`);
    t.ok(lines.some((line) => isOf(line) && line.includes('"msg":"answered"')));
  }
  t.match(await client.setLogLevel('info', ''), { before: 'debug' });
});

t.test('a worker that dies is replaced, and its server stays in the chain', async (t) => {
  const { epoch } = await client.members();
  const [victim = 0, other] = workersOf('server-1');
  process.kill(victim, 'SIGKILL');
  await until('it is replaced', async () => {
    // A connection that was on its way to the worker is lost with it.
    const read = (): Promise<readonly string[]> => readTraced().catch(() => []);
    const now = new Set((await read()).concat(await read()));
    return now.size === 3 && !workersOf('server-1').includes(victim);
  });
  t.ok(workersOf('server-1').includes(other ?? 0));
  t.equal((await lab.client().members()).epoch, epoch);
});

t.test('servers restart one after the other, and no request fails', async (t) => {
  const endLoad = await startLoad(lab, { readsPerSecond: 100, writesPerSecond: 40, keys: 40 });
  for (const id of ['server-1', 'server-2']) {
    const workers = workersOf(id);
    t.equal(workers.length, 2);
    lab.signal(id, 'SIGTERM');
    // A service manager sends the signal to all processes of a server.
    if (id === 'server-2') for (const pid of workers) process.kill(pid, 'SIGTERM');
    await lab.gone(id);
    t.notOk(workers.some(isRunning), 'workers end before their server');
    // The node may serve before the workers listen.
    await lab.launch(id);
    await lab.serving(ids);
  }
  await endLoad(t);
});

t.test('workers end when their server is gone', async () => {
  const workers = workersOf('server-3');
  await lab.kill('server-3');
  await until('they are gone', () => !workers.some(isRunning));
});
