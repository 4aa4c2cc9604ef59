import t from 'tap';
import { until } from '../../tools/lab/base/until.js';
import { Relay } from '../../tools/lab/processes/relay.js';
import { clientFor, planLab } from '../support/labs.js';

t.test('a write whose answer is lost while users are enabled runs once', async (t) => {
  const lab = await planLab(t, { count: 1 });
  await lab.launch();
  const admin = lab.client({ timeoutMs: 30_000 });
  await admin.auth.addUser('root', 'secret');
  await admin.auth.grantRole('root', 'root');
  const relay = await Relay.listen(lab.named('s1').grpc);
  t.teardown(() => relay.close());
  const login = { user: 'root', password: 'secret', timeoutMs: 30_000, spreadReads: false };
  const client = clientFor(t, { endpoints: [relay.address], ...login });
  await client.put('before', '');

  // The answer waits in the relay for long enough to be dropped.
  relay.delay(500);
  const written = client.put('key', 'value');
  const { revision } = await until('it is applied', async () => (await admin.get('key')) ?? false);
  const frozen = [...relay.connections];
  for (const connection of frozen) connection.freeze();
  await admin.auth.enable();
  relay.delay(0);
  for (const connection of frozen) connection.close();
  t.match(await written, { revision });
  t.match(await client.get('key'), { revision, version: 1 });
});
