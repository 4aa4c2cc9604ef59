import { archiveText } from '../../api/status/archive.js';
import { askStatus } from '../../api/status/asking.js';
import type { NodeRow, StatusReport } from '../../api/status/report.js';
import { statusReport } from '../../api/status/report.js';
import { every, pause, systemClock } from '../../base/clock.js';
import { isUnanswered, KeychainError } from '../../base/errors.js';
import { exitCodes } from '../../base/exit-codes.js';
import { say, textFor } from '../../base/terminal-text.js';
import { clusterVerbs } from '../../client/cluster-verbs.js';
import { CoordinatorService } from '../../gen/keychaindb/v1/coordinator.js';
import type { FlagsOf } from '../flags/command.js';
import { command, group } from '../flags/command.js';
import { durationTo } from '../flags/parsers.js';
import { shellCall } from '../terminal/input.js';
import { table } from '../terminal/output.js';
import { failed } from '../terminal/process.js';
import type { ClientFlags } from './client-command.js';
import { clientFlags, connectorOf, exitIfUnreachable, flagsToReach } from './client-command.js';
import { coordinatorsTable } from './cluster-verbs.js';
import { copiesLines, engineLines, evictionLines, statusScreen } from './status-screen.js';
import { waitReasons } from './waiting-servers.js';

const statusFlags = {
  '--watch': { help: 'Refresh every second.', default: false },
  '--wide': { help: 'At a terminal, show all columns of nodes and coordinators.', default: false },
} as const;

type StatusFlags = ClientFlags & Partial<FlagsOf<typeof statusFlags>>;

const waits = ['leader', 'serving', 'healthy'] as const;
type WaitFor = (typeof waits)[number];

/** Milliseconds between two looks. */
const watchMs = 1_000;
const waitMs = 200;
/** Milliseconds that one look may take. */
const lookMs = 2_000;
/** Milliseconds in which a server must show its stored view. */
const storedMs = 2_000;
/** Milliseconds for which a command may print nothing. */
const silentMs = 4_500;

export const status = command('status', {
  help: 'Print the state of the cluster, its problems and their remedies.',
  examples: ['status --endpoints 10.0.0.1:7400', 'status --watch'],
  flags: { ...clientFlags, ...statusFlags },
  run: (_, flags) => printStatus(flags),
});

export const endpoint = group('endpoint', "Run `status` by etcdctl's name.", [
  command('health', {
    help: 'Print the state of the cluster.',
    examples: ['endpoint health'],
    flags: clientFlags,
    run: (_, flags) => printStatus(flags),
  }),
]);

