import { join } from 'node:path';
import t from 'tap';
import { Lab } from '../../tools/lab/processes/cluster.js';
import { Operated } from '../support/operated.js';
import { testDir } from '../support/test-dir.js';

t.test(
  'status and `archive snapshot` find the shipper before a tail without --archive',
  async (t) => {
    const lab = await Lab.plan({ count: 3 });
    const cluster = new Operated(t, lab);
    lab.named('s1').flags = ['--archive', join(testDir(t), 'archive'), '--archive-plain'];
    await lab.launch();
    await cluster.isHealthy(t, lab.ids);
    await lab.kill('s2', 'SIGTERM');
    await lab.launch('s2');
    await cluster.isHealthy(t, lab.ids);
    const { revision } = await cluster.client('s2').put('after', '');
    const report = await lab.status('s2', ({ archive }) => Number(archive?.revision) >= revision);
    t.equal(report.archive?.shipper, 's1');
    t.match(
      report.problems.find(({ id }) => id === 's2'),
      { message: 's2 runs without --archive' },
    );
    t.match(await cluster.run(['s2'], 'archive', 'snapshot'), { code: 0 });
    await lab.killAll();
  },
);
