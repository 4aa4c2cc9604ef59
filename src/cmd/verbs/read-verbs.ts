import { spawn } from 'node:child_process';
import { shown, textOrNot } from '../../../tools/log/text.js';
import { changesJson, getJson, keyVersionJson, rangeEntryJson } from '../../api/json/json.js';
import { KeychainError } from '../../base/errors.js';
import { escaped, say, textFor } from '../../base/terminal-text.js';
import type {
  KeyChange,
  KeychainClient,
  KeyVersion,
  RangeOptions,
  ReadOptions,
  WatchOptions,
} from '../../client/client.js';
import type { KeysInOrder } from '../../data/transaction.js';
import type { FlagsOf } from '../flags/command.js';
import { wholeNumber } from '../flags/parsers.js';
import { shellCall } from '../terminal/input.js';
import { output, print, terminalWidth } from '../terminal/output.js';
import type { ClientFlags } from './client-command.js';
import { clientCommand } from './client-command.js';
import { exitCodeOfChild } from './lock-verbs.js';

const limitFlag = {
  '--limit <count>': {
    help: 'print at most this many keys; 0: all',
    parse: wholeNumber(0),
    default: 0,
    variable: false,
  },
} as const;
const revisionFlag = {
  '--revision <revision>': { help: 'read at this revision', parse: wholeNumber(1) },
} as const;
const nodeFlag = { '--node <id>': { help: 'ask this node' } } as const;
const localFlag = {
  '--local': { help: 'any node may answer, with data that may be old', default: false },
} as const;

type ReadFlags = FlagsOf<typeof revisionFlag & typeof nodeFlag & typeof localFlag>;
type ListFlags = ClientFlags & FlagsOf<typeof limitFlag>;

export const get = clientCommand('get', {
  help: 'print the value of a key, or the keys and values of a range',
  args: {
    '<key>': {},
    '[end]': { help: 'print the range from <key> up to this key, which is left out' },
  },
  flags: {
    ...limitFlag,
    '--keys-only': { help: 'print no values', default: false, variable: false },
    '--count-only': { help: 'print only the number of keys', default: false, variable: false },
    '--prefix': {
      help: 'print all keys with this prefix, and their values',
      default: false,
      variable: 'withdrawn',
    },
    ...revisionFlag,
    ...nodeFlag,
    ...localFlag,
  },
  examples: ['get app/color', 'get app/ --prefix --keys-only --limit 10', 'get a m --count-only'],
  async run(client, { key, end }, flags) {
    const { prefix, keysOnly, countOnly } = flags;
    const options = readOptionsOf(flags);
    // As in etcdctl: an empty end, such as an unset variable, does not mean all later keys.
    const range = prefix || end ? rangeOf(key, end || undefined, prefix) : undefined;
    if (range !== undefined || keysOnly || countOnly) {
      const keys = range ?? { from: key, to: `${key}\0` };
      return (countOnly ? printCount : printRange)(
        client,
        { ...options, ...keys, keysOnly },
        flags,
      );
    }
    const response = await client.get(key, options);
    if (response === undefined) {
      throw new KeychainError('KEY_NOT_FOUND', `there is no key ${JSON.stringify(key)}`);
    }
    if (flags.output === 'json') print(getJson(response));
    else printValue(response.value);
  },
});

export const ls = clientCommand('ls', {
  help: 'print the keys with this prefix',
  args: { '[prefix]': {} },
  flags: {
    ...limitFlag,
    '--count': { help: 'print only how many there are', default: false },
    ...revisionFlag,
    ...localFlag,
  },
  run(client, { prefix = '' }, flags) {
    const options = { ...readOptionsOf(flags), prefix, keysOnly: true };
    return (flags.count ? printCount : printRange)(client, options, flags);
  },
});

export const history = clientCommand('history', {
  help: 'print the versions of a key, newest first',
  args: { '<key>': {} },
  flags: { ...nodeFlag, ...localFlag },
  async run(client, { key }, flags) {
    const isJson = flags.output === 'json';
    let page = await client.history(key, readOptionsOf(flags));
    if (page.versions.length === 0) {
      throw new KeychainError('KEY_NOT_FOUND', `there is no version of ${JSON.stringify(key)}`);
    }
    if (!isJson) print(line('REVISION', 'VERSION', 'VALUE'));
    for (;;) {
      for (const version of page.versions) print(isJson ? keyVersionJson(version) : row(version));
      const before = page.versions.at(-1)?.revision ?? 0;
      if (!page.more) break;
      page = await client.history(key, { ...readOptionsOf(flags), before });
    }
    if (page.historyFrom > 1) say(`history begins at revision ${page.historyFrom}`);
  },
});

