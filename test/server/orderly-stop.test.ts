import assert from 'node:assert/strict';
import t from 'tap';
import { KVService } from '../../src/gen/keychaindb/v1/kv.js';
import { ArchivedCluster } from '../copy/archive/archived-cluster.js';

t.test('a server that is told to stop finishes the writes that it has taken', async (t) => {
  const it = await ArchivedCluster.start();
  const { cluster, tail: server } = it;
  const { clients, process } = cluster.of('proxy')[0] ?? {};
  assert(clients !== undefined && process !== undefined);
  server.disk?.slowSyncs(300);
  const puts: Promise<unknown>[] = [];
  // The second write waits until the first is fsynced.
  for (const key of ['a', 'b']) {
    const put = { key: Buffer.from(key), value: Buffer.from('v') };
    process.run(() => puts.push(clients.run(KVService.put.path, put, { timeoutMs: 5_000 })));
    await it.pass(20);
  }
  const answers = Promise.all(puts);
  const exited = new Promise<void>((resolve) => cluster.stop(server, resolve));
  t.match(await it.done(answers), [{ revision: 2 }, { revision: 3 }]);
  await it.done(exited);
});
