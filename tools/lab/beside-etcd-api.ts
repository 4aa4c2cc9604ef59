/*
 * Sends the same random requests of etcd's API to KeychainDB and to a real etcd, and compares all answers:
 * node dist/tools/lab/beside-etcd-api.js [--seed N] [--steps 20000] [--servers 1].
 * etcd is the program in the variable ETCD, or the one of the PATH. Exit code 1 if an answer differs.
 */
import { parseArgs } from 'node:util';
import { textOf } from './etcd-api/comparison.js';
import { compareWithEtcd } from './etcd-api/with-etcd.js';
import { etcdVersion } from './processes/command-lines.js';

const { values: flags } = parseArgs({
  options: {
    seed: { type: 'string' },
    steps: { type: 'string', default: '20000' },
    servers: { type: 'string', default: '1' },
  },
});
const seed = flags.seed === undefined ? Math.floor(Math.random() * 2 ** 31) : Number(flags.seed);
const [steps, servers] = [Number(flags.steps), Number(flags.servers)];

console.log(`seed ${seed}: ${steps} requests, ${servers} servers, etcd ${etcdVersion()}`);
const { difference, counts } = await compareWithEtcd({ seed, steps, servers });
for (const [kind, count] of [...counts].sort())
  console.log(`${String(count).padStart(7)}  ${kind}`);
if (difference === undefined) console.log(`all answers to ${steps} requests of seed ${seed} agree`);
else {
  const { number, asked, ours, theirs, before } = difference;
  console.log(`request ${number} of seed ${seed} has two answers`);
  console.log(`request     ${asked.method} ${textOf(asked.request)}`);
  console.log(`KeychainDB  ${textOf(ours)}`);
  console.log(`etcd        ${textOf(theirs)}`);
  console.log('the requests before:');
  for (const each of before) console.log(`  ${each.method} ${textOf(each.request)}`);
}
process.exitCode = difference === undefined ? 0 : 1;
