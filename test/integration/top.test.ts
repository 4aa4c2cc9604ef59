import t from 'tap';
import type { TopReport } from '../../src/telemetry/top-report.js';
import { until } from '../../tools/lab/base/until.js';
import { ask } from '../support/asking.js';
import { runCommand } from '../support/commands.js';
import { patientFlags, startLab } from '../support/labs.js';

const lab = await startLab(t, { servers: 3, args: [...patientFlags, '--slow', '1ms'] });
const [first, second] = [lab.named('server-1').grpc, lab.named('server-2').grpc];

t.test('top adds up both APIs of all servers, and names a server that is down', async (t) => {
  await lab.client({ endpoints: [first] }).put('ours/key', 'secret-value');
  const body = JSON.stringify({ key: btoa('theirs/key'), value: btoa('secret'.repeat(1_000)) });
  await until('the put succeeds', async () => {
    return (await ask(second, '/v3/kv/put', { method: 'POST', body })).status === 200;
  });
  lab.signal('server-3', 'SIGKILL');
  let report: TopReport | undefined;
  await until('two servers answer', async () => {
    const { status, text } = await ask(first, '/v1/top?by=bytes');
    report = status === 200 ? (JSON.parse(text) as TopReport) : undefined;
    return report?.servers.length === 2;
  });
  t.has(report, {
    clients: [{ address: '127.0.0.1' }],
    prefixes: [{ prefix: 'theirs/' }, { prefix: 'ours/' }],
    servers: [{ id: 'server-2' }, { id: 'server-1' }],
    silent: [{ process: 'server-3' }],
  });
  const { stdout, stderr } = await runCommand(['top', '--endpoints', first, '--timeout', '60s']);
  t.match(stdout, /^ours\/ /m);
  t.match(stderr, /server-3 is not counted/);
  t.notMatch(lab.log('server-1') + lab.log('server-2'), /secret/);
});
