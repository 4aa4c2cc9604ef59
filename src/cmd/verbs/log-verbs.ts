import { InvalidArgumentError } from 'commander';
import type { FilterFlags } from '../../../tools/log/filter.js';
import type { LogIo } from '../../../tools/log/verb.js';
import { fromHex } from '../../base/bytes.js';
import { parseTraceId } from '../../rpc/streams/trace-context.js';
import { archiveReadFlags } from '../flags/archive-flags.js';
import type { FlagsOf } from '../flags/command.js';
import { command, group } from '../flags/command.js';
import { several } from '../flags/flag-input.js';
import { duration, hostPort, list, size, wholeNumber, zonedTime } from '../flags/parsers.js';
import { keyIn, selectionFlags, selectionOf, texts } from '../flags/selection-flags.js';
import { outputFlags } from './client-command.js';

/* `keychaindb log …`: the code is in tools/log/, and is loaded only when it is needed. */

const entryNumber = wholeNumber(0);
const dirArgument = {
  '<dir>': {
    help: 'Name the data directory of a node or a coordinator. A server has them in DIR/node and DIR/coordinator.',
  },
} as const;
const logArgument = {
  '<dir>': { help: 'Name an archive, or the data directory of a node or a coordinator.' },
} as const;
const skipFlags = { '--skip-damaged': { help: 'Skip damaged records.', default: false } } as const;

const keyFlags = {
  '--key <key>': {
    help: "Select this key, or in a coordinator's log this member. You can repeat this flag.",
    parse: texts,
    variable: false,
  },
  ...selectionFlags,
} as const;

const revisionNumber = { parse: wholeNumber(1), variable: false } as const;

/** The state at which a replay or a search ends. */
const endFlags = {
  '--to-revision <revision>': {
    help: 'End at the state of this revision.',
    ...revisionNumber,
    conflicts: 'until',
  },
  '--to-time <time>': {
    help: "End at the state at this time, such as 2026-11-23T10:00:00Z or '10m ago'.",
    parse: zonedTime,
    conflicts: 'toRevision',
    variable: false,
  },
} as const;

const filterFlags = {
  '--type <type,…>': {
    help: 'Select the entries of these types. put and delete also select the writes within transactions, and the ends of leases.',
    parse: several((text) => list(text)),
  },
  '--by <author>': {
    help: 'Select the entries of this user or address. You can repeat this flag.',
    parse: texts,
    variable: false,
  },
  '--revision <revision>': { help: 'Select the entries of this revision.', ...revisionNumber },
  '--from-revision <revision>': {
    help: 'Begin at this revision.',
    ...revisionNumber,
    conflicts: 'revision',
  },
  '--to-revision <revision>': {
    help: 'Stop after this revision.',
    ...revisionNumber,
    conflicts: 'revision',
  },
  '--from <entry>': { help: 'Begin at this log index.', parse: entryNumber },
  '--until <entry>': { help: 'Stop after this log index.', parse: entryNumber },
  '--epoch <epoch>': { help: 'Select the entries of this epoch.', parse: entryNumber },
  '--term <term>': { help: 'Select the entries of this Raft term.', parse: entryNumber },
  '--request <client[:seq]>': {
    help: 'Select the entries of this client, or of one of its requests.',
    parse: request,
  },
  '--trace <id>': { help: 'Select the entries of this trace.', parse: traceId },
  '--since <time>': {
    help: "Select the entries at or after this time, such as 2026-11-23T10:00:00Z or '10m ago'.",
    parse: zonedTime,
  },
  '--before <time>': { help: 'Select the entries before this time.', parse: zonedTime },
} as const;

const dump = command('dump', {
  help: 'Print the entries of a log.',
  examples: [
    'log dump data/node --prefix app/ --since 1h',
    'log dump /mnt/backup/prod --by bob --type delete --since 2d --writes',
  ],
  args: logArgument,
  flags: {
    '--writes': {
      help: 'Print each write of an entry by itself, also each key of a deleted range.',
      variable: false,
    },
    '--follow': { help: 'Keep printing new entries.', default: false },
    ...keyFlags,
    ...filterFlags,
    ...outputFlags,
    ...skipFlags,
    ...archiveReadFlags,
  },
  async run({ dir }, flags) {
    const { dump } = await import('../../../tools/log/dump.js');
    await runTool((io) => dump(dir, withKeys(flags), io));
  },
});

const verify = command('verify', {
  help: 'Check a whole data directory for damage.',
  examples: ['log verify data/node'],
  args: dirArgument,
  flags: {
    ...outputFlags,
    '--skip-damaged': { help: 'Show every fault, not only the first.', default: false },
  },
  async run({ dir }, flags) {
    const { verify } = await import('../../../tools/log/verify.js');
    await runTool((io) => verify(dir, flags, io));
  },
});

