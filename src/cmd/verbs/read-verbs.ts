import { getJson, rangeEntryJson } from '../../api/json/json.js';
import { KeychainError } from '../../base/errors.js';
import { escaped, textFor } from '../../base/terminal-text.js';
import type { KeychainClient, RangeEntry, RangeOptions, ReadOptions } from '../../client/client.js';
import type { KeysInOrder } from '../../model/operations/transaction.js';
import type { FlagsOf } from '../flags/command.js';
import { wholeNumber } from '../flags/parsers.js';
import { shellCall } from '../terminal/input.js';
import { output, print } from '../terminal/output.js';
import type { ClientFlags } from './client-command.js';
import { clientCommand } from './client-command.js';
import { etcdRangeJson, writeOutFlag } from './etcdctl-output.js';

const limitFlag = {
  '--limit <count>': {
    help: 'Print at most this many keys; 0 prints all.',
    parse: wholeNumber(0),
    default: 0,
    variable: false,
  },
} as const;
/** etcdctl's name of `--revision`, where 0 means the newest. */
export const revFlag = {
  '--rev <revision>': {
    help: "This is etcdctl's name for --revision.",
    parse: wholeNumber(0),
    conflicts: 'revision',
    variable: false,
  },
} as const;
export const fromKeyFlag = {
  '--from-key': { help: 'Select all keys from <key> on.', default: false, variable: false },
} as const;
const revisionFlag = {
  '--revision <revision>': { help: 'Read at this revision.', parse: wholeNumber(1) },
  ...revFlag,
} as const;
export const nodeFlag = { '--node <id>': { help: 'Ask this node.' } } as const;
export const showSecretsFlag = {
  '--show-secrets': {
    help: "Show the values of Kubernetes' Secrets, which are hidden otherwise.",
    variable: false,
  },
} as const;

export const localFlag = {
  '--local': { help: 'Accept data that may be old. This works without a quorum.', default: false },
} as const;

type ReadFlags = FlagsOf<typeof revisionFlag & typeof nodeFlag & typeof localFlag>;
type ListFlags = ClientFlags & FlagsOf<typeof limitFlag> & { readonly printValueOnly?: boolean };

export const get = clientCommand('get', {
  help: 'Print the value of a key, or the keys and values of a range.',
  args: {
    '<key>': {},
    '[end]': { help: 'Print the range from <key> up to this key, which is left out.' },
  },
  flags: {
    ...limitFlag,
    '--keys-only': { help: 'Print no values.', default: false, variable: false },
    '--count-only': { help: 'Print only the number of keys.', default: false, variable: false },
    '--prefix': {
      help: 'Print all keys with this prefix, and their values.',
      default: false,
      variable: false,
    },
    ...fromKeyFlag,
    '--print-value-only': { help: 'Print no keys.', default: false, variable: false },
    ...writeOutFlag,
    ...revisionFlag,
    ...nodeFlag,
    ...localFlag,
  },
  examples: ['get app/color', 'get app/ --prefix --keys-only --limit 10', 'get a m --count-only'],
  async run(client, { key, end }, flags) {
    const { keysOnly, countOnly, printValueOnly } = flags;
    if (keysOnly && printValueOnly) {
      throw new KeychainError('BAD_REQUEST', 'give only one of --keys-only and --print-value-only');
    }
    const options = readOptionsOf(flags);
    const range = rangeOf(key, end, flags);
    const list = { ...options, ...(range ?? onlyKey(key)), keysOnly };
    if (flags.writeOut === 'json') return printAsEtcdctl(client, list, flags);
    if (countOnly) return printCount(client, list, flags);
    if (range !== undefined || keysOnly) return printRange(client, list, flags);
    const response = await client.get(key, options);
    if (response === undefined) {
      throw new KeychainError('KEY_NOT_FOUND', `there is no key ${JSON.stringify(key)}`);
    }
    if (flags.output === 'json') print(getJson(response));
    else printValue(response.value, printValueOnly);
  },
});

