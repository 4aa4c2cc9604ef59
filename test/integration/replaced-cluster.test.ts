import t from 'tap';
import { clientFor, planLab } from '../support/labs.js';
import { refusal } from '../support/refusal.js';

/* A client fails over to another cluster, whose revision has passed that of its own. */

t.test('a watch does not resume in another cluster, and a live map loads its keys', async (t) => {
  const [old, other] = [await planLab(t, { count: 1 }), await planLab(t, { count: 1 })];
  await Promise.all([old.launch(), other.launch()]);
  for (const name of 'abcd') await other.clientOf('s1').put(`routes/${name}`, '1');
  const endpoints = [old, other].map((lab) => lab.named('s1').grpc);
  const options = { endpoints, spreadReads: false, timeoutMs: 30_000 };
  const [client, reader] = [clientFor(t, options), clientFor(t, options)];
  await client.put('routes/old', '1');
  await using live = await client.text('routes/').live();
  await using watch = client.watch({ prefix: 'routes/' });
  await watch.ready();
  const { revision } = await reader.range({ prefix: 'routes/' });
  await old.kill('s1');

  const foreign = /is of cluster \w+, and the endpoint now serves cluster/;
  const first = (changes: AsyncIterable<unknown>) => changes[Symbol.asyncIterator]().next();
  await t.rejects(first(watch), refusal('COMPACTED'));
  await t.rejects(first(reader.watch({ revision: revision + 1 })), foreign, 'after a list');
  await t.resolves(first(reader.watch({ revision: 2 })), 'the client knows the new cluster now');
  await live.until((map) => map.has('d'));
  t.same([...live.keys()].sort(), [...'abcd']);
});
