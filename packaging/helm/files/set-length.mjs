/*
 * Sets the chain's length once all members have joined: a server that joins a full chain becomes a replica without a vote.
 * The job's deadline ends the wait.
 */
import { spawnSync } from 'node:child_process';
import { setTimeout } from 'node:timers/promises';

const { name, members, length, ifRunning } = JSON.parse(process.argv[1]);
const pods = Array.from({ length: members }, (_, number) => `${name}-${number}`);
const votesWanted = Math.min(members, 7);
const pollMs = 2_000;

/** Returns undefined if the command fails. It prints its own error. */
function keychaindb(...words) {
  const { status, stdout } = spawnSync('keychaindb', [...words, '--timeout=10s', '--output=json'], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  return status === 0 ? JSON.parse(stdout) : undefined;
}

function listNodes() {
  const view = keychaindb('chain', 'members')?.configuration;
  return view && [...view.members, ...view.others];
}

/** Returns what the job waits for, or '' if the length is in effect. */
function trySetLength() {
  const nodes = listNodes();
  if (nodes === undefined) return 'no cluster answers';
  const missing = pods.filter((pod) => !nodes.some(({ id }) => id === pod));
  if (missing.length > 0) return `not joined yet: ${missing.join(', ')}`;
  const group = keychaindb('cluster', 'members');
  if (group === undefined) return 'no cluster answers';
  const votes = group.coordinators.filter(({ learner }) => !learner).length;
  if (votes < votesWanted)
    return `${votes} of ${votesWanted} members vote. If this lasts, the others have joined as replicas: shrink to the former size, delete their volumes, and grow again`;
  if (keychaindb('chain', 'length', `${length}`) === undefined) return 'the length was not set';
  const placed = listNodes()?.filter(({ spare }) => !spare);
  if (placed === undefined) return 'no cluster answers';
  return placed.length > length ? 'surplus members have yet to leave the chain' : '';
}

if (ifRunning && listNodes() === undefined) {
  console.log('no cluster answers, so the length was not set');
} else {
  for (let why = trySetLength(); why !== ''; why = trySetLength()) {
    console.log(`waiting: ${why}`);
    await setTimeout(pollMs);
  }
  console.log(`the chain has ${length} of the ${members} members`);
}
