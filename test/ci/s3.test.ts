/* test/long/archive-s3 has outages, retention and refused credentials. */
import t from 'tap';
import {
  archived,
  loseAll,
  planArchived,
  restoreFirst,
  useArchiveKey,
} from '../../tools/lab/archive/servers.js';
import { startS3Server } from '../../tools/lab/programs/s3-server.js';
import { needs, programPath } from '../support/programs.js';
import { testDir } from '../support/test-dir.js';

t.test('a lost server is restored from a real S3 server', needs('weed'), async (t) => {
  useArchiveKey(testDir(t));
  const s3 = await startS3Server(programPath('weed'));
  t.teardown(() => s3.stop());
  const url = 's3://bucket/cluster';
  const lab = await planArchived(url, { count: 1 });
  t.teardown(() => lab.stop());
  await lab.launch();
  const before = lab.client({ timeoutMs: 60_000 });
  for (const key of ['a', 'b', 'gone']) await before.put(key, `value of ${key}`);
  await archived(lab, (await before.delete('gone')).revision);
  await loseAll(lab);
  await restoreFirst(lab, url);
  await lab.launch();
  const { entries } = await lab.client({ timeoutMs: 60_000 }).range({ prefix: '' });
  t.same(
    entries.map(({ value }) => `${Buffer.from(value)}`),
    ['value of a', 'value of b'],
  );
});
