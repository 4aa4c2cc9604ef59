/* etcd's API at an upgraded proxy, while all nodes still run a release (src/api/etcd/legacy.ts). */
import t from 'tap';
import { Lab } from '../../tools/lab/processes/cluster.js';
import { mainOf, needsHistory } from '../support/release-builds.js';

interface List {
  readonly header: { readonly revision: string };
  readonly kvs: readonly { readonly value: string }[];
}

for (const release of ['0.2.0', '0.3.0', '0.4.0', '0.5.0'] as const) {
  t.test(`etcd’s reads work with nodes of ${release}`, needsHistory, async (t) => {
    const lab = await Lab.start({ nodes: 1, coordinators: 1, proxies: 1, from: mainOf(release) });
    t.teardown(() => lab.stop());
    const proxy = 'proxy-1';
    await lab.kill(proxy);
    lab.start(proxy);
    const client = lab.client({ timeoutMs: 60_000 });
    const { revision: past } = await client.put('k/b', 'first');
    const { revision: newest } = await client.put('k/a', 'second');
    const post = async <Response>(path: string, body: object): Promise<Response> => {
      const init = { method: 'POST', body: JSON.stringify(body) };
      return (await (await lab.fetch(proxy, `/v3/kv/${path}`, init)).json()) as Response;
    };
    const keys = { key: btoa('k/'), range_end: btoa('k0') };
    const list = async (options: object): Promise<readonly unknown[]> => {
      const { header, kvs } = await post<List>('range', { ...keys, ...options });
      return [Number(header.revision), ...kvs.map(({ value }) => atob(value))];
    };
    t.same(await list({}), [newest, 'second', 'first']);
    t.same(await list({ revision: past }), [newest, 'first'], 'the header has the newest revision');
    t.same(await list({ sort_target: 'MOD', sort_order: 'ASCEND', limit: 1 }), [newest, 'first']);
    t.match(await post('txn', { success: [{ request_range: keys }] }), {
      responses: [{ response_range: { count: '2' } }],
    });
  });
}
