import { firstValueFrom, Subject } from 'rxjs';
import t, { type Test } from 'tap';
import { emptyLedger } from '../../src/chain/ledger/fold.js';
import { chunkOf } from '../../src/chain/store/base.js';
import { Installer } from '../../src/chain/store/install.js';
import { CommitChanges } from '../../src/chain/store/node-log.js';
import { watermarkKey } from '../../src/chain/store/node-store.js';
import { VersionStore } from '../../src/chain/store/version-store.js';
import { put } from '../../src/log/engine/engine.js';
import { rangeOfPrefix, versionPrefix } from '../../src/log/engine/keys.js';
import { openLog } from '../../src/log/open-log.js';
import { MemoryEngine } from '../../tools/lab/base/memory-engine.js';

const fatal = (error: unknown): void => {
  throw error;
};

/** A store that has committed one key. */
async function committed(t: Test) {
  const { log, records } = await openLog({ engine: new MemoryEngine(), fatal });
  const versions = new VersionStore({ log, records }, { cacheBytes: 0 });
  const changes = new CommitChanges(records, versions);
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
    {
      ...emptyLedger(),
      watermark: { generation: 1, index: 1 },
      historyFrom: 1,
      committedRevision: 0,
    },
    0,
  );
  const inputs = new Subject<void>();
  const installer = new Installer({
    log,
    records,
    forget: () => changes.forgetAll(),
    give: () => inputs.next(),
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
  return { log, records, versions, changes, installer, base, inputs };
}

t.test('R17: what was committed before a snapshot comes is not stored over it', async (t) => {
  const { records, versions, changes, installer, base } = await committed(t);
  installer.begin(1, base);
  await changes.stored();
  await installer.close();
  t.equal(await records.get(watermarkKey), undefined);
  t.equal(versions.index.live.keys, 0);
});

t.test('R17: the old versions are gone before the first chunk is stored', async (t) => {
  const { records, changes, installer, base, inputs } = await committed(t);
  const countVersions = async () => {
    let count = 0;
    for await (const page of records.sealedPages(rangeOfPrefix(versionPrefix)))
      count += page.length;
    return count;
  };
  records.write([put(Buffer.concat([versionPrefix, Buffer.from('key')]), Buffer.from('old'))], {
    sync: false,
  });
  await changes.stored();
  t.equal(await countVersions(), 1);
  installer.begin(1, base);
  installer.store(1, chunkOf(base.at, 0, true, []));
  await firstValueFrom(inputs);
  t.equal(await countVersions(), 0);
});
