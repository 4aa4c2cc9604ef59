import { archiveText } from '../../api/status/archive.js';
import { copiesText } from '../../api/status/copies-text.js';
import type { Problem } from '../../api/status/problems.js';
import type { NodeRow, StatusReport } from '../../api/status/report.js';
import { leftText } from '../../base/progress.js';
import { columnsIn, cut, plain } from '../../base/terminal-text.js';
import { describeEviction } from '../../telemetry/view-spans.js';
import { table } from '../terminal/output.js';

/* `keychaindb status` for a person at a terminal. Pipes get the tables of status.ts, which scripts may parse. */

const width = 80;
const shownEvictions = 3;

/** @param details the tables of all nodes and coordinators, for --wide */
export function statusScreen(report: StatusReport, details?: string): string {
  const blocks = [
    wrap(headline(report), ''),
    details ?? overview(report),
    ...copiesLines(report).map((line) => wrap(line, '')),
    ...engineLines(report).map((line) => wrap(line, '')),
    ...checks(report),
    ...evictionLines(report).map((line) => wrap(line, '')),
    ...(report.archive ? [wrap(`Archive ${archiveText(report.archive)}.`, '')] : []),
    ...report.problems.map((problem) => problemText(problem, report.nodes)),
    ...report.advice.map((advice) => problemText(advice, [], 'Advice')),
  ];
  return `${blocks.map((block) => block.trimEnd()).join('\n\n')}\n`;
}

function headline({ servers, nodes, problems }: StatusReport): string {
  const state =
    problems.length === 0
      ? 'Healthy'
      : `${problems.length} problem${problems.length === 1 ? '' : 's'}`;
  const [all, what] =
    servers.length === 0
      ? [nodes, 'nodes']
      : [servers.filter(({ role }) => role !== 'witness'), 'servers'];
  const serving = all.filter((each) => each.state.toLowerCase() === 'serving');
  const replicas = nodes.filter(({ role }) => role === 'replica');
  const current = replicas.filter(({ replica }) => replica?.current);
  const more =
    replicas.length > 0 ? `; ${current.length} of ${replicas.length} replicas are current` : '';
  return `${state}: ${serving.length} of ${all.length - replicas.length} ${what} serve${more}.`;
}

/** Nothing in a stored status, which knows of one copy only. */
export function copiesLines({ copies, coordinators }: StatusReport): readonly string[] {
  const isStored = coordinators.length > 0 && coordinators.every(({ answered }) => !answered);
  return isStored ? [] : [copiesText(copies)];
}

/** Names the nodes only if their engines differ. Nothing if no node reports its engine. */
export function engineLines({ nodes, format }: StatusReport): readonly string[] {
  const engines = new Set(nodes.flatMap(({ engine }) => engine ?? []));
  const texts = [...engines].sort().map((engine) => {
    const ids = nodes.filter((node) => node.engine === engine).map(({ id }) => id);
    return ids.length === nodes.length ? engine : `${engine} at ${ids.sort().join(', ')}`;
  });
  const why = format.roseBecause && `, because ${plain(format.roseBecause)}`;
  return texts.length === 0
    ? []
    : [`Storage engine: ${texts.join('; ')}. Data format: ${format.version}${why}.`];
}

/** The newest evictions of the last hour. `-o json` has more. */
export function evictionLines({ evictions }: StatusReport): readonly string[] {
  return evictions.slice(-shownEvictions).map((eviction) => {
    const { id, at } = eviction;
    return plain(`At ${at.slice(11, 19)}Z, ${id} was ${describeEviction(eviction)}.`);
  });
}

/** Nothing before the first scrub has ended. */
function checks({ nodes }: StatusReport): readonly string[] {
  if (nodes.every(({ checkedAt }) => !checkedAt)) return [];
  const times = nodes.map(({ id, checkedAt }) => {
    return `${plain(id)} ${checkedAt ? `${plain(checkedAt.slice(0, 16))}Z` : 'not yet'}`;
  });
  return [wrap(`Stores last checked whole: ${times.join(', ')}.`, '')];
}