/** Exits with 6 after --timeout, and prints the remaining problems. The cluster need not run yet. */
export const wait = command('wait', {
  help: 'Wait until the cluster has a state, or --timeout has passed.',
  flags: {
    ...clientFlags,
    '--timeout <time>': {
      ...clientFlags['--timeout <time>'],
      parse: durationTo(Number.MAX_SAFE_INTEGER, 'any longer time', 100),
    },
    '--for <state>': {
      help: 'Wait until the coordinators have a leader, a node serves, or the cluster is healthy.',
      choices: waits,
      default: 'healthy',
    },
  },
  examples: ['wait --timeout 5m'],
  run: (_, flags) =>
    looking(flags, lookMs, async (look) => {
      const until = systemClock.monotonic() + flags.timeout;
      let last = '';
      let said = '';
      let noticeAt = systemClock.monotonic() + noticeMs;
      for (;;) {
        try {
          const { report } = await look();
          if (isSo(report, flags.for)) {
            if (flags.output === 'json') process.stdout.write(jsonLine(report));
            else {
              sayProblems(report);
              say(headline(report));
            }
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
        if (systemClock.monotonic() >= noticeAt) {
          say(`not ${flags.for} yet: ${last === said ? 'for the same reason' : last}`);
          said = last;
          noticeAt = systemClock.monotonic() + noticeMs;
        }
        await pause(systemClock, waitMs);
      }
    }),
});

/** Milliseconds after which `wait` says again what it waits for. A look may delay that. */
const noticeMs = silentMs - lookMs;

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

interface Seen {
  readonly report: StatusReport;
  readonly table: string;
}

/** @param orStored if no coordinator knows the chain, ask a server for its stored view (V5) */
type Look = (orStored?: boolean) => Promise<Seen>;

async function looking(
  flags: ClientFlags,
  timeoutMs: number,
  work: (look: Look) => Promise<number>,
): Promise<number> {
  const toReach = Object.entries(flagsToReach(flags)).flatMap(([name, value]) =>
    value ? `${name}=${value}` : [],
  );
  const verbs = clusterVerbs({
    addresses: flags.endpoints,
    clock: systemClock,
    connector: connectorOf(flags),
  });
  try {
    return await work(async (orStored = false) => {
      const stored = () => verbs.call(CoordinatorService.chainStatus, { stored: true }, storedMs);
      const { chain, cluster } = await askStatus(verbs, timeoutMs, orStored ? stored : undefined)
        .catch(async (error: unknown) => {
          const reasons = isUnanswered(error)
            ? await waitReasons(flags.endpoints, connectorOf(flags))
            : [];
          throw reasons.length === 0 ? error : new KeychainError('NOT_SERVING', reasons.join('; '));
        })
        .finally(
          every(systemClock, silentMs, () =>
            say(`still waiting for ${flags.endpoints.join(', ')}`),
          ),
        );
      const report = statusReport(chain, cluster, toReach);
      return { report, table: `${nodesTable(report)}\n${coordinatorsTable(cluster.coordinators)}` };
    });
  } catch (error) {
    return failed(error);
  } finally {
    verbs.close();
  }
}

/** Exit code 6 if there is a problem. */
function printStatus(flags: StatusFlags): Promise<number> {
  exitIfUnreachable(flags);
  return looking(flags, flags.timeout, async (look) => {
    if (flags.watch !== true) {
      const seen = await look(true);
      print(seen, flags);
      return seen.report.healthy ? exitCodes.ok : exitCodes.unhealthy;
    }
    while (shellCall()?.interrupted.aborted !== true) {
      // An operator watches while a cluster fails: report a failed look, and look again.
      await look(true).then((seen) => print(seen, flags), failed);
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
  for (const line of [...copiesLines(report), ...engineLines(report), ...evictionLines(report)])
    say(line);
  if (report.archive) say(`archive ${archiveText(report.archive)}`);
  sayProblems(report);
  for (const { message, command } of report.advice) say(`advice: ${message}: ${command}`);
}

function sayProblems({ problems }: StatusReport): void {
  for (const { message, command } of problems) say(`problem: ${message}: ${command}`);
}

function headline({ epoch, term, leader, healthy, problems }: StatusReport): string {
  const state = healthy
    ? 'healthy'
    : `${problems.length} ${problems.length === 1 ? 'problem' : 'problems'}`;
  return `${state}; epoch ${epoch}; coordinators led by ${leader || 'nobody'} in term ${term}`;
}

type Columns = Readonly<Record<string, (node: NodeRow) => string | number | null>>;

const nodeColumns: Columns = {
  NODE: (n) => n.id,
  ADDRESS: (n) => n.address,
  STATE: (n) => (n.drained ? `${n.state} (drained)` : n.state),
  ROLE: (n) => n.role,
  REVISION: (n) => n.revision,
  INDEX: (n) => n.index,
  WATERMARK: (n) => n.watermark,
  LAG: (n) => n.lag,
  STAGED: (n) => n.stagedKeys,
  'READ LEASE': (n) => readLeaseOf(n.readLeaseMs),
  INCARNATION: (n) => n.incarnation,
  SINCE: (n) => n.since,
  VERSION: (n) => n.version,
};

/** These columns come last and only if they are used, since scripts count the others. */
const spareColumns: Columns = {
  ZONE: (n) => n.zone || '-',
  SOURCE: (n) => n.replica?.source || '-',
};

function nodesTable({ nodes }: StatusReport): string {
  const hasMore = nodes.some(({ zone, spare }) => zone !== '' || spare);
  const columns = hasMore ? { ...nodeColumns, ...spareColumns } : nodeColumns;
  const rows = nodes.map((node) => Object.values(columns).map((cell) => String(cell(node) ?? '-')));
  return table(Object.keys(columns), rows);
}

/** The read lease of a node that is alone in the chain never ends. */
function readLeaseOf(readLeaseMs: number | null): string {
  if (readLeaseMs === null) return '-';
  if (readLeaseMs >= 1e9) return 'alone';
  return readLeaseMs === 0 ? 'none' : `${readLeaseMs} ms`;
}
