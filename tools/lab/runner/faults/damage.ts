/* Damages one file of a stopped server, starts the server as a supervisor would, and compares all servers with a model. */
import { cpSync, existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { everything } from '../../../../src/log/engine/engine.js';
import { checkTables } from '../../../../src/log/engine/store-files.js';
import type { SeededRandom } from '../../base/seeded-random.js';
import type { LabProcess } from '../../processes/cluster.js';
import { call } from '../../processes/members.js';
import type { Run } from '../run/run.js';
import { damageFile, damageKinds } from './damaged-files.js';
import { Model } from './model.js';

/** From the best to the worst. */
const outcomes = ['whole', 'reads refused', 'stays down', 'answers wrongly'] as const;

interface Trial {
  readonly outcome: (typeof outcomes)[number];
  /** What was seen after the damage. */
  readonly story: string;
}

/** A supervisor starts a server so often after the damage, if it has a peer. */
const startsMax = 3;

/** Goes on for as long as the cluster recovers. A sole server may stay down or refuse reads, but must not answer wrongly. */
export async function damage(run: Run): Promise<void> {
  const { lab, random, report } = run;
  const { rounds = 10, seconds = Number.POSITIVE_INFINITY } = run.settings;
  const deadline = performance.now() + 1_000 * seconds;
  const model = new Model();
  await model.change(lab.named('s1'), random.fork(), 60);
  for (const name of ['trials', ...outcomes]) report.count(name, 0);
  for (let trial = 1; trial <= rounds && performance.now() < deadline; trial += 1) {
    const { outcome, story } = await tryDamage(run, model, random.fork());
    for (const name of ['trials', outcome]) report.count(name);
    run.say(`trial ${trial}: ${outcome}: ${story}`);
    if (outcome === 'answers wrongly') report.add('wrong answer', story);
    if (outcome === 'whole' || lab.processes.length === 1) continue;
    return report.add('needs an operator', `${outcome}: ${story}`);
  }
}

/** A sole server gets its undamaged files back afterwards. */
async function tryDamage(run: Run, model: Model, random: SeededRandom): Promise<Trial> {
  const { lab } = run;
  const server = random.pick(lab.processes);
  const { id, dataDir } = server;
  // A start turns the write-ahead log into a table.
  if (random.chance(0.3)) {
    await lab.kill(id, 'SIGTERM');
    await lab.launch(id);
  }
  await run.eventually('the cluster is whole before the damage', () => isWhole(run));
  await model.change(random.pick(lab.processes), random, 5 + random.int(30));
  const signal = random.pick(['SIGTERM', 'SIGTERM', 'SIGKILL'] as const);
  run.ignored.add(id);
  await lab.kill(id, signal);
  const spare = lab.processes.length === 1 ? `${dataDir}.whole` : undefined;
  if (spare) cpSync(dataDir, spare, { recursive: true });
  const harm = `${id} after ${signal}: ${damageFile(dataDir, random.pick(damageKinds), random)}`;
  const { outcome, story } = await observe(run, model, server);
  if (spare) {
    await lab.wipe(id);
    cpSync(spare, dataDir, { recursive: true });
    rmSync(spare, { recursive: true });
    await lab.launch(id);
  }
  if (spare || outcome !== 'stays down') run.ignored.delete(id);
  return { outcome, story: story === '' ? harm : `${harm}: ${story}` };
}

async function observe(run: Run, model: Model, damaged: LabProcess): Promise<Trial> {
  const { lab } = run;
  const isAlone = lab.processes.length === 1;
  let [starts, isUp] = [0, false];
  const isOver = async (): Promise<boolean> => {
    if (lab.isRunning(damaged.id)) return isUp && (isAlone || (await isWhole(run)));
    if (starts === (isAlone ? 1 : startsMax)) return true;
    [starts, isUp] = [starts + 1, false];
    const served = (): void => {
      isUp = true;
    };
    lab.launch(damaged.id).then(served, () => undefined);
    return false;
  };
  const isHealed =
    (await run.eventually('healed', isOver).catch(() => false)) && lab.isRunning(damaged.id);
  const asked = lab.processes.filter(
    (each) => each !== damaged || (isUp && lab.isRunning(each.id)),
  );
  const found = await Promise.all(asked.map((each) => model.compare(each)));
  const [wrong] = found.flatMap((each) => each.wrong);
  const [refused] = found.flatMap((each) => each.refused);
  if (wrong !== undefined) return { outcome: 'answers wrongly', story: wrong };
  if (!isHealed) return { outcome: 'stays down', story: lastLineOf(lab.log(damaged.id)) };
  if (refused !== undefined) return { outcome: 'reads refused', story: refused };
  return { outcome: 'whole', story: starts > 1 ? `${starts} starts` : '' };
}

/** Do all members serve and vote, with tables that have no damage? For etcd: does each member answer a linearizable read? */
async function isWhole({ lab, report }: Run): Promise<boolean> {
  for (const server of lab.processes) await call(server, 'kv/range', { key: btoa('key') });
  if (lab.product === 'etcd') return true;
  const { nodes, coordinators } = await lab.status('s1');
  const serving = nodes.filter(({ state, damage }) => state === 'SERVING' && damage === '');
  const voting = coordinators.filter(
    ({ answered, learner, leader }) => answered && !learner && leader !== '',
  );
  if (Math.min(serving.length, voting.length) < (report.plan.cluster.count ?? 0)) return false;
  const stores = lab.processes.flatMap(({ dataDir }) =>
    ['node', 'coordinator'].map((role) => join(dataDir, role, 'store')),
  );
  for (const store of stores.filter((each) => existsSync(each)))
    await checkTables(store, everything);
  return true;
}

function lastLineOf(log: string): string {
  return log.trimEnd().split('\n').at(-1)?.slice(0, 900) ?? '';
}
