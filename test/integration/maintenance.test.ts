import { randomBytes } from 'node:crypto';
import t from 'tap';
import { startLab } from '../support/labs.js';

const urls = 'HTTPS://db.example:2379/, http://10.1.2.3:2379';
const lab = await startLab(t, { servers: 1, env: { KEYCHAINDB_ADVERTISE_CLIENT_URLS: urls } });

const call = <Json>(path: string, body = {}) => lab.json<Json>('server-1', `/v3/${path}`, body);

t.test('the member list has the advertised URLs', async (t) => {
  const { members } = await call<{ members: [{ clientURLs: string[] }] }>('cluster/member/list');
  t.same(members[0].clientURLs.slice(-2), ['https://db.example:2379', 'http://10.1.2.3:2379']);
});

t.test('the disk has its space back when Defragment answers', async (t) => {
  const client = lab.client({ timeoutMs: 30_000 });
  for (let count = 0; count < 20; count += 1) await client.put('large', randomBytes(500_000));
  await client.put('large', 'small');
  const { revision } = await client.put('other', 'small');
  await call('kv/compaction', { revision });
  const before = Number((await call<{ dbSize: string }>('maintenance/status')).dbSize);
  await call('maintenance/defragment');
  const after = Number((await call<{ dbSize: string }>('maintenance/status')).dbSize);
  t.ok(before > 10_000_000 && after < 2_000_000, `${before} bytes, then ${after}`);
});

t.test(
  'a write after the compaction does not keep the values that were deleted last',
  async (t) => {
    const client = lab.client({ timeoutMs: 30_000 });
    for (let count = 0; count < 20; count += 1)
      await client.put(`old/${count}`, randomBytes(500_000));
    const range = { key: btoa('old/'), range_end: btoa('old0') };
    const { header } = await call<{ header: { revision: string } }>('kv/deleterange', range);
    await call('kv/compaction', { revision: header.revision });
    await client.put('other', 'later');
    await call('maintenance/defragment');
    const bytes = Number((await call<{ dbSize: string }>('maintenance/status')).dbSize);
    t.ok(bytes < 2_000_000, `${bytes} bytes`);
  },
);
