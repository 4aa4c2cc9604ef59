import t from 'tap';
import { KeychainError } from '../../src/base/errors.js';
import { metaKey } from '../../src/log/engine/keys.js';
import { isVoter } from '../../src/raft/group.js';
import { removeServer } from '../../src/rpc/retry/remove-server.js';
import type { Machine } from '../../tools/lab/sim/machine.js';
import { Script } from '../../tools/lab/sim/script.js';

/* Flags × data directory × cluster: what has become of a simulated server some seconds after its start. s3 was a member before. */

const list = new Map(['s1', 's2', 's3'].map((id) => [id, `${id}:1`]));
const join = ['s1:1', 's2:1'];

/** The columns. */
const origins = {
  '--cluster': { cluster: list },
  '--initial-cluster': { initialCluster: list },
  '--join': { join },
  '--join --replace s3': { join, replace: 's3' },
};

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
    world.done('s3 is removed', removeServer(world.operator(), 's3', 3_000)),
  'has only s1': async (world) => world.crash({ id: 's2' }, false),
} satisfies Record<string, (world: Script) => Promise<unknown>>;

type Row = readonly [keyof typeof clusters, keyof typeof directories, string];

/** A name: the server votes under it. A reason: the process has exited with it. */
const rows: readonly Row[] = [
  ['runs', 'intact', 's3 | s3 | s3 | s3'],
  ['runs', 'empty', 's3-2 | MEMBER_EXISTS | MEMBER_EXISTS | s3-2'],
  ['runs', 'without its vote', 's3-2 | MEMBER_EXISTS | MEMBER_EXISTS | s3-2'],
  ['runs', 'with a damaged vote', 's3-2 | s3-2 | s3-2 | s3-3'],
  ['runs', 'of the new server s4', 's4 | BAD_REQUEST | s4 | s4'],
  ['has removed s3', 'intact', 's3-2 | MEMBER_REMOVED | MEMBER_REMOVED | MEMBER_REMOVED'],
  ['has removed s3', 'empty', 's3-2 | MEMBER_EXISTS | s3-2 | s3-2'],
  ['has removed s3', 'without its vote', 's3-2 | MEMBER_EXISTS | no vote | s3-2'],
  ['has removed s3', 'with a damaged vote', 's3-2 | waits | waits | waits'],
  ['has removed s3', 'of the new server s4', 's4 | BAD_REQUEST | s4 | s4'],
  ['has only s1', 'intact', 's3 | s3 | s3 | s3'],
  ['has only s1', 'empty', 'waits | MEMBER_EXISTS | waits | waits'],
  ['has only s1', 'without its vote', 'no vote | MEMBER_EXISTS | MEMBER_EXISTS | waits'],
  ['has only s1', 'with a damaged vote', 'waits | waits | waits | waits'],
  ['has only s1', 'of the new server s4', 'waits | BAD_REQUEST | waits | waits'],
];

async function outcomeOf(
  [cluster, directory]: Row,
  origin: NonNullable<Machine['flags']['origin']>,
): Promise<string> {
  const world = new Script(1, {
    isListed: 'cluster' in origin,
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
  machine.flags = { origin };
  world.start(machine);
  try {
    await world.pass(8_000);
  } catch (error) {
    if (error instanceof KeychainError) return error.reason;
    throw error;
  }
  const { raft, node } = machine;
  if (raft?.status.leader !== undefined && isVoter(raft.status.group, raft.id)) return raft.id;
  return node === undefined ? 'waits' : 'no vote';
}

t.setTimeout(300_000);
for (const row of rows) {
  t.test(`the cluster ${row[0]}, and the directory is ${row[1]}`, async (t) => {
    const outcomes: string[] = [];
    for (const origin of Object.values(origins)) outcomes.push(await outcomeOf(row, origin));
    t.equal(outcomes.join(' | '), row[2], Object.keys(origins).join(' | '));
  });
}