const replay = command('replay', {
  help: 'Rebuild the state at an entry, and show its hash.',
  examples: ['log replay data/node --to-revision 3710 --key app/color'],
  args: logArgument,
  flags: {
    '--until <entry>': {
      help: 'Stop after this log index. The default is the last committed entry.',
      parse: entryNumber,
    },
    ...endFlags,
    '--revision <revision>': {
      help: 'This is another name for --to-revision.',
      ...revisionNumber,
      conflicts: 'toRevision',
    },
    '--step': { help: 'Show the state before and after each entry.', default: false },
    '--state': { help: 'Print the whole state as JSON.', default: false },
    '--live <host:port>': {
      help: 'Replay as far as the running node at this address has come, and compare the hashes.',
      parse: hostPort,
    },
    '--live-cacert <file>': { help: 'Connect to that node with TLS, and trust this CA.' },
    '--live-cert <file>': { help: "Present this operator's certificate to that node." },
    '--live-key <file>': { help: 'Read the private key of --live-cert from this file.' },
    ...keyFlags,
    ...outputFlags,
    ...archiveReadFlags,
  },
  async run({ dir }, flags) {
    const { replay } = await import('../../../tools/log/replay.js');
    const { revision, ...others } = withKeys(flags);
    await runTool((io) =>
      replay(dir, { ...others, ...(revision && { toRevision: revision }) }, io),
    );
  },
});

const diff = command('diff', {
  help: "Compare two nodes', or two coordinators', logs and states.",
  examples: ['log diff s1/node s2/node'],
  args: { ...dirArgument, '<other-dir>': { help: 'Name the data directory to compare it with.' } },
  flags: outputFlags,
  async run({ dir, 'other-dir': other }, flags) {
    const { diff } = await import('../../../tools/log/diff.js');
    await runTool((io) => diff([dir, other], flags, io));
  },
});

const bisect = command('bisect', {
  help: 'Find the first entry after which a command fails.',
  examples: ['log bisect data/node --prefix app/ --check ./is-valid.sh'],
  args: dirArgument,
  flags: {
    '--check <command>': {
      help: 'Run this shell command on each tested state, which comes on stdin with one line of JSON for each key.',
      required: true,
    },
    '--from <entry>': {
      help: 'Begin at this log index, at which the check passes.',
      parse: entryNumber,
      default: 0,
    },
    '--until <entry>': {
      help: 'End at this log index, at which the check fails. The default is the last committed entry.',
      parse: entryNumber,
    },
    '--from-revision <revision>': {
      help: 'Begin at the state of this revision.',
      ...revisionNumber,
      conflicts: 'from',
    },
    '--from-time <time>': {
      help: 'Begin at the state at this time.',
      parse: zonedTime,
      conflicts: 'fromRevision',
      variable: false,
    },
    ...endFlags,
    '--check-timeout <time>': {
      help: 'Let one check take at most this long.',
      parse: duration,
      default: 30_000,
      defaultText: '30s',
    },
    ...keyFlags,
    ...outputFlags,
  },
  async run({ dir }, flags) {
    const { bisect } = await import('../../../tools/log/bisect.js');
    await runTool((io) => bisect(dir, withKeys(flags), io));
  },
});

const history = command('history', {
  help: 'Print every write to a key, or every change of a member.',
  examples: ['log history data/node app/color'],
  args: { ...logArgument, '<key>': {} },
  flags: {
    '--base64': { help: 'Read <key> as base64.', default: false },
    ...filterFlags,
    ...outputFlags,
    ...skipFlags,
    ...archiveReadFlags,
  },
  async run({ dir, key }, flags) {
    const { history } = await import('../../../tools/log/history.js');
    await runTool((io) => history(dir, { ...flags, key: keyIn(key, flags.base64) }, io));
  },
});

const exportVerb = command('export', {
  help: 'Print the trace of a past write, from the data directories of nodes.',
  examples: ['log export s1/node s2/node --revision 3711 --format jaeger'],
  args: { '<dir...>': { help: 'Name the data directories of the nodes that the write passed.' } },
  flags: {
    '--trace <id>': {
      help: 'Select the write by its trace id of 32 hexadecimal digits.',
      parse: traceId,
    },
    '--revision <revision>': { help: 'Select the write by its revision.', parse: entryNumber },
    '--format <format>': {
      help: "Print OTLP's JSON, or a file for Jaeger's UI.",
      choices: ['otlp', 'jaeger'],
      default: 'otlp',
    },
    '--trace-content <bytes>': {
      help: 'Show this many bytes of keys and values.',
      parse: size(0, 4_096),
      default: 0,
    },
  },
  async run({ dir }, flags) {
    const { exportTrace } = await import('../../../tools/log/export.js');
    await runTool((io) => exportTrace(dir, flags, io));
  },
});

export const log = group(
  'log',
  'Read, check and replay the log in a data directory, also beside the process that runs on it.',
  [dump, verify, replay, diff, bisect, history, exportVerb],
);

async function runTool(tool: (io: LogIo) => Promise<number>): Promise<never> {
  const { runVerb } = await import('../../../tools/log/verb.js');
  return runVerb(tool);
}

function withKeys<Flags extends FlagsOf<typeof keyFlags>>(
  flags: Flags,
): Flags & Pick<FilterFlags, 'keys'> {
  return { ...flags, keys: selectionOf(flags.key ?? [], flags) };
}

function traceId(text: string): string {
  const id = parseTraceId(text);
  if (id === undefined) throw new InvalidArgumentError('32 hexadecimal digits are wanted.');
  return id;
}

/** `<client id in hex>[:<seq>]` */
function request(text: string): NonNullable<FilterFlags['request']> {
  const [clientId = '', seq] = text.split(':');
  const number = seq === undefined ? undefined : Number(seq);
  const isClient = clientId.length === 32 && fromHex(clientId) !== undefined;
  if (!isClient || (number !== undefined && !Number.isSafeInteger(number))) {
    throw new InvalidArgumentError('CLIENT[:SEQ] is wanted, a client has 32 hexadecimal digits.');
  }
  return { clientId: clientId.toLowerCase(), seq: number };
}
