import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { recordBase } from '../../src/chain/store/base.js';
import { revisionAtTime } from '../../src/chain/store/entry-of-revision.js';
import { SnapshotBase } from '../../src/gen/keychaindb/v1/log.js';
import { encodeBlock, payloadChecksum } from '../../src/log/block.js';
import { openLog } from '../../src/log/open-log.js';
import { MemoryEngine } from '../../tools/lab/base/memory-engine.js';

t.test('a time gives the revision of the newest committed entry until then', async (t) => {
  const { log, records } = await openLog({
    engine: new MemoryEngine(),
    fatal: (e) => t.fail(String(e)),
  });
  const rest = { generation: 1, request: undefined, trace: noBytes, isGroup: false };
  const content = { payload: noBytes, checksum: payloadChecksum(noBytes) };
  for (const times of [[10], [20, 20], [30, 40, 50], [50], [60]]) {
    const entries = times.map((at, place) => {
      const index = log.last.index + 1 + place;
      return { ...rest, ...content, at, index, revision: 100 + index };
    });
    log.append([encodeBlock({ chainId: 1, previous: log.last, entries })]);
  }
  const at = (...times: number[]) =>
    Promise.all(times.map((time) => revisionAtTime({ log, records }, 7, time)));
  t.same(await at(10, 19, 20, 45, 50, 99), [101, 101, 103, 105, 107, 107]);
  await t.rejects(at(9), { reason: 'COMPACTED', message: /begins at 1970-01-01T00:00:00.010Z/ });

  const through = { generation: 1, index: 3 };
  const base = { ...SnapshotBase.decode(noBytes), at: through, time: 20, revision: 103 };
  records.write(recordBase({ base, records: [] }, undefined, 1), { sync: true });
  log.drop(through);
  t.same(await at(20, 29, 30), [103, 103, 104], 'the checkpoint stands for the dropped entries');
  await t.rejects(at(19), { reason: 'COMPACTED', message: /00.020Z/ });
});