export const ls = clientCommand('ls', {
  help: 'Print the keys with this prefix.',
  examples: ['ls app/'],
  args: { '[prefix]': {} },
  flags: {
    ...limitFlag,
    '--count': { help: 'Print only how many there are.', default: false },
    '--prefix': {
      help: 'This changes nothing: `ls --prefix app/` is `ls app/`.',
      default: false,
      variable: false,
    },
    ...revisionFlag,
    ...localFlag,
  },
  run(client, { prefix = '' }, flags) {
    const options = { ...readOptionsOf(flags), prefix, keysOnly: true };
    return (flags.count ? printCount : printRange)(client, options, flags);
  },
});

/** The keys of `KEY END`, `KEY --prefix` or `KEY --from-key`; undefined: the one key. Throws BAD_REQUEST. */
export function rangeOf(
  key: string,
  end: string | undefined,
  { prefix, fromKey }: { readonly prefix: boolean; readonly fromKey: boolean },
): KeysInOrder | undefined {
  if ([end, prefix, fromKey].filter(Boolean).length > 1) {
    throw new KeychainError(
      'BAD_REQUEST',
      'give only one of --prefix, --from-key and the end of a range',
    );
  }
  // As in etcdctl: an empty end, such as an unset variable, does not mean all later keys.
  if (end) return { from: key, to: end };
  if (fromKey) return { from: key };
  return prefix ? { prefix: key } : undefined;
}

export function onlyKey(key: string): KeysInOrder {
  return { from: key, to: `${key}\0` };
}

const onlyCount = { keysOnly: true, limit: 1, count: true } as const;

/** The total of a progress bar. */
export async function countKeys(client: KeychainClient, prefix: string): Promise<number> {
  return (await client.range({ prefix, ...onlyCount, timeoutMs: 60_000 })).count;
}

export function readOptionsOf({
  node,
  local,
  rev,
  revision = rev || undefined,
}: ReadFlags): ReadOptions & { revision?: number } {
  return {
    ...(node !== undefined && { node }),
    ...(revision !== undefined && { revision }),
    local,
  };
}

/** Writes a value into a pipe or a file unchanged; at a terminal and in a shell, adds a line break. */
function printValue(value: Uint8Array, isLine: boolean): void {
  output().write(valueFor(value));
  if (isLine || process.stdout.isTTY || shellCall() !== undefined) process.stdout.write('\n');
}

function valueFor(value: Uint8Array): Uint8Array | string {
  return output().isTTY ? textFor(output(), Buffer.from(value).toString()) : value;
}

async function printCount(
  client: KeychainClient,
  options: RangeOptions,
  { output: format }: ListFlags,
): Promise<void> {
  const { count } = await client.range({ ...options, ...onlyCount });
  print(format === 'json' ? `{"count":"${count}"}` : `${count}`);
}

/** Each key on a line of its own, and its value on the next one; as JSON one object a line. */
async function printRange(
  client: KeychainClient,
  options: RangeOptions,
  { output: format, limit, printValueOnly = false }: ListFlags,
): Promise<void> {
  const page = limit > 0 ? { limit: Math.min(limit, 1_000) } : {};
  let count = 0;
  for await (const entry of client.entries({ ...options, ...page })) {
    if (format === 'json') print(rangeEntryJson(entry));
    else if (printValueOnly) printValue(entry.value, true);
    else printEntry(entry, options.keysOnly);
    count += 1;
    if (count === limit) break;
  }
}

export function printEntry({ key, value }: RangeEntry, isKeyOnly = false): void {
  output().write(output().isTTY ? escaped(Buffer.from(key).toString()) : key);
  output().write('\n');
  if (!isKeyOnly) printValue(value, true);
}

/** One object with all entries, so they are held in memory, as etcdctl holds them. */
async function printAsEtcdctl(
  client: KeychainClient,
  options: RangeOptions,
  { limit, countOnly }: { readonly limit: number; readonly countOnly: boolean },
): Promise<void> {
  const { revision, count } = await client.range({ ...options, ...onlyCount });
  const entries: RangeEntry[] = [];
  for await (const entry of countOnly ? [] : client.entries({ ...options, revision })) {
    if (entries.push(entry) === limit) break;
  }
  print(etcdRangeJson(revision, entries, count));
}
