import t from 'tap';
import { compare, type Difference, textOf } from '../../tools/lab/etcd/comparison.js';
import { etcdVersion } from '../../tools/lab/etcd/process.js';
import { besideEtcd, withEtcd } from '../../tools/lab/etcd/side-by-side.js';
import { Lab } from '../../tools/lab/processes/cluster.js';
import { needs } from '../support/programs.js';

const version = etcdVersion();
const seed = Math.floor(Math.random() * 2 ** 31);
const steps = 1_500;
/** Kinds of answers without which a run says little. */
const expected = [
  ...['put', 'delete', 'delete: absent', 'get', 'get: absent', 'range', 'nextPage', 'compact'],
  ...['txn: success', 'txn: failure', 'compacted', 'future revision'],
];

function textOfDifference({ number, step, ours, theirs }: Difference): string {
  return `step ${number}, ${textOf(step)}: ${textOf(ours)}, but etcd: ${textOf(theirs)}`;
}

t.test(
  `KeychainDB answers ${steps} steps of seed ${seed} as etcd ${version} does`,
  needs('etcd'),
  async (t) => {
    const lab = await Lab.start(besideEtcd(1));
    const { difference, counts } = await withEtcd(lab, (systems) => {
      return compare({ seed, steps }, systems);
    });
    t.equal(difference && textOfDifference(difference), undefined);
    const seen = [...counts.keys()];
    t.same(
      expected.filter((kind) => !seen.some((each) => each === kind || each.endsWith(`: ${kind}`))),
      [],
      'the steps had every kind of answer',
    );
  },
);