/** One row for each process. */
function overview({ servers, nodes, coordinators, leader }: StatusReport): string {
  const hasZones = nodes.some(({ zone }) => zone !== '');
  const zoned = (text: string): readonly string[] => (hasZones ? [text || '-'] : []);
  const rows = [
    ...servers.map(({ id, address, state, role, zone, coordinator, version }) => {
      const node = nodes.find((n) => n.id === id);
      const roles = [
        node ? roleText(node) : role,
        coordinator !== '' && coordinator === leader ? 'leader' : '',
      ];
      return [
        id,
        address,
        state,
        roles.filter(Boolean).join(', '),
        revisionText(node),
        version,
        ...zoned(zone),
      ];
    }),
    ...nodes
      .filter(({ id }) => !servers.some((server) => server.id === id))
      .map((n) => [
        n.id,
        n.address,
        n.drained ? 'drained' : n.state.toLowerCase(),
        roleText(n),
        revisionText(n),
        n.version,
        ...zoned(n.zone),
      ]),
    ...coordinators
      .filter(({ id }) => !servers.some((server) => server.coordinator === id))
      .map((c) => [c.id, c.address, c.answered ? c.role : 'down', 'coordinator', '-', c.version]),
  ].map((row) => row.map(plain));
  const header = [
    rows.length === servers.length ? 'SERVER' : 'PROCESS',
    'ADDRESS',
    'STATE',
    'ROLE',
    'REVISION',
    'VERSION',
    ...zoned('ZONE'),
  ];
  const whole = table(header, rows);
  if (whole.split('\n').every((line) => columnsIn(line) <= width)) return whole;
  const narrow = ([id = '', , ...rest]: readonly string[]): string[] => [cut(id, 26), ...rest];
  return table(narrow(header), rows.map(narrow));
}

function roleText({ role, replica }: NodeRow): string {
  return role === 'replica' && replica?.source ? `replica of ${replica.source}` : role;
}

function revisionText(node: NodeRow | undefined): string {
  const lag = node?.role === 'replica' && node.lag ? ` (lag ${node.lag})` : '';
  return `${node?.revision ?? '-'}${lag}`;
}

function problemText(
  { kind, id, message, steps, passing }: Problem,
  nodes: readonly NodeRow[],
  label = passing ? 'Passing' : 'Problem',
): string {
  const lines = [wrap(`${label}: ${message}.`, '')];
  const joining = nodes.find((node) => kind === 'node-joining' && node.id === id);
  if (joining !== undefined) lines.push(progress(joining));
  for (const { text, command, irreversible } of steps) {
    const sentence = `${text.charAt(0).toUpperCase()}${text.slice(1)}${irreversible ? ' (cannot be undone)' : ''}`;
    lines.push(`  - ${wrap(`${sentence}${command === '' ? '.' : ':'}`, '    ').trimStart()}`);
    if (command !== '') lines.push(wrap(command, '      ', ' \\'));
  }
  return lines.join('\n');
}

function progress({ watermark, lag, transferShare, catchUpLeftMs }: NodeRow): string {
  const done = Number(watermark ?? 0);
  const total = done + (lag ?? 0);
  const share = transferShare ?? (total === 0 ? 0 : done / total);
  const entries = transferShare === null ? `, ${done} of ${total} entries` : '';
  const left = catchUpLeftMs ? `, about ${leftText(catchUpLeftMs / 1_000)}` : '';
  const bar = '#'.repeat(Math.floor(share * 24)).padEnd(24, '-');
  return `  [${bar}] ${Math.floor(share * 100)}%${entries}${left}`;
}

/** Breaks lines between words, never within quotes. @param continuation ends each line but the last */
function wrap(text: string, indent: string, continuation = ''): string {
  const lines: string[] = [];
  const words = continuation === '' ? /\S+/g : /(?:\\'|'[^']*'|\S)+/g;
  for (const [word] of plain(text).matchAll(words)) {
    const longer = `${lines.at(-1)} ${word}`;
    if (lines.length > 0 && columnsIn(longer + continuation) <= width) lines.splice(-1, 1, longer);
    else lines.push(indent + word);
  }
  return lines.join(`${continuation}\n`);
}
