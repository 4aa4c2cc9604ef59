/*
 * Freezes all connections between two processes of a cluster, one pair after the other, and prints the longest gaps between
 * answers to an open-loop load: node dist/tools/lab/silence.js [ID [ID]]. Frozen connections stay open and carry nothing; new
 * ones work. With --cut two of three nodes are cut off from all other processes at once. Needs root on Linux, and iproute2.
 */

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { statusReport } from '../../src/api/status/report.js';
import type { KeychainClient } from '../../src/client/client.js';
import { Lab, type LabProcess, servingIds } from './processes/cluster.js';
import { pause } from './processes/faults.js';
import { FrozenConnections } from './processes/frozen-connections.js';
import { Load } from './processes/load.js';
import { idsOf, namespacedLab } from './processes/namespaced.js';
import { Network, outside } from './processes/network.js';
import { childrenOf } from './processes/usage.js';

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { cut: { type: 'boolean', default: false } },
});
const settleMs = 500;
const lookMs = 200;
const recoveryMs = 60_000;
/** `status` has to explain a longer pause of the writes. */
const namedMs = 1_000;

interface Fault {
  readonly name: string;
  readonly lastsMs: number;
  /** The longest acceptable pause of reads and writes, milliseconds. */
  readonly gapMsMax: number;
  /** Resolves with the number of connections that are silent from now on. */
  begin(): Promise<number>;
  end(): Promise<void>;
}

const print = (line: string): boolean => process.stdout.write(`${line}\n`);
const pidsOf = ({ pid }: LabProcess): readonly number[] => [pid, ...childrenOf(pid)];

/** All problems that `status` reports within a time. */
async function problemsWithin(client: KeychainClient, milliseconds: number): Promise<Set<string>> {
  const until = performance.now() + milliseconds;
  const problems = new Set<string>();
  while (performance.now() < until) {
    try {
      const [chain, cluster] = await Promise.all([client.chainStatus(), client.status()]);
      for (const { message } of statusReport(chain, cluster).problems) problems.add(message);
    } catch (error) {
      problems.add(String(error));
    }
    await pause(lookMs);
  }
  return problems;
}

/** Prints a row of the table. False: the cluster paused for too long, or `status` did not say why. */
async function measure(lab: Lab, fault: Fault): Promise<boolean> {
  const status = lab.client({ endpoints: lab.of('coordinator').map(({ grpc }) => grpc) });
  const clients = [lab.client({ timeoutMs: 2 * fault.gapMsMax })];
  const load = new Load({ clients, readsPerSecond: 100, writesPerSecond: 50 });
  await load.prepare();
  load.start();
  await pause(settleMs);
  load.restartGaps();
  const count = await fault.begin();
  const problems = await problemsWithin(status, count === 0 ? 0 : fault.lastsMs);
  const { staleReads, failedReads, failedWrites, writeGapMs, readGapMs } = await load.stop();
  await fault.end();
  if (count === 0) return true;
  const failures = [...staleReads, ...failedReads, ...failedWrites];
  const isShort = Math.max(writeGapMs, readGapMs) < fault.gapMsMax;
  const isNamed = writeGapMs < namedMs || problems.size > 0;
  const said = [...problems].join('; ') || 'healthy';
  print(
    `| ${fault.name} | ${count} | ${writeGapMs} | ${readGapMs} | ${failures.length} | ${said} |`,
  );
  for (const failure of failures.slice(0, 3)) print(failure);
  await lab.until(
    'all nodes serve again',
    (view) => servingIds(view).length === lab.of('node').length,
    recoveryMs,
  );
  return isShort && isNamed && failures.length === 0;
}

async function freezePairs(): Promise<boolean> {
  const frozen = await FrozenConnections.open();
  const lab = await Lab.start({ nodes: 3 });
  let isGood = true;
  try {
    for (const [index, one] of lab.processes.entries()) {
      for (const other of lab.processes.slice(index + 1)) {
        if (!positionals.every((id) => id === one.id || id === other.id)) continue;
        const isRight = await measure(lab, {
          name: `${one.id}, ${other.id}`,
          lastsMs: 5_000,
          gapMsMax: 2_000,
          begin: () => frozen.freeze(pidsOf(one), pidsOf(other)),
          end: () => frozen.thaw(),
        });
        isGood = isGood && isRight;
      }
    }
    return isGood;
  } finally {
    await lab.stop();
    await frozen.close();
  }
}

async function cutTwoNodesOff(): Promise<boolean> {
  const counts = { coordinators: 3, nodes: 3, proxies: 1 };
  const ids = idsOf(counts);
  const dir = await mkdtemp(join(tmpdir(), 'keychaindb-silence-'));
  const network = await Network.open(ids);
  const lab = namespacedLab(network, counts, dir);
  try {
    for (const id of ids) lab.start(id);
    const { members } = await lab.serving(
      lab.of('node').map(({ id }) => id),
      recoveryMs,
    );
    const [head = '', , tail = ''] = members.map(({ id }) => id);
    const ways = [head, tail].flatMap((id) =>
      [...ids, outside]
        .filter((peer) => peer !== id)
        .flatMap((peer) => [[id, peer] as const, [peer, id] as const]),
    );
    return await measure(lab, {
      name: `${head} and ${tail}, all others`,
      lastsMs: 20_000,
      gapMsMax: 15_000,
      begin: async () =>
        (await Promise.all(ways.map(([from, to]) => network.cut(from, to)))).length,
      end: async () => {
        await Promise.all(ways.map(([from, to]) => network.heal(from, to)));
      },
    });
  } finally {
    await lab.stop();
    await network.close();
    await rm(dir, { recursive: true, force: true });
  }
}

print('| between | silent | writes paused, ms | reads paused, ms | failed or stale | `status` |');
print('| --- | --- | --- | --- | --- | --- |');
const isGood = await (values.cut ? cutTwoNodesOff() : freezePairs());
process.exitCode = isGood ? 0 : 1;
