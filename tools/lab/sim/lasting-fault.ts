import { KVService } from '../../../src/gen/keychaindb/v1/kv.js';
import { servingOf } from '../../../src/model/view.js';
import { check } from '../base/check.js';
import type { SimCluster } from './cluster.js';
import { type Ends, type LinkFaultKind, linkFaults } from './link-faults.js';

/* Progress while a fault lasts (N1 to N5): if a majority of the servers can work together, their clients are served. */

export const positions = ['head', 'middle', 'tail', 'leader'] as const;

/** Milliseconds that the cluster gets to settle, for which it is then measured, and that a request may take. */
const settleMs = 15_000;
const measuredMs = 10_000;
const requestMs = 1_000;
const paceMs = 200;
/** The client of these requests. */
const prober = { address: 'prober', user: undefined };

/** Resolves when the fault has lasted and been checked. It goes on until the network is healed. */
export async function endure(
  cluster: SimCluster,
  kind: LinkFaultKind,
  at: (typeof positions)[number],
): Promise<Ends> {
  const { network, schedule, random, ghost } = cluster;
  const chain = servingOf(ghost.decided ?? { members: [] }).map(({ id }) => id);
  const leader = cluster.of('coordinator').find(({ raft }) => raft?.status.role === 'leader');
  const victim =
    { head: chain[0], middle: chain[1], tail: chain.at(-1), leader: leader?.machine.id }[at] ?? '';
  const ends = { victim, peer: random.pick(chain.filter((id) => id !== victim)) };
  cluster.trace('network', `${kind} at ${victim}, peer ${ends.peer}`);
  network.linkFaults.begin(
    linkFaults[kind](ends, random.fork()),
    schedule.now,
    settleMs + 2 * measuredMs,
  );
  // Both ends of a cut still have a way round it.
  const served = chain.filter((id) => id !== victim || kind === 'cut');
  const facts = { kind, ...ends, ...(await lateRequests(cluster, served, settleMs)) };
  check(
    facts.late <= facts.requests / 100,
    'liveness',
    'requests succeed while a link is bad',
    facts,
  );
  return ends;
}

/** Counts the requests to these servers that fail or take too long, after a time in which the cluster may settle. */
export async function lateRequests(
  cluster: SimCluster,
  ids: readonly string[],
  afterMs: number,
): Promise<{ readonly late: number; readonly requests: number }> {
  await requestTimes(cluster, ids, afterMs);
  const times = await requestTimes(cluster, ids, measuredMs);
  return { late: times.filter((ms) => ms > requestMs).length, requests: times.length };
}

/** Sends these servers puts and strong gets at a fixed rate. A request that fails has taken for ever. */
export async function requestTimes(
  cluster: SimCluster,
  ids: readonly string[],
  forMs: number,
  valueBytes = 3_000,
): Promise<readonly number[]> {
  const { schedule } = cluster;
  const times: number[] = [];
  const ask = (id: string, path: string, request: object): void => {
    const { process, clients } = cluster.named(id).role('proxy') ?? {};
    const [sentAt, at] = [schedule.now, times.push(Number.POSITIVE_INFINITY) - 1];
    const answered = (): void => void times.splice(at, 1, schedule.now - sentAt);
    const call = { timeoutMs: 2 * requestMs, headers: {} };
    process?.run(
      () => void clients?.run(path, request, call, prober.address).then(answered, () => undefined),
    );
  };
  const key = Buffer.from('~probe');
  for (let sentMs = 0; sentMs < forMs; sentMs += paceMs) {
    for (const id of ids) {
      const value = Buffer.alloc(valueBytes, id);
      cluster.authors.sendsWithoutId(prober, value.toString());
      ask(id, KVService.put.path, { key, value });
      ask(id, KVService.get.path, { key, node: '' });
    }
    await cluster.pass(paceMs);
  }
  await cluster.pass(requestMs);
  return times;
}
