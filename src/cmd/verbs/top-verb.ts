import { KeychainError } from '../../base/errors.js';
import { bytesText, numberText, spentText } from '../../base/number-text.js';
import { plain, say } from '../../base/terminal-text.js';
import type { GetLoadResponse } from '../../gen/keychaindb/v1/telemetry.js';
import type { Weights } from '../../telemetry/heavy-hitters.js';
import { reportedMax } from '../../telemetry/load.js';
import { topReport } from '../../telemetry/top.js';
import { shareOf, type TopReport, topLimitDefault, topOrders } from '../../telemetry/top-report.js';
import { command } from '../flags/command.js';
import { wholeNumber } from '../flags/parsers.js';
import { print, table } from '../terminal/output.js';
import { type ClientFlags, clientFlags, connectorAs, exitIfUnreachable } from './client-command.js';

export const top = command('top', {
  help: 'Show the heaviest clients and prefixes of the last minute.',
  examples: ['top', 'top --by bytes --limit 20'],
  flags: {
    ...clientFlags,
    '--by <measure>': {
      help: 'Order the rows by this measure.',
      choices: topOrders,
      default: 'cost',
      variable: false,
    },
    '--limit <count>': {
      help: 'Show this many clients, and this many prefixes.',
      parse: wholeNumber(1, reportedMax),
      default: topLimitDefault,
      variable: false,
    },
  },
  async run(_, flags) {
    exitIfUnreachable(flags);
    const report = topReport(await askEndpoints(flags), flags.by, flags.limit);
    print(flags.output === 'json' ? JSON.stringify(report) : topText(report));
    for (const { process, why } of report.silent) say(plain(`${process} is not counted: ${why}`));
  },
});

/** Each endpoint answers for all servers. A separate proxy is known to nobody else, so every endpoint is asked. */
async function askEndpoints(flags: ClientFlags): Promise<readonly GetLoadResponse[]> {
  const connect = await connectorAs(flags);
  const errors: unknown[] = [];
  const answers = await Promise.all(
    flags.endpoints.map(async (endpoint): Promise<GetLoadResponse> => {
      const client = connect([endpoint]);
      try {
        return await client.load();
      } catch (thrown) {
        errors.push(thrown);
        const why = KeychainError.from(thrown).message;
        return { processes: [], silent: [{ process: `the endpoint ${endpoint}`, why }] };
      } finally {
        client.close();
      }
    }),
  );
  if (errors.length === answers.length) throw errors[0];
  return answers;
}

export function topText(report: TopReport): string {
  const { total, clients, prefixes, servers } = report;
  const columns = ['REQUESTS', 'BYTES', 'TIME', 'SHARE'];
  const cells = (row: Weights): readonly string[] => [
    numberText(row.requests),
    bytesText(row.bytes),
    spentText(row.milliseconds),
    `${Math.round(100 * shareOf(row, report))}%`,
  ];
  if (clients.length === 0) return 'no requests in the last minute';
  const [requests, bytes, time] = cells(total);
  return [
    `last minute, by ${report.by}: ${requests} requests, ${bytes}, ${time}\n`,
    table(
      ['CLIENT', 'USER', 'CERTIFICATE', ...columns],
      clients.map((row) => [row.address, row.user || '-', row.certificate || '-', ...cells(row)]),
    ),
    table(
      ['PREFIX', ...columns],
      prefixes.map((row) => [row.prefix || '(none)', ...cells(row)]),
    ),
    table(
      ['SERVER', ...columns],
      servers.map((row) => [row.id, ...cells(row)]),
    ),
  ].join('\n');
}
