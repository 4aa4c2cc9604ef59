import assert from 'node:assert/strict';
import { setTimeout } from 'node:timers/promises';
import t from 'tap';
import { SeededRandom } from '../../tools/lab/base/seeded-random.js';
import { until } from '../../tools/lab/base/until.js';
import { Pair, revisionOf, type Tool } from '../../tools/lab/move/pair.js';
import { RandomWrites } from '../../tools/lab/move/random-writes.js';
import { needs } from '../support/programs.js';

/* `move` and `import` beside a real etcd, under random writes and kills. RUNS=N sets the runs of each, SEED=N the choices. */

const seed = Number(process.env['SEED'] ?? Math.floor(Math.random() * 2 ** 31));
const runs = Number(process.env['RUNS'] ?? 4);
const options = { ...needs('etcd'), timeout: 120_000 * (runs + 1) };
t.setTimeout(0);

function written(writes: RandomWrites): Promise<unknown> {
  const wanted = writes.acknowledged.length + 3;
  return until('a store takes writes', () => writes.acknowledged.length >= wanted);
}

async function restartLeader(pair: Pair, ofEtcd: boolean): Promise<void> {
  const lab = ofEtcd ? pair.etcd : pair.ours;
  let leader = ofEtcd ? 's1' : ((await lab.client().members()).members[0]?.id ?? 's1');
  for (const id of ofEtcd ? lab.ids : [])
    if (/^etcd_server_is_leader 1/m.test(await lab.metrics(id))) leader = id;
  await lab.kill(leader);
  await lab.launch(leader);
}

t.test(
  `after each switch the stores are equal, and have every write (seed ${seed})`,
  options,
  async (t) => {
    const random = new SeededRandom(seed);
    const pair = await Pair.start({ count: 3 });
    // The way back needs a follower within each TTL.
    const writes = new RandomWrites(random.fork(), [20, 60]);
    t.teardown(() => writes.stop().then(() => pair.stop()));
    const [etcd, ours] = [await pair.client(pair.etcd), await pair.client(pair.ours)];
    writes.start(etcd);
    await written(writes);
    await pair.restore();
    let follower: Tool | undefined;
    for (let run = 0; run < runs; run += 1) {
      const isBack = run % 2 === 1;
      const restartFollower = async (): Promise<void> => {
        assert(follower?.isRunning !== false, follower?.output);
        await follower?.kill();
        follower = await pair
          .move('follow', ...(isBack ? ['--etcd-is-closed'] : []))
          .says(/copying|nothing is copied/);
      };
      const switching = (): Tool => pair.move('switch', `--to=${isBack ? 'etcd' : 'keychaindb'}`);
      // Both stores get writes, unless the operator has closed etcd.
      await writes.stop();
      writes.start(...(isBack ? [ours] : [etcd, ours]));
      await restartFollower();
      await written(writes);

      const first = switching();
      // The fence follows this line.
      await until(
        'the comparison',
        () => /are equal/.test(first.output) || !first.isRunning,
        60_000,
        2,
      );
      await setTimeout(random.int(120));
      const faults = {
        switch: () => first.kill(),
        follower: restartFollower,
        head: () => restartLeader(pair, false),
        leader: () => restartLeader(pair, true),
      };
      // The first run in each direction has all faults.
      const chosen = Object.entries(faults).filter(
        ([name]) => run < 2 || random.chance(name === 'switch' ? 0.6 : 0.25),
      );
      await Promise.all(chosen.map(([, fault]) => fault()));
      let last = first;
      for (let tries = 0; (await last.exited) !== 0; tries += 1) {
        assert(tries < 4, `${last.output}\n${follower?.output}`);
        last = switching();
      }
      // etcd is fenced, or still closed.
      const revision = await until('etcd answers', async () =>
        revisionOf(await etcd.call('Range', { key: Buffer.of(0) })),
      );
      await pair.assertEqualAt(revision);
      writes.open = [etcd, ours];
      await written(writes);
      const acknowledged = [...writes.acknowledged];
      const { kvs } = await (isBack ? etcd : ours).call('Range', {
        key: Buffer.from('once/'),
        range_end: Buffer.from('once0'),
      });
      const present = new Set((kvs as { key: Buffer }[]).map(({ key }) => `${key}`));
      t.same(
        acknowledged.filter((key) => !present.has(key)),
        [],
        `revision ${revision}; killed: ${chosen.map(([name]) => name)}${/earlier switch/.test(last.output) ? '; behind the fence' : ''}`,
      );
      writes.compactsBelow = revision;
    }
  },
);

t.test(`an import that exits with 0 leaves equal stores (seed ${seed})`, options, async (t) => {
  const random = new SeededRandom(seed);
  const pair = await Pair.start({ count: 1 });
  const writes = new RandomWrites(random.fork(), [2, 3_600]);
  t.teardown(() => writes.stop().then(() => pair.stop()));
  writes.compactsBelow = Number.POSITIVE_INFINITY;
  await pair.ours.launch();
  const etcd = await pair.client(pair.etcd);
  const importing = async (): Promise<Tool> => pair.import('--overwrite').says(/copying/);
  for (let run = 0; run < runs; run += 1) {
    writes.start(etcd);
    let tool = await importing();
    while (random.chance(0.4)) {
      await setTimeout(random.int(500));
      await tool.kill();
      tool = await importing();
    }
    await written(writes);
    const mark = writes.acknowledged.at(-1) ?? '';
    const client = pair.ours.client();
    await until('the import follows', async () => (await client.get(mark)) !== undefined);
    await written(writes);
    await writes.stop();
    await tool.kill('SIGINT');
    await tool.exitsWith(0);
    // Each store ends the short leases by its own clock.
    const areEqual = async (): Promise<boolean> => {
      const [theirs, own] = (await pair.keysAt(0)).map((kvs) =>
        JSON.stringify(kvs.map(({ key, value, lease }) => [key, value, lease])),
      );
      return theirs === own;
    };
    await t.resolves(until('the stores are equal', areEqual, 8_000, 500), `run ${run}`);
  }
});