export const watch = clientCommand('watch', {
  help: 'print the changes of a key, or of the keys from <key> up to a second one',
  args: {
    '<key>': {},
    '[command...]': {
      help: 'after --: run it for each change, with ETCD_WATCH_KEY, _VALUE, _REVISION and _EVENT_TYPE',
    },
  },
  flags: {
    '--prefix': { help: 'of all keys with this prefix', default: false, variable: 'withdrawn' },
    '--revision <revision>': {
      help: 'also older changes, from this revision on',
      parse: wholeNumber(1),
    },
    '--previous': { help: 'show the replaced values, too', default: false },
  },
  examples: ['watch app/ --prefix', 'watch app/config -- systemctl reload app'],
  async run(client, { key, command: words }, { prefix, revision, previous, output }) {
    // Commander drops the `--` between the end of a range and the command.
    const dashes = process.argv.indexOf('--');
    const before =
      dashes < 0 ? words.length : Math.max(0, words.length - (process.argv.length - dashes - 1));
    const [[end, ...more], command] = [words.slice(0, before), words.slice(before)];
    if (more.length > 0 || (words.length > 0 && shellCall() !== undefined)) {
      const message =
        'watch takes a key or two; a command follows after --. In keychaindb shell it takes one key';
      throw new KeychainError('BAD_REQUEST', message);
    }
    const options: WatchOptions = {
      ...(prefix || end ? rangeOf(key, end, prefix) : { key }),
      ...(revision !== undefined && { revision }),
      previous,
    };
    for await (const told of client.watch(options)) {
      if (output === 'json') print(changesJson(told.revision, told.changes));
      else for (const change of told.changes) print(textOf(change));
      if (command.length > 0) for (const change of told.changes) await runFor(change, command);
    }
  },
});

/** The keys of `KEY --prefix`, or of `KEY END`. Throws BAD_REQUEST. */
function rangeOf(key: string, end: string | undefined, isPrefix: boolean): KeysInOrder {
  if (end === undefined) return { prefix: key };
  if (!isPrefix) return { from: key, to: end };
  throw new KeychainError('BAD_REQUEST', '--prefix takes one key, not the end of a range');
}

/** The total of a progress bar. */
export async function countKeys(client: KeychainClient, prefix: string): Promise<number> {
  const options = { prefix, limit: 1, keysOnly: true, count: true, timeoutMs: 60_000 };
  return (await client.range(options)).count;
}

function readOptionsOf({ node, local, revision }: ReadFlags): ReadOptions & { revision?: number } {
  return {
    ...(node !== undefined && { node }),
    ...(revision !== undefined && { revision }),
    local,
  };
}

/** Writes a value into a pipe or a file unchanged; at a terminal and in a shell, adds a line break. */
function printValue(value: Uint8Array): void {
  output().write(valueFor(value));
  if (process.stdout.isTTY || shellCall() !== undefined) process.stdout.write('\n');
}

function valueFor(value: Uint8Array): Uint8Array | string {
  return output().isTTY ? textFor(output(), Buffer.from(value).toString()) : value;
}

async function printCount(
  client: KeychainClient,
  options: RangeOptions,
  { output: format }: ListFlags,
): Promise<void> {
  const { count } = await client.range({ ...options, keysOnly: true, limit: 1, count: true });
  print(format === 'json' ? `{"count":"${count}"}` : `${count}`);
}

/** Each key on a line of its own, and its value on the next one; as JSON one object a line. */
async function printRange(
  client: KeychainClient,
  options: RangeOptions,
  { output: format, limit }: ListFlags,
): Promise<void> {
  const page = limit > 0 ? { limit: Math.min(limit, 1_000) } : {};
  let count = 0;
  for await (const entry of client.entries({ ...options, ...page })) {
    if (format === 'json') print(rangeEntryJson(entry));
    else {
      const key = output().isTTY ? escaped(Buffer.from(entry.key).toString()) : entry.key;
      for (const line of options.keysOnly === true ? [key] : [key, valueFor(entry.value)]) {
        output().write(line);
        output().write('\n');
      }
    }
    count += 1;
    if (count === limit) break;
  }
}

function row({ revision, deleted, version, value }: KeyVersion): string {
  if (deleted) return line(`${revision}`, '', 'deleted');
  return line(`${revision}`, `${version}`, shown(value, terminalWidth() - 22));
}

function line(revision: string, version: string, value: string): string {
  return `${revision.padEnd(10)}  ${version.padEnd(8)}  ${value}`;
}

/** Linux takes 128 KiB in one variable, its name included. */
const variableBytesMax = 120 << 10;

/** The variables have the names that etcdctl gives them. The value comes on stdin, too, where it can be binary or large. */
async function runFor(
  change: KeyChange,
  [program = '', ...args]: readonly string[],
): Promise<void> {
  const variable = (bytes: Uint8Array): string | undefined =>
    bytes.includes(0) || bytes.length > variableBytesMax ? undefined : textOrNot(bytes);
  const child = spawn(program, args, {
    stdio: ['pipe', 'inherit', 'inherit'],
    env: {
      ...process.env,
      ETCD_WATCH_REVISION: `${change.revision}`,
      ETCD_WATCH_EVENT_TYPE: change.deleted ? 'DELETE' : 'PUT',
      ETCD_WATCH_KEY: variable(change.key),
      ETCD_WATCH_VALUE: variable(change.value),
    },
  });
  // The command need not read the value.
  child.stdin.on('error', () => child.stdin.destroy()).end(change.value);
  const code = await exitCodeOfChild(child, program);
  if (code !== 0) say(`${program} exited with ${code} at revision ${change.revision}`);
}

/** Revision, key and value on one line. */
function textOf({ revision, key, deleted, value, previous }: KeyChange): string {
  const room = Math.floor((terminalWidth() - 16) / (previous === undefined ? 2 : 3));
  const now = deleted ? 'deleted' : shown(value, room);
  const before = previous === undefined ? '' : `  before: ${shown(previous.value, room)}`;
  return `${String(revision).padEnd(10)}  ${shown(key, room)}  ${now}${before}`;
}
