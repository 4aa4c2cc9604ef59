import t from 'tap';
import { Installer } from '../../src/chain/store/install.js';
import { CommitChanges } from '../../src/chain/store/node-log.js';
import { watermarkKey } from '../../src/chain/store/node-store.js';
import { VersionStore } from '../../src/chain/store/version-store.js';
import { openLog } from '../../src/log/open-log.js';
import { MemoryEngine } from '../../tools/lab/base/memory-engine.js';

const fatal = (error: unknown): void => {
  throw error;
};

t.test('R17: what was committed before a snapshot comes is not stored over it', async (t) => {
  const { log } = await openLog({ engine: new MemoryEngine(), fatal });
  const versions = new VersionStore(log, { cacheBytes: 0 });
  const changes = new CommitChanges(log, versions);
  const key = Buffer.from('key');
  const version = {
    revision: 1,
    index: 1,
    value: Buffer.from('old'),
    createRevision: 1,
    version: 1,
    replaced: undefined,
  };
  changes.object(key, version);
  changes.committed(
    { watermark: { generation: 1, index: 1 }, historyFrom: 1, committedRevision: 0 },
    0,
  );
  const installer = new Installer({
    log,
    forget: () => changes.forgetAll(),
    give: () => undefined,
    now: () => 0,
    versions,
    failed: (why) => t.fail(why),
  });
  const at = { generation: 2, index: 9 };
  const base = {
    at,
    chunks: 1,
    objects: 0,
    sessions: 0,
    time: 0,
    stateHash: '',
    revision: 0,
    epochRanges: [],
  };
  installer.begin(1, base);
  await changes.stored();
  await installer.close();
  t.equal(await log.get(watermarkKey), undefined);
  t.equal(versions.index.live.keys, 0);
});
