import { join } from 'node:path';
import t from 'tap';
import { foundLoneGroup, registryOf, rethrow } from '../../../src/coordinator/lone-group.js';
import { decodeRegistry } from '../../../src/coordinator/registry/registry-state.js';
import { restoreCluster } from '../../../src/copy/backup/restore-coordinator.js';
import { RocksEngine } from '../../../src/log/engine/rocks-engine.js';
import { openLog } from '../../../src/log/open-log.js';
import { readDurable } from '../../../src/raft/durable-record.js';
import { view } from '../../support/views.js';

t.test('a view from before the first write lets no empty store go on', async (t) => {
  const dir = t.testdir();
  const [from, dataDir] = [join(dir, 'old'), join(dir, 'new')];
  const registry = registryOf({
    ...view(1, 'a', 'b c'),
    clusterId: Buffer.alloc(16, 1),
    minCopies: 2,
    eligible: { stores: [], isNewChain: true },
  });
  await foundLoneGroup({ dir: from, id: 'old', address: 'old:1', registry, time: 0, removed: [] });
  await restoreCluster({ from, dataDir, id: 'new', listen: 'new:1', lossy: true });

  const engine = await RocksEngine.open(dataDir, { readOnly: true });
  const { snapshot } = await readDurable(await openLog({ engine, fatal: rethrow }));
  await engine.close();
  t.equal(snapshot && decodeRegistry(snapshot.state).view.eligible?.isNewChain, false);
});
