import { globSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { parseSegment } from '../../src/copy/archive/layout.js';
import { until } from '../../tools/lab/base/until.js';
import { runCommand } from '../support/commands.js';
import { Feed } from '../support/feed.js';
import { startLab } from '../support/labs.js';

/* `watch` and `history` on a real server whose history is compacted. */

const lab = await startLab(t, { servers: 1, hasArchive: true });
const client = lab.client();
const asClient = ['--endpoints', lab.named('server-1').grpc, '--timeout', '60s'];
const watch = (t: Test, words: string) => new Feed(t, [...words.split(' '), ...asClient]);
const history = (words: string) => runCommand(['history', ...words.split(' '), ...asClient]);
const archived = (revision: number) =>
  lab.status('server-1', ({ archive }) => Number(archive?.revision) >= revision);

await archived(1);
const { id: lease } = await client.leases.grant(600);
for (let part = 0; part < 11; part += 1) {
  const keys = Array.from({ length: 100 }, (_, at) => `big/${1_000 + 100 * part + at}`);
  await client.txn({ success: keys.map((put) => ({ put, value: put })) });
}
await archived((await client.put('app/held', 'secret', { lease })).revision);
const time = new Date(Date.now() + 1).toISOString();
await until('the clock goes on', async () => Date.now() > Date.parse(time));
const { revision: alone } = await client.put('app/mode', 'secret');
await archived(alone);
await client.txn({
  success: [{ deleteRange: { prefix: 'big/' } }, { put: 'big/1001', value: 'x' }],
});
await client.leases.revoke(lease);
await client.delete('app/mode');
const { revision: newest } = await client.put('big/1000', 'again');

t.test('the archive gives the same lines as the cluster, and the feed goes on live', async (t) => {
  const all = ' --prefix --revision 1 --authors';
  const feeds = () =>
    Promise.all(
      [all, 'big/100 --prefix --revision 5'].map((words) => watch(t, words).reaches(newest)),
    );
  const histories = () =>
    Promise.all(
      ['big/1000', 'big/1001', 'app/mode'].map(
        async (key) => (await history(`${key} -o json`)).stdout,
      ),
    );
  const [live, versions] = [(await feeds()).map(({ lines }) => [...lines]), await histories()];
  await client.compact(newest);
  const later = await feeds();
  t.strictSame(
    later.map(({ lines }) => lines),
    live,
  );
  t.equal(live[0]?.length, newest - 1);
  t.match(later[0]?.stderr, `reading the archive ${join(lab.dir, 'archive')}`);
  t.strictSame(await histories(), versions);
  t.equal((await history('big/1000 --limit 2 -o json')).stdout, versions[0]?.replace(/.*\n$/, ''));
  await later[0]?.reaches((await client.put('later', '')).revision);
  t.equal(later[0]?.lines.length, newest);
});

t.test('--since begins at a time, and --keys-only prints no value', async (t) => {
  const { lines } = await watch(t, ` --prefix --since ${time} --keys-only`).reaches(newest);
  t.match(lines[0], `{"revision":"${alone}"`);
  t.notMatch(lines.join(), /"value":"[^"]/);
  t.match((await watch(t, ' --prefix --since 9d').reaches(2)).lines[0], '{"revision":"2"');
});

t.test('a feed that cannot use the archive says why', async (t) => {
  const previous = watch(t, 'app/mode --revision 2 --previous');
  t.equal(await previous.ended, 1);
  t.match(previous.stderr, /no previous values/);
  const [here, away] = [join(lab.dir, 'archive'), join(lab.dir, 'away')];
  renameSync(here, away);
  try {
    const lost = watch(t, 'app/mode --revision 2');
    t.equal(await lost.ended, 1);
    t.match(lost.stderr, /^COMPACTED: .*--archive says where/m);
    t.match(await history('big/1000'), {
      code: 0,
      stdout: /again/,
      stderr: /--archive says where/,
    });
    await watch(t, `app/mode --revision 2 --archive ${away}`).reaches(alone);
  } finally {
    renameSync(away, here);
  }
});

t.test('at a lost object the feed exits with 1, and names the gap', async (t) => {
  const names = globSync(join(lab.dir, 'archive/v1/*/log/*/*'));
  const lost = names.sort().find((name) => parseSegment(name)?.last.revision === alone) ?? '';
  renameSync(lost, join(lab.dir, 'lost'));
  const feed = watch(t, 'app/ --prefix --revision 2');
  t.equal(await feed.ended, 1);
  t.equal(feed.revision, alone - 1);
  t.match(feed.stderr, `lacks revision ${alone}. To go on without them: --revision ${alone + 1}`);
  await watch(t, `app/ --prefix --revision ${alone + 1}`).reaches(newest - 1);
});
