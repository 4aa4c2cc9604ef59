/*
 * Faults of the network that last. Each hits one server, and the others must serve meanwhile. An event is named like `loss-20@head`.
 * etcd has no chain: there, the head is the leader, and middle and tail are followers.
 */

import { setTimeout } from 'node:timers/promises';
import type { Problem } from '../../../../src/api/status/problems.js';
import type { StatusReport } from '../../../../src/api/status/report.js';
import { membersOf } from '../../processes/members.js';
import type { Network, Packets, Pair } from '../../processes/network.js';
import type { Run } from '../run/run.js';
import type { Scene } from './days.js';

interface Hit {
  readonly network: Network;
  readonly id: string;
  /** In random order. */
  readonly others: readonly string[];
  readonly over: AbortSignal;
}

type LinkFault = (hit: Hit) => Promise<void>;

/** Seconds of a fault, and the share of them before the sample begins. */
const faultSeconds = 35;
const graceShare = 15 / faultSeconds;
const promptPercentMin = 99;

/** A value has the size of a pod. */
const pace = { everyMs: 50, bytes: 3_000 };
const promptMs = 1_000;

export const positions = ['head', 'middle', 'tail', 'leader'] as const;

const outOf = (id: string, others: readonly string[]): Pair[] => others.map((to) => [id, to]);
const into = (id: string, others: readonly string[]): Pair[] => others.map((from) => [from, id]);
const bothWays: typeof into = (id, others) => [...outOf(id, others), ...into(id, others)];

function drop(pairsOf: typeof into, peers: 'one' | 'all', packets?: Packets): LinkFault {
  return ({ network, id, others }) =>
    network.drop(pairsOf(id, peers === 'one' ? others.slice(0, 1) : others), packets);
}

function flap(downMs: number, upMs: number): LinkFault {
  return async ({ network, id, others, over }) => {
    for (let isDown = true; !over.aborted; isDown = !isDown) {
      await network.drop(isDown ? bothWays(id, others) : []);
      await setTimeout(isDown ? downMs : upMs, undefined, { signal: over }).catch(() => undefined);
    }
  };
}

function thin(megabits: number): LinkFault {
  // At these rates a large bucket would put the fault off for many seconds.
  return ({ network, id }) => network.limit(id, megabits, { burstKiB: 4, queueMs: 200 });
}

/** The kinds of faults, each with its variants. */
const kinds: readonly Readonly<Record<string, LinkFault>>[] = [
  { 'cut-to-one': drop(outOf, 'one'), mute: drop(outOf, 'all'), deaf: drop(into, 'all') },
  { 'cut-with-one': drop(bothWays, 'one'), isolated: drop(bothWays, 'all') },
  Object.fromEntries(
    [1, 3, 5, 10, 20].map((percent) => [`loss-${percent}`, drop(bothWays, 'all', { percent })]),
  ),
  {
    mtu: drop(bothWays, 'all', { aboveBytes: 1_400 }),
    'mtu-in': drop(into, 'all', { aboveBytes: 1_400 }),
    'mtu-out': drop(outOf, 'all', { aboveBytes: 1_400 }),
  },
  {
    'flap-0.3-1': flap(300, 1_000),
    'flap-1-1': flap(1_000, 1_000),
    'flap-3-3': flap(3_000, 3_000),
    'flap-2-10': flap(2_000, 10_000),
  },
  // The clients write about 0.25 Mbit a second.
  { 'thin-0.1': thin(0.1), 'thin-0.5': thin(0.5), 'thin-2': thin(2) },
];

/** So many days in a row have each kind at each position, with three and with five servers. */
export const daysOfAllLinkFaults = 2 * kinds.length;

/** One kind of fault hits all positions in turn. */
export function planBadLinks(seed: number): { servers: number; events: readonly string[] } {
  const names = Object.keys(kinds[seed % kinds.length] ?? {});
  const round = Math.floor(seed / kinds.length);
  return {
    servers: round % 2 === 0 ? 3 : 5,
    events: positions.map((position, at) => `${names[(round + at) % names.length]}@${position}`),
  };
}

export const badLinks = Object.fromEntries(
  kinds
    .flatMap((kind) => Object.entries(kind))
    .map(([name, fault]) => [
      name,
      async (scene: Scene, position: string): Promise<void> =>
        endure(scene, name, fault, await serverAt(scene.run, position)),
    ]),
);

async function serverAt({ lab }: Run, position: string): Promise<string> {
  const ids = (await membersOf(lab)).map(({ id }) => id);
  const [head = ''] = ids;
  if (position === 'leader' && lab.product === 'keychaindb')
    return (await lab.status(head, ({ leader }) => Boolean(leader))).leader ?? '';
  return ids.at({ head: 0, leader: 0, middle: ids.length >> 1, tail: -1 }[position] ?? 0) ?? '';
}

async function endure(scene: Scene, name: string, fault: LinkFault, id: string): Promise<void> {
  const { run, order } = scene;
  const { network } = run;
  const others = order.filter((other) => other !== id);
  const end = new AbortController();
  const faultMs = 1_000 * (run.settings.seconds ?? faultSeconds);
  const graceMs = Math.round(graceShare * faultMs);
  const measure = async (): Promise<number> => {
    const [, percent] = await Promise.all([
      run.witness.sample(others, graceMs, pace),
      setTimeout(graceMs).then(() => promptPercentOf(run, others, faultMs - graceMs)),
    ]);
    await run.sayProblems(others.slice(-1));
    end.abort();
    return percent;
  };
  run.say(`${name} hits ${id}; the first of the others is ${others[0]}`);
  const [promptPercent] = await Promise.all([
    measure(),
    fault({ network, id, others, over: end.signal }),
  ]);
  await network.drop([]);
  await network.unlimit();
  await expectHealing(run, name, promptPercent, id);
}

/** The share of the requests to these servers that succeed within a second. */
export async function promptPercentOf(
  { witness }: Run,
  ids: readonly string[],
  forMs: number,
): Promise<number> {
  const sample = await witness.sample(ids, forMs, pace);
  const prompt = sample.filter((it) => !it.isFailed && it.end - it.start <= promptMs);
  return (100 * prompt.length) / sample.length;
}

/**
 * Judges a fault that has just ended, and waits until the server `id` says that the cluster is healthy.
 * @param promptPercent undefined: no request had to succeed
 */
export async function expectHealing(
  run: Run,
  name: string,
  promptPercent: number | undefined,
  id: string,
): Promise<void> {
  const endedAt = performance.now();
  if (promptPercent !== undefined) {
    const prompt = `${promptPercent.toFixed(1)} % of the requests were prompt`;
    run.say(`${name} ends: ${prompt}`);
    run.report.expect(promptPercent >= promptPercentMin, `${name}: ${prompt}`, 'slow');
  }
  await run.healthy();
  if (run.lab.product === 'keychaindb') {
    // `status` names a link that has flapped for 30 detection times more. A run without limits does not wait that out.
    const isMemory = ({ message }: Problem): boolean =>
      run.settings.limits === false && message.includes('flaps');
    const isHealthy = async (): Promise<boolean> => {
      const { healthy, problems } = await run.lab.json<StatusReport>(id, '/v1/status');
      return healthy || (problems.length > 0 && problems.every(isMemory));
    };
    await run.eventually('status says healthy', isHealthy);
  }
  if (promptPercent === undefined) return;
  run.report.outages.push({ fault: name, promptPercent, healMs: performance.now() - endedAt });
}
