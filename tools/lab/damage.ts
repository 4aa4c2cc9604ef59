/*
 * Damages one file of a stopped server at random, starts the server as a supervisor would, and compares every revision, user and
 * lease at every server with a model. Exits with 1 if an answer of KeychainDB was wrong, or a cluster with a peer needed an operator:
 * node dist/tools/lab/damage.js [--trials 500] [--seed N] [--products keychaindb,etcd] [--clusters 1,2,3+1] [--leveldb] [--checkout DIR]
 */
import { parseArgs } from 'node:util';
import table from 'text-table';
import { etcdVersion } from '../bench/programs.js';
import { SeededRandom } from './base/seeded-random.js';
import { damageKinds } from './damage/files.js';
import { type Outcome, outcomes, type Setup, Subject } from './damage/trials.js';
import type { Product } from './processes/command-lines.js';

const { values } = parseArgs({
  options: {
    trials: { type: 'string', default: '500' },
    /** No trial of a product begins after its share of this time. */
    seconds: { type: 'string', default: 'Infinity' },
    'heal-seconds': { type: 'string', default: '60' },
    seed: { type: 'string', default: String(Date.now() % 1e9) },
    products: { type: 'string', default: 'keychaindb,etcd' },
    clusters: { type: 'string', default: '1,2,3+1' },
    leveldb: { type: 'boolean', default: false },
    checkout: { type: 'string' },
  },
});
const products = values.products.split(',') as Product[];
const shapes = values.clusters.split(',');
const print = (line: string): boolean => process.stdout.write(`${line}\n`);
/** Clusters in a row that may fail before any damage. */
const failedStartsMax = 3;

async function runTrials(setup: Setup, name: string, trials: number): Promise<readonly Outcome[]> {
  const random = new SeededRandom(Number(values.seed) + setup.members);
  const seconds = Number(values.seconds) / products.length;
  const deadline = performance.now() + 1_000 * seconds;
  const seen: Outcome[] = [];
  let subject: Subject | undefined;
  for (let failures = 0; seen.length < trials && performance.now() < deadline; ) {
    try {
      subject ??= await Subject.start(setup, random.fork());
      const { outcome, story } = await subject.try(random.pick(damageKinds), random.fork());
      print(`${name}, trial ${seen.push(outcome)}: ${outcome}: ${story}`);
      failures = 0;
      if (outcome === 'whole' || setup.members === 1) continue;
    } catch (error) {
      print(`${name}: no trial, the cluster failed before the damage: ${String(error)}`);
      failures += 1;
      if (failures === failedStartsMax) throw error;
    }
    await subject?.stop();
    subject = undefined;
  }
  await subject?.stop();
  return seen;
}

let hasFailed = false;

async function rowOf(product: Product, shape: string): Promise<string[]> {
  const [members = 1, replicas = 0] = shape.split('+').map(Number);
  const isOurs = product === 'keychaindb';
  const healMs = 1_000 * Number(values['heal-seconds']);
  const checkout = values.checkout === undefined ? {} : { checkout: values.checkout };
  const setup = { product, members, replicas, healMs, isLevelDb: isOurs && values.leveldb };
  const servers = isOurs ? shape : String(members);
  const trials = Math.ceil(Number(values.trials) / shapes.length);
  const seen = await runTrials({ ...setup, ...checkout }, `${product} ${servers}`, trials);
  const counts = outcomes.map((outcome) => seen.filter((each) => each === outcome).length);
  const isFault = (it: Outcome): boolean => (members > 1 ? it !== 'whole' : it === 'wrong answer');
  hasFailed ||= isOurs && seen.some(isFault);
  return [product, servers, ...[seen.length, ...counts].map(String)];
}

print(`seed ${values.seed}${products.includes('etcd') ? `, etcd ${etcdVersion()}` : ''}`);
const rows = [['product', 'servers', 'trials', ...outcomes]];
for (const product of products) {
  // A trial mostly waits for its servers, so the clusters run side by side.
  rows.push(...(await Promise.all(shapes.map((shape) => rowOf(product, shape)))));
}
print(table(rows));
process.exit(hasFailed ? 1 : 0);
