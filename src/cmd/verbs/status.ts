import { pause, systemClock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { exitCodes } from '../../base/exit-codes.js';
import { say, textFor } from '../../base/terminal-text.js';
import { clusterVerbs } from '../../client/cluster-verbs.js';
import { type StatusReport, statusReport } from '../../proxy/status.js';
import { failed } from '../terminal/process.js';
import { shellCall } from '../terminal/shell-call.js';
import { table } from '../terminal/table.js';
import { coordinatorsTable } from './cluster-verbs.js';
import { statusScreen } from './status-screen.js';
import { connectorOf } from './untrusted-cluster.js';
import type { ClientFlags } from './verbs.js';

export interface StatusFlags extends ClientFlags {
  readonly watch?: boolean;
  readonly wide?: boolean;
}

export interface WaitFlags extends ClientFlags {
  readonly for: WaitFor;
}

export const waits = ['leader', 'serving', 'healthy'] as const;
export type WaitFor = (typeof waits)[number];

/** Milliseconds between two looks. */
const watchMs = 1_000;
const waitMs = 200;
/** Milliseconds that one look may take. */
const lookMs = 2_000;

interface Seen {
  readonly report: StatusReport;
  readonly table: string;
}

type Look = () => Promise<Seen>;

async function looking(
  flags: ClientFlags,
  timeoutMs: number,
  work: (look: Look) => Promise<number>,
): Promise<number> {
  const verbs = clusterVerbs({
    ...{ addresses: flags.endpoints, clock: systemClock },
    connector: connectorOf(flags),
  });
  try {
    return await work(async () => {
      const [chain, cluster] = await Promise.all([
        verbs.chainStatus(timeoutMs),
        verbs.status(timeoutMs),
      ]);
      const report = statusReport(chain, cluster, connectionFlags(flags));
      return { report, table: `${nodesTable(report)}\n${coordinatorsTable(cluster.coordinators)}` };
    });
  } catch (error) {
    return failed(error);
  } finally {
    verbs.close();
  }
}

/** The flags that lead to this cluster, so that a command from the advice reaches it too. */
function connectionFlags(flags: ClientFlags): readonly string[] {
  const { endpoints, cacert, cert, key, user, passwordFile } = flags;
  const scheme = flags.https?.includes('--endpoints') ? 'https://' : '';
  const all = {
    endpoints: endpoints.map((each) => scheme + each).join(),
    cacert,
    cert,
    key,
    user,
    'password-file': passwordFile,
  };
  return Object.entries(all).flatMap(([name, value]) => (value ? [`--${name}=${value}`] : []));
}

/** Exit code 6 if there is a problem. */
export function status(flags: StatusFlags): Promise<number> {
  return looking(flags, flags.timeout, async (look) => {
    if (flags.watch !== true) {
      const seen = await look();
      print(seen, flags);
      return seen.report.healthy ? exitCodes.ok : exitCodes.unhealthy;
    }
    while (shellCall()?.interrupted.aborted !== true) {
      // An operator watches while a cluster fails: report a failed look, and look again.
      await look().then((seen) => print(seen, flags), failed);
      await pause(systemClock, watchMs);
    }
    return exitCodes.interrupted;
  });
}

function jsonLine(report: StatusReport): string {
  return textFor(process.stdout, `${JSON.stringify(report)}\n`);
}

function print({ report, table: text }: Seen, { watch, wide, output }: StatusFlags): void {
  // Move to the top and clear the screen below: unchanged lines don't flicker.
  if (watch === true && process.stdout.isTTY) process.stdout.write('\u001b[H\u001b[J');
  if (output === 'json') {
    process.stdout.write(jsonLine(report));
    return;
  }
  if (process.stdout.isTTY) {
    const screen = statusScreen(report, wide === true ? text : undefined);
    process.stdout.write(textFor(process.stdout, screen));
    return;
  }
  process.stdout.write(`${headline(report)}\n\n${text}`);
  for (const { message, command } of report.problems) say(`problem: ${message}: ${command}`);
  for (const { message, command } of report.advice) say(`advice: ${message}: ${command}`);
}

function headline({ epoch, term, leader, healthy, problems }: StatusReport): string {
  const state = healthy
    ? 'healthy'
    : `${problems.length} ${problems.length === 1 ? 'problem' : 'problems'}`;
  return `${state}; epoch ${epoch}; coordinators led by ${leader || 'nobody'} in term ${term}`;
}

function nodesTable({ nodes }: StatusReport): string {
  const header = [
    'NODE',
    'ADDRESS',
    'STATE',
    'ROLE',
    'REVISION',
    'INDEX',
    'WATERMARK',
    'LAG',
    'STAGED',
  ];
  const shown = (value: string | number | null): string => (value === null ? '-' : String(value));
  // These columns come last and only if they are used, since scripts count the others.
  const hasMore = nodes.some(({ zone, spare }) => zone !== '' || spare);
  return table(
    [
      ...header,
      'READ LEASE',
      'INCARNATION',
      'SINCE',
      'VERSION',
      ...(hasMore ? ['ZONE', 'SOURCE'] : []),
    ],
    nodes.map((n) => [
      ...[
        n.id,
        n.address,
        n.drained ? `${n.state} (drained)` : n.state,
        n.role,
        shown(n.revision),
        shown(n.index),
        shown(n.watermark),
        shown(n.lag),
      ],
      ...[shown(n.stagedKeys), readLeaseOf(n.readLeaseMs), n.incarnation, n.since, n.version],
      ...(hasMore ? [n.zone || '-', n.replica?.source || '-'] : []),
    ]),
  );
}

/** The read lease of a node that is alone in the chain never ends. */
function readLeaseOf(readLeaseMs: number | null): string {
  if (readLeaseMs === null) return '-';
  if (readLeaseMs >= 1e9) return 'alone';
  return readLeaseMs === 0 ? 'none' : `${readLeaseMs} ms`;
}

/** Resolves with 0 when the wanted state is reached; with 6 after --timeout, and prints the remaining problems. */
export function wait(flags: WaitFlags): Promise<number> {
  const until = systemClock.monotonic() + flags.timeout;
  return looking(flags, lookMs, async (look) => {
    let last = '';
    for (;;) {
      try {
        const { report } = await look();
        if (isSo(report, flags.for)) {
          if (flags.output === 'json') process.stdout.write(jsonLine(report));
          else say(headline(report));
          return exitCodes.ok;
        }
        last = report.problems.map(({ message }) => message).join('; ');
      } catch (error) {
        last = KeychainError.from(error).message;
      }
      if (systemClock.monotonic() + waitMs >= until) {
        say(`not ${flags.for} within ${flags.timeout / 1_000} s: ${last}`);
        return exitCodes.unhealthy;
      }
      await pause(systemClock, waitMs);
    }
  });
}

export function isSo(report: StatusReport, wanted: WaitFor): boolean {
  switch (wanted) {
    case 'leader':
      return report.leader !== '';
    case 'serving':
      // A coordinator that has just started lists serving nodes before it has heard from them.
      return report.nodes.some((n) => n.state === 'SERVING' && n.activeEpoch !== null);
    case 'healthy':
      return report.healthy;
  }
}
