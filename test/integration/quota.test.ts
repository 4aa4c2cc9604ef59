import { randomBytes } from 'node:crypto';
import { statSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { patientFlags, startLab } from '../support/labs.js';

/* A cluster reaches its quota, and recovers as etcd's manual describes it. */

const quotaBytes = 2 << 20;
const lab = await startLab(t, {
  servers: 3,
  args: [...patientFlags, '--quota-backend-bytes', `${quotaBytes}`],
});
const client = lab.client();
const { dataDir } = lab.named('server-2');
const value = (): Uint8Array => randomBytes(256 << 10);

const etcd = <Json = Record<string, unknown>>(path: string, body = {}) =>
  lab.json<Json>('server-2', `/v3/${path}`, body);

t.test('status has the vitals of each node, and each has a reserve', async (t) => {
  await client.put('first', 'write');
  const { nodes } = await lab.status('server-2', ({ nodes }) => nodes.every((n) => n.syncMs));
  for (const node of nodes) {
    t.ok(
      0 < Number(node.diskFreeBytes) && Number(node.diskFreeBytes) <= Number(node.diskTotalBytes),
    );
    t.ok(Number(node.storeBytes) > 0);
    t.ok(Number(node.uptimeMs) > 0 && Number(node.residentBytes) > 10e6);
  }
  t.ok(statSync(join(dataDir, 'node', 'reserve')).size >= 1 << 20);
});

t.test('at the quota, puts and grants are refused, and all else goes on', async (t) => {
  const { ID } = await etcd('lease/grant', { TTL: 600 });
  for (let i = 0; i < 7; i += 1) await client.put(`data/${i}`, value());
  await t.rejects(client.put('data/more', value()), {
    reason: 'DISK_FULL',
    message: /quota of 2097152/,
  });
  const exceeded = { message: 'etcdserver: mvcc: database space exceeded' };
  t.match(await etcd('kv/put', { key: btoa('data/more'), value: btoa('x') }), exceeded);
  t.match(await etcd('lease/grant', { TTL: 600 }), exceeded);
  t.match(await etcd('lease/keepalive', { ID }), { result: { TTL: '600' } });
  t.match(await etcd('kv/range', { key: btoa('data/0'), keys_only: true }), { count: '1' });
  const { problems } = await lab.status(
    'server-2',
    ({ noSpace, problems }) => noSpace !== '' && problems[0]?.kind === 'no-space',
  );
  t.match(problems, [{ kind: 'no-space', message: /--quota-bytes/ }]);
  t.match(await etcd('maintenance/alarm'), { alarms: [{ alarm: 'NOSPACE' }] });
  t.match(await etcd('maintenance/status'), {
    errors: [/alarm:NOSPACE/],
    dbSizeQuota: `${quotaBytes}`,
  });
  t.match(await lab.metrics('server-2'), /^etcd_server_quota_backend_bytes.* 2097152$/m);
  t.match(await etcd('maintenance/alarm', { action: 'ACTIVATE' }), {
    message: /cannot be activated/,
  });
});

t.test('after a deletion and a compaction the alarm ends, and writes resume', async (t) => {
  const range = { key: btoa('data/'), range_end: btoa('data0') };
  const { header } = await etcd<{ header: { revision: string } }>('kv/deleterange', range);
  await t.rejects(client.put('data/more', 'x'), /quota/, 'history still counts');
  await etcd('kv/compaction', { revision: header.revision });
  t.notOk((await etcd('maintenance/alarm', { action: 'DEACTIVATE', alarm: 'NOSPACE' }))['message']);
  await lab.status('server-2', ({ healthy }) => healthy);
  t.notOk((await etcd('maintenance/alarm'))['alarms']);
  await t.resolves(client.put('data/more', value()));
});
