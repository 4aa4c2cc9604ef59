/* test/long/kubernetes has the whole control plane, and kills each server. */
import { join } from 'node:path';
import t from 'tap';
import { servingIds } from '../../tools/lab/processes/cluster.js';
import { filesOf } from '../../tools/lab/processes/command-lines.js';
import { ControlPlane } from '../../tools/lab/programs/control-plane.js';
import { startSecureServers, urlsOf } from '../../tools/lab/programs/secure-servers.js';
import { needs, programPath } from '../support/programs.js';

const configMaps = '/api/v1/namespaces/default/configmaps';

t.test(
  "Kubernetes' API server loses no write when the head is killed",
  needs('kube-apiserver'),
  async (t) => {
    const lab = await startSecureServers();
    const plane = await ControlPlane.create({
      dir: join(lab.dir, 'kubernetes'),
      urls: urlsOf(lab),
      tls: filesOf(lab, 'app'),
      pathOf: programPath,
    });
    t.teardown(() => plane.stop().then(() => lab.stop()));
    await plane.startApiServer();
    const names = async () => (await plane.list(configMaps)).map(({ metadata }) => metadata.name);
    const grows = async (): Promise<void> => {
      let before: number | undefined;
      await plane.until('ten more writes', async () => {
        const { length } = await names();
        before ??= length;
        return length >= before + 10;
      });
    };
    const { acknowledged } = await plane.writeDuring('kill', async () => {
      await grows();
      const [head = ''] = servingIds(await lab.serving(lab.ids));
      await lab.kill(head);
      await lab.serving(lab.ids.filter((id) => id !== head));
      await grows();
    });
    t.ok(acknowledged.length >= 10, `${acknowledged.length} writes were acknowledged`);
    const stored = await names();
    t.same(
      acknowledged.filter((name) => !stored.includes(name)),
      [],
    );
  },
);
