import { InvalidArgumentError } from 'commander';
import type { FilterFlags } from '../../../tools/log/filter.js';
import type { LogIo } from '../../../tools/log/verb.js';
import { fromBase64 } from '../../api/json/json.js';
import { fromHex } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { parseTraceId } from '../../wire/trace-context.js';
import { archiveReadFlags } from '../flags/archive-flags.js';
import type { FlagsOf } from '../flags/command.js';
import { command, group } from '../flags/command.js';
import {
  duration,
  hostPort,
  isBareNumber,
  list,
  millisecondsOf,
  missingUnit,
  size,
  wholeNumber,
} from '../flags/parsers.js';
import { outputFlags } from './client-command.js';

/* `keychaindb log …`: the code is in tools/log/, and is loaded only when it is needed. */

const entryNumber = wholeNumber(0);
const dirArgument = { '<dir>': { help: 'data directory of a node or a coordinator' } } as const;
const logArgument = { '<dir>': { help: 'data directory or archive' } } as const;
const skipFlags = { '--skip-damaged': { help: 'skip damaged records', default: false } } as const;

/** Keys are bytes; on a command line they are text, or base64 with `--base64`. */
const keyFlags = {
  '--key <key>': { help: "of this key; in a coordinator's log: member", variable: 'withdrawn' },
  '--prefix <prefix>': { help: 'of keys with this prefix' },
  '--base64': { help: 'keys are given in base64', default: false },
} as const;

const filterFlags = {
  '--from <entry>': { help: 'from this log index on', parse: entryNumber },
  '--until <entry>': { help: 'through this one', parse: entryNumber },
  '--epoch <epoch>': { help: 'of this epoch', parse: entryNumber },
  '--term <term>': { help: 'of this term', parse: entryNumber },
  '--request <client[:seq]>': { help: 'of this client, or request of it', parse: request },
  '--trace <id>': { help: 'of this trace', parse: traceId },
  '--since <time>': { help: 'at or after: 2026-11-23T10:00:00Z, or 10m ago', parse: time },
  '--before <time>': { help: 'before', parse: time },
} as const;

const dump = command('dump', {
  help: 'print the entries of a log',
  args: logArgument,
  flags: {
    '--type <type,…>': { help: 'of these types: put, delete, …', parse: list },
    '--follow': { help: 'keep printing new entries', default: false },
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
  help: 'check a whole data directory for damage',
  args: dirArgument,
  flags: {
    ...outputFlags,
    '--skip-damaged': { help: 'show every fault, not only the first', default: false },
  },
  async run({ dir }, flags) {
    const { verify } = await import('../../../tools/log/verify.js');
    await runTool((io) => verify(dir, flags, io));
  },
});

const replay = command('replay', {
  help: 'rebuild the state at an entry, and show its hash',
  args: logArgument,
  flags: {
    '--until <entry>': {
      help: 'through this log index; else all that is committed',
      parse: entryNumber,
    },
    '--step': { help: 'show the state before and after each entry', default: false },
    '--state': { help: 'print the whole state as JSON', default: false },
    '--live <host:port>': {
      help: 'at the entry of this running node; compare the hashes',
      parse: hostPort,
    },
    '--live-cacert <file>': { help: 'CA of this node, if it has TLS' },
    '--live-cert <file>': { help: 'certificate of an operator, for this node' },
    '--live-key <file>': { help: 'the key of --live-cert' },
    ...keyFlags,
    ...outputFlags,
    ...archiveReadFlags,
  },
  async run({ dir }, flags) {
    const { replay } = await import('../../../tools/log/replay.js');
    await runTool((io) => replay(dir, withKeys(flags), io));
  },
});

const diff = command('diff', {
  help: "compare two nodes', or two coordinators', logs and states",
  args: { ...dirArgument, '<other-dir>': { help: 'data directory of the other one' } },
  flags: outputFlags,
  async run({ dir, 'other-dir': other }, flags) {
    const { diff } = await import('../../../tools/log/diff.js');
    await runTool((io) => diff([dir, other], flags, io));
  },
});

const bisect = command('bisect', {
  help: 'find the first entry after which a command fails',
  args: dirArgument,
  flags: {
    '--check <command>': {
      help: 'for the shell; the state comes as JSON on stdin',
      required: true,
    },
    '--from <entry>': { help: 'after which it passes', parse: entryNumber, default: 0 },
    '--until <entry>': {
      help: 'after which it fails; else all that is committed',
      parse: entryNumber,
    },
    '--check-timeout <time>': {
      help: 'how long one check may take',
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
  help: 'every write to a key, or change of a member',
  args: { ...logArgument, '<key>': {} },
  flags: {
    '--base64': { help: 'the key is given in base64', default: false },
    ...filterFlags,
    ...outputFlags,
    ...skipFlags,
    ...archiveReadFlags,
  },
  async run({ dir, key }, flags) {
    const { history } = await import('../../../tools/log/history.js');
    await runTool((io) => history(dir, { ...flags, key: bytesOf(key, flags.base64) }, io));
  },
});

const exportVerb = command('export', {
  help: 'print the trace of a past write, from the data directories of nodes',
  args: { '<dir...>': { help: 'data directories of nodes that it passed' } },
  flags: {
    '--trace <id>': { help: '32 hexadecimal digits', parse: traceId },
    '--revision <revision>': { help: 'of the write', parse: entryNumber },
    '--format <format>': {
      help: "OTLP's JSON, or a file for Jaeger's page",
      choices: ['otlp', 'jaeger'],
      default: 'otlp',
    },
    '--trace-content <bytes>': {
      help: 'bytes of keys and values that are shown; 0: neither',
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
  'read, check and replay the log in a data directory, also beside the process that runs on it',
  [dump, verify, replay, diff, bisect, history, exportVerb],
);

async function runTool(tool: (io: LogIo) => Promise<number>): Promise<never> {
  const { runVerb } = await import('../../../tools/log/verb.js');
  return runVerb(tool);
}

/** The flags, with the keys as bytes. */
function withKeys<Flags extends FlagsOf<typeof keyFlags>>({
  key,
  prefix,
  ...rest
}: Flags): Omit<Flags, 'key' | 'prefix'> & Pick<FilterFlags, 'key' | 'prefix'> {
  return {
    ...rest,
    ...(key !== undefined && { key: bytesOf(key, rest.base64) }),
    ...(prefix !== undefined && { prefix: bytesOf(prefix, rest.base64) }),
  };
}

function bytesOf(text: string, isBase64: boolean): Uint8Array {
  const bytes = isBase64 ? fromBase64(text) : new TextEncoder().encode(text);
  if (bytes !== undefined) return bytes;
  throw new KeychainError('BAD_REQUEST', `"${text}" is not base64`, { field: '--base64' });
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

/** Reads a moment, or how long ago it was. */
function time(text: string): number {
  // Date.parse reads "10" as October 2001. Four digits are a year.
  if (isBareNumber(text) && !/^\d{4}$/.test(text)) throw missingUnit(text);
  const ago = /^((?:[\d.]+ ?[a-z]+ ?)+?)(?: ago)?$/.exec(text)?.[1];
  if (ago !== undefined) return Date.now() - millisecondsOf(ago);
  const moment = Date.parse(text);
  if (Number.isNaN(moment)) {
    throw new InvalidArgumentError('2026-11-23T10:00:00Z, or 30s, 10m, 2h, 1d (ago) is wanted.');
  }
  return moment;
}
