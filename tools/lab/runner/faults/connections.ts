/* Connections that stay open and carry nothing. These faults need root on Linux, and iproute2. */

import { setTimeout as pause } from 'node:timers/promises';
import { statusReport } from '../../../../src/api/status/report.js';
import type { KeychainClient } from '../../../../src/client/client.js';
import type { Lab, LabProcess } from '../../processes/cluster.js';
import { FrozenConnections } from '../../processes/frozen-connections.js';
import { memberAt } from '../../processes/kill-in-turn.js';
import { type Network, outside } from '../../processes/network.js';
import { childrenOf } from '../../processes/usage.js';
import type { Run } from '../run/run.js';

/** `status` has to explain a longer pause of the writes. */
const namedMs = 1_000;

const pidsOf = ({ pid }: LabProcess): readonly number[] => [pid, ...childrenOf(pid)];

/** All problems that `status` reports within a time. */
async function problemsWithin(client: KeychainClient, milliseconds: number): Promise<Set<string>> {
  const end = performance.now() + milliseconds;
  const problems = new Set<string>();
  while (performance.now() < end) {
    try {
      const [chain, cluster] = await Promise.all([client.chainStatus(), client.status()]);
      for (const { message } of statusReport(chain, cluster).problems) problems.add(message);
    } catch (error) {
      problems.add(String(error));
    }
    await pause(200);
  }
  return problems;
}

/** Checks that requests have not paused for too long since the gaps were restarted, and that `status` says why they did. */
async function observe(
  run: Run,
  name: string,
  { lastsMs, gapMsMax }: Record<'lastsMs' | 'gapMsMax', number>,
): Promise<void> {
  const client = run.lab.client({ endpoints: run.lab.of('coordinator').map(({ grpc }) => grpc) });
  const problems = await problemsWithin(client, lastsMs);
  const { writeGapMs = Infinity, readGapMs = Infinity } = run.meter?.gaps ?? {};
  const paused = `${name}: writes paused for ${writeGapMs} ms, reads for ${readGapMs} ms`;
  run.say(`${paused}; status: ${[...problems].join('; ') || 'healthy'}`);
  run.report.expect(Math.max(writeGapMs, readGapMs) < gapMsMax, paused, 'slow');
  run.report.expect(
    writeGapMs < namedMs || problems.size > 0,
    `${name}: status names no problem`,
    'slow',
  );
}

/** Freezes all connections between two processes, one pair after the other. New connections work. */
export async function freezePairs(run: Run): Promise<void> {
  const { processes } = run.lab;
  const only = (run.settings.only ?? []).map((id) => run.lab.named(id));
  const frozen = await FrozenConnections.open();
  run.defer(() => frozen.close());
  for (const [index, one] of processes.entries()) {
    for (const other of processes.slice(index + 1)) {
      if (!only.every((each) => each === one || each === other)) continue;
      run.meter?.restartGaps();
      const count = await frozen.freeze(pidsOf(one), pidsOf(other));
      if (count === 0) continue;
      const name = `${count} frozen between ${one.id} and ${other.id}`;
      await observe(run, name, { lastsMs: 5_000, gapMsMax: 2_000 });
      await frozen.thaw();
      await run.chain();
      await run.work();
    }
  }
}

/** Cuts the head and the tail off from everybody at once. */
export async function cutEndsOff(run: Run): Promise<void> {
  const { lab, network } = run;
  const chain = await run.chain();
  const ends = [memberAt('head', chain), memberAt('tail', chain)];
  const ways = ends.flatMap((id) =>
    [...lab.ids, outside]
      .filter((peer) => peer !== id)
      .flatMap((peer) => [[id, peer] as const, [peer, id] as const]),
  );
  run.meter?.restartGaps();
  await Promise.all(ways.map(([from, to]) => network.cut(from, to)));
  await observe(run, `${ends.join(' and ')} cut off`, {
    lastsMs: 1_000 * (run.settings.seconds ?? 20),
    gapMsMax: 15_000,
  });
  await Promise.all(ways.map(([from, to]) => network.heal(from, to)));
}

/** Proves that a cut cuts and that a healed connection works: otherwise a run would prove little. */
export async function proveCuts(network: Network, lab: Lab): Promise<void> {
  const [proxy] = lab.of('proxy');
  if (proxy === undefined) return;
  const answers = (): Promise<boolean> =>
    fetch(`http://${proxy.http}/livez`, { signal: AbortSignal.timeout(2_000) }).then(
      (response) => response.ok,
      () => false,
    );
  const ways = [[outside, proxy.id] as const, [proxy.id, outside] as const];
  for (const [from, to] of ways) {
    await network.cut(from, to);
    if (await answers()) throw new Error(`${from} still reaches ${to} after a cut`);
    await network.heal(from, to);
    if (!(await answers())) throw new Error(`${from} does not reach ${to} after a cut was healed`);
  }
}
