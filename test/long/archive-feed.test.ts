import { globSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { atOnce } from '../../src/base/sequences.js';
import { parseSegment } from '../../src/copy/archive/layout.js';
import {
  archived,
  loseAll,
  planArchived,
  restoreFirst,
  useArchiveKey,
} from '../../tools/lab/archive/servers.js';
import type { Lab } from '../../tools/lab/processes/cluster.js';
import { runVerb } from '../../tools/lab/processes/restored.js';
import { Feed } from '../support/feed.js';
import { patientFlags } from '../support/labs.js';
import { testDir } from '../support/test-dir.js';

const dir = testDir(t);
useArchiveKey(dir);

async function launch(t: Test, name: string, count: number) {
  const url = join(dir, name);
  const lab = await planArchived(url, { count, flags: [...patientFlags] });
  t.teardown(() => lab.stop());
  await lab.launch();
  await archived(lab, 1);
  return { lab, url, client: lab.client({ timeoutMs: 60_000 }) };
}

function reach(lab: Lab): readonly string[] {
  return ['--endpoints', lab.ids.map((id) => lab.named(id).grpc).join(), '--timeout=60s'];
}

function auditFrom(lab: Lab, revision: number): readonly string[] {
  return ['', '--prefix', '--authors', '--revision', `${revision}`, ...reach(lab)];
}

t.test(
  'a collector gets each revision once, through compactions, failovers and restarts',
  async (t) => {
    const { lab, url, client } = await launch(t, 'collected', 3);
    const [written, collected]: [string[], string[]] = [[], []];
    let [newest, stderr] = [1, ''];
    const write = async (): Promise<void> => {
      await atOnce(Array(200).keys(), 8, async (at) => {
        const value = `${newest} ${at}`;
        const { revision } = await client.put(`key/${at % 20}`, value);
        written[revision - 2] = `${revision} ${value}`;
      });
      newest = written.length + 1;
      await client.compact(newest);
    };
    const resume = (): Feed =>
      new Feed(t, auditFrom(lab, collected.length + 2), (line, revision) => {
        const [{ value, author }] = JSON.parse(line).changes;
        collected.push(`${revision} ${author.address && atob(value)}`);
      });
    for (const place of [0, -1, 0]) {
      await write();
      const feed = resume();
      await feed.until(() => feed.revision > 0);
      const victim = (await client.members()).members.at(place)?.id ?? '';
      await Promise.all([write(), lab.kill(victim)]);
      // A stopped collector falls behind two compactions.
      process.kill(feed.pid, 'SIGSTOP');
      await write();
      lab.start(victim);
      await lab.ready();
      await write();
      process.kill(feed.pid, 'SIGCONT');
      await Promise.all([feed.reaches(newest).then(() => feed.kill()), write()]);
      stderr += feed.stderr;
    }
    await (await resume().reaches((await client.put('key/0', 'end')).revision)).kill();
    t.strictSame(collected, [...written, `${newest + 1} end`]);
    t.match(stderr, 'reading the archive');
    t.comment(
      `${collected.length} revisions, ${stderr.split('reading the').length - 1} returns to the archive`,
    );

    const segments = globSync(join(url, 'v1/*/log/*/*')).flatMap(
      (name) => parseSegment(name) ?? [],
    );
    const middle = segments.filter(({ last }) => last.revision >= newest / 2);
    const index = Math.min(...middle.map(({ last }) => last.index));
    for (const { name, first, last } of segments)
      if (first <= index && index <= last.index) rmSync(name);
    const feed = new Feed(t, auditFrom(lab, 2));
    t.equal(await feed.ended, 1);
    t.match(
      feed.stderr,
      new RegExp(`has a gap, and lacks (the )?revisions? ${feed.revision + 1}\\b`),
    );
    const next = Number(/--revision (\d+)/.exec(feed.stderr)?.[1]);
    const { lines } = await new Feed(t, auditFrom(lab, next)).reaches(newest + 1);
    t.equal(lines.length, newest + 2 - next);
    await loseAll(lab);
  },
);

t.test(
  'a feed waits for an archive that is behind, and stops at a restore that went back',
  async (t) => {
    const { lab, url, client } = await launch(t, 'restored', 1);
    const put = async (value: string) =>
      (await lab.client({ timeoutMs: 60_000 }).put('a', value)).revision;
    await archived(lab, await put('1'));
    const mounted = `${url}-mounted`;
    renameSync(url, mounted);
    await put('2');
    await client.compact(await put('3'));
    const waiting = new Feed(t, [...auditFrom(lab, 2), '--archive', mounted]);
    await waiting.until(() => waiting.stderr.includes('waiting until the archive has revision 3'));
    await waiting.kill();
    renameSync(mounted, url);
    const feed = await new Feed(t, auditFrom(lab, 2)).reaches(4);

    const restore = async (...flags: readonly string[]): Promise<void> => {
      await loseAll(lab);
      await restoreFirst(lab, url, ...flags);
      await lab.launch();
    };
    await archived(lab, 4);
    await restore();
    const kept = await put('4');
    const lost = await put('5');
    await feed.reaches(lost);
    t.equal(feed.lines.length, 5, 'the bump of a restore is no gap');
    await archived(lab, lost);
    await restore('--to-revision', `${kept}`);
    const last = await put('6');
    t.equal(await feed.ended, 1);
    t.match(feed.stderr, `went back to revision ${kept}, and gave up revision ${lost}`);
    const next = Number(/--revision (\d+)/.exec(feed.stderr)?.[1]);
    t.equal((await new Feed(t, auditFrom(lab, next)).reaches(last)).lines.length, 1);

    const again = new Feed(t, auditFrom(lab, 2));
    t.equal(await again.ended, 1);
    const timeline = /--timeline (\S+)/.exec(again.stderr)?.[1] ?? '';
    const abandoned = new Feed(t, [...auditFrom(lab, lost), '--timeline', timeline]);
    t.equal(await abandoned.ended, 0);
    t.strictSame(abandoned.lines, feed.lines.slice(-1));
    const { stdout } = await runVerb('history', 'a', ...reach(lab));
    t.equal(stdout.match(/\d$/gm)?.join(), '6,4,3,2,1');
    await loseAll(lab);
  },
);

function residentMiB(pid: number): number {
  return Number(/VmRSS:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) / 1_024;
}

/** The resident size also counts garbage, so a second feed reports what it holds after a collection. */
const liveMemoryProbe = [
  '--expose-gc',
  '--import',
  `data:text/javascript,setInterval(() => {
    gc();
    gc();
    const { heapUsed, external } = process.memoryUsage();
    console.error('live', (heapUsed + external) >> 20);
  }, 500)`,
];
/** The program, and 16 segments of up to 4 MiB that are read ahead. The archived changes alone have more. */
const liveMiBMax = 110;

t.test("a feed's memory stays level over a million changes", async (t) => {
  const { lab, client } = await launch(t, 'million', 1);
  const [revisions, value] = [100_000, 'x'.repeat(100)];
  await atOnce(Array(revisions).keys(), 64, async (at) => {
    const keys = Array.from({ length: 10 }, (_, n) => `key/${(10 * at + n) % 10_000}`);
    const { revision } = await client.txn({ success: keys.map((put) => ({ put, value })) });
    if (at % 20_000 === 0) await client.compact(revision);
  });
  await client.compact(revisions + 1);
  await archived(lab, revisions + 1);
  let count = 0;
  const began = performance.now();
  const feed = await new Feed(t, auditFrom(lab, 2), () => (count += 1)).reaches(revisions + 1);
  const rate = Math.round(1e9 / (performance.now() - began));
  t.comment(`${rate} changes a second, ${Math.round(residentMiB(feed.pid))} MiB resident`);
  t.equal(count, revisions);

  const probed = new Feed(t, auditFrom(lab, 2), () => undefined, liveMemoryProbe);
  const { stderr } = await probed.reaches(revisions + 1);
  const samples = [...stderr.matchAll(/^live (\d+)$/gm)].map(([, mib]) => Number(mib));
  t.comment(`MiB after garbage collections: ${samples}`);
  t.ok(samples.length > 0 && Math.max(...samples) < liveMiBMax);
  await loseAll(lab);
});

t.test('a namespace of 10,000 objects returns from the archive', async (t) => {
  const { lab, client } = await launch(t, 'large', 3);
  const objectOf = (kind: string, metadata: object) =>
    JSON.stringify({ kind, metadata, spec: 'x'.repeat(4_000) });
  for (const namespace of ['shop', 'shop-old']) {
    await client.put(
      `/registry/namespaces/${namespace}`,
      objectOf('Namespace', { uid: namespace }),
    );
    await atOnce(Array(101).keys(), 4, async (group) => {
      const owner = { uid: `${namespace} ${group}`, name: `${group}` };
      const pods = Array.from({ length: 98 }, (_, at) => ({
        put: `/registry/pods/${namespace}/${group}-${at}`,
        value: objectOf('Pod', { uid: `${owner.uid} ${at}`, ownerReferences: [owner] }),
      }));
      const set = {
        put: `/registry/replicasets/${namespace}/${group}`,
        value: objectOf('ReplicaSet', owner),
      };
      await client.txn({ success: [set, ...pods] });
    });
  }
  await client.txn({ success: [{ deleteRange: { prefix: '/registry/' } }] });
  const { revision } = await client.put('tick', '');
  await client.compact(revision);
  await archived(lab, revision);
  const began = performance.now();
  const { stderr } = await runVerb('undo', '--namespace', 'shop', ...reach(lab));
  const previewed = performance.now();
  await runVerb(...(/To write this: .*? (undo .*)/.exec(stderr)?.[1]?.split(' ') ?? []));
  t.comment(
    `preview ${Math.round(previewed - began)} ms, --apply ${Math.round(performance.now() - previewed)} ms`,
  );
  t.equal((await client.range({ prefix: '/registry/', limit: 1, count: true })).count, 10_000);
  await loseAll(lab);
});
