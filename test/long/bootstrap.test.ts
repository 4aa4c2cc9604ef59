import t from 'tap';
import { metaKey } from '../../src/log/engine/keys.js';
import { isVoter } from '../../src/raft/group.js';
import type { Machine } from '../../tools/lab/sim/machine.js';
import { Script } from '../../tools/lab/sim/script.js';

/* Flags × data directory × cluster: what has become of a simulated server some seconds after its start. s3 was a member before. */

/** The columns. */
const spellings = { '--cluster': false, '--initial-cluster': true };

/** Each returns the machine to start. */
const directories = {
  intact: (world) => world.named('s3'),
  empty: (world) => {
    world.changeDisk(world.named('s3'));
    return world.named('s3');
  },
  'without its vote': (world) => {
    world.named('s3').role('coordinator').disk = undefined;
    return world.named('s3');
  },
  'with a damaged vote': (world) => {
    const vote = world.named('s3').role('coordinator');
    vote.hurt = -1;
    for (const key of vote.disk?.durableKeys ?? [])
      if (Buffer.compare(key, metaKey('identity')) !== 0) vote.disk?.flipByte(key, 0);
    return world.named('s3');
  },
  'of the new server s4': (world) => world.add('s4'),
} satisfies Record<string, (world: Script) => Machine>;

const clusters = {
  runs: async () => undefined,
  'has removed s3': (world) =>
    world.done(
      's3 is removed',
      world.operator().removeMember({ id: 's3', expectedEpoch: 0 }, 3_000),
    ),
  'has only s1': async (world) => world.crash({ id: 's2' }, false),
} satisfies Record<string, (world: Script) => Promise<unknown>>;

type Row = readonly [keyof typeof clusters, keyof typeof directories, string];

/** A member id, with N for its random number: the server votes under it. It is the same for every spelling. */
const rows: readonly Row[] = [
  ['runs', 'intact', 's3'],
  ['runs', 'empty', 's3-N'],
  ['runs', 'without its vote', 's3-N'],
  ['runs', 'with a damaged vote', 's3-N'],
  ['runs', 'of the new server s4', 's4-N'],
  ['has removed s3', 'intact', 'waits'],
  ['has removed s3', 'empty', 'waits'],
  ['has removed s3', 'without its vote', 'waits'],
  ['has removed s3', 'with a damaged vote', 'waits'],
  ['has removed s3', 'of the new server s4', 's4-N'],
  ['has only s1', 'intact', 's3'],
  ['has only s1', 'empty', 'waits'],
  ['has only s1', 'without its vote', 'no vote'],
  ['has only s1', 'with a damaged vote', 'waits'],
  ['has only s1', 'of the new server s4', 'waits'],
];

async function outcomeOf([cluster, directory]: Row, hasEtcdFlags: boolean): Promise<string> {
  const world = new Script(1, {
    hasEtcdFlags,
    clients: 1,
    watchers: 0,
    leaseHolders: 0,
  });
  await world.begin();
  await world.clients.stop();
  world.crash({ id: 's3' }, false);
  await world.pass(2_000);
  await clusters[cluster](world);
  const machine = directories[directory](world);
  world.start(machine);
  await world.pass(8_000);
  const { raft, node } = machine;
  if (raft?.status.leader !== undefined && isVoter(raft.status.group, raft.id))
    return raft.id.replace(/-\d+$/, '-N');
  const hasClosed = world.coverage.met.has('life: it was removed');
  return node === undefined || hasClosed ? 'waits' : 'no vote';
}

t.setTimeout(300_000);
for (const row of rows) {
  t.test(`the cluster ${row[0]}, and the directory is ${row[1]}`, async (t) => {
    for (const [spelling, hasEtcdFlags] of Object.entries(spellings))
      t.equal(await outcomeOf(row, hasEtcdFlags), row[2], spelling);
  });
}
