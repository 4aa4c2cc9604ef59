/* R41 with real Helm: the chart of the previous release is upgraded, and rolled back under a writing client. */
import { join } from 'node:path';
import t from 'tap';
import { version } from '../../src/base/version.js';
import { previous, previousBuild, root } from '../support/release-builds.js';
import { Namespace, run, type Steps, skip, startKubernetes, startWriter } from './chart-cluster.js';

const values = '--set spread.nodes=preferred';

async function releasesOf(store: Namespace): Promise<readonly string[]> {
  return [...new Set((await store.settled(3)).nodes.map((node) => node.version))];
}

const steps: Steps = {
  async 'the previous release is installed'(t, { store }) {
    const chart = join(previousBuild(), 'packaging/helm');
    await store.shell(`helm install keychaindb ${chart} ${values} --set image=previous`);
    t.same(await releasesOf(store), [previous.release]);
    await startWriter(store);
    await store.keychaindb('put gone soon');
  },

  async 'helm upgrade keeps the format'(t, { store }) {
    await store.upgrade(`--set image=keychaindb:${version()}`);
    t.same(await releasesOf(store), [version()]);
    await store.until(
      'the day has begun',
      async () => (await store.settled(3)).format.risesAt !== null,
    );
    await store.keychaindb('del gone');
  },

  async 'helm rollback brings the previous release back'(t, { store }) {
    await store.shell('helm rollback keychaindb');
    t.same(await releasesOf(store), [previous.release]);
    t.notMatch(await store.keychaindb('ls g'), 'gone');
  },
};

t.test('the chart of the previous release', { skip }, async (t) => {
  const images = { previous: previousBuild(), [`keychaindb:${version()}`]: root };
  const cluster = await startKubernetes(t, images);
  await cluster.kubelet.addNode('n1');
  const store = await Namespace.create(cluster, 'store');
  await run(t, steps, { store, shop: store });
});
