import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { valueBytesCeiling } from '../../src/base/limits.js';
import { EtcdClient } from '../../tools/lab/etcd-api/client.js';
import { Lab } from '../../tools/lab/processes/cluster.js';
import { restoredLab, runVerb } from '../../tools/lab/processes/restored.js';

interface Event {
  readonly kv: { readonly value: Buffer };
  readonly prev_kv?: { readonly value: Buffer };
}

t.test('the largest values pass every path of a cluster', { timeout: 300_000 }, async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'keychaindb-large-values-'));
  const flags = [`--max-request-bytes=${valueBytesCeiling}`, '--detection-ms=5000'];
  const lab = await Lab.found({ dir, flags });
  t.teardown(() => lab.stop().then(() => rmSync(dir, { recursive: true })));
  const etcd = new EtcdClient(lab.named('s2').grpc);
  t.teardown(() => etcd.close());
  const key = Buffer.from('large');
  const made = (): Buffer => randomBytes(valueBytesCeiling - 100);
  const [first, second, third] = [made(), made(), made()];

  const watch = etcd.open('Watch');
  watch.send({ create_request: { key, prev_kv: true } });
  await watch.read(1);
  t.notOk((await etcd.call('Put', { key, value: first }))['error']);
  await watch.read(1);
  await lab.kill('s3');
  const success = [{ request_put: { key, value: second, prev_kv: true } }];
  t.notOk((await etcd.call('Txn', { success }))['error'], 'a transaction with the previous value');
  const [{ events }] = (await watch.read(1)) as unknown as [{ events: [Event] }];
  t.ok(events[0].kv.value.equals(second) && events[0].prev_kv?.value.equals(first), 'a watch');
  watch.cancel();

  await lab.launch('s3');
  await lab.serving(lab.ids, 90_000);
  const own = lab.client({ timeoutMs: 60_000 });
  t.ok(second.equals((await own.get(key, { node: 's3' }))?.value ?? key), 'a member catches up');
  await own.put(key, third);
  const backup = join(dir, 'backup');
  await runVerb('snapshot', 'save', backup, `--endpoints=${lab.named('s1').grpc}`);
  const restored = await restoredLab(backup, dir, 2);
  t.teardown(() => restored.stop());
  const found = await restored.client({ timeoutMs: 60_000 }).get(key, { node: 'restored-2' });
  t.ok(third.equals(found?.value ?? key), 'a backup, and a state transfer');
});
