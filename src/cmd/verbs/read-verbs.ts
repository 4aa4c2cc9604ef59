import type { Command, Option } from 'commander';
import { shown } from '../../../tools/log/text.js';
import { getJson, keyVersionJson, rangeEntryJson } from '../../api/json/json.js';
import { exitCodes } from '../../base/exit-codes.js';
import { escaped, say, textFor } from '../../base/terminal-text.js';
import type { KeychainClient, KeyVersion, RangeOptions, ReadOptions } from '../../client/client.js';
import { explicitFlag, flag, wholeNumber } from '../flags/options.js';
import { shellCall } from '../terminal/shell-call.js';
import { client, verb } from './client-command.js';
import { type ClientFlags, output, print, rangeOf, terminalWidth, withClient } from './verbs.js';

/** The verbs that read keys. */
export function reads(): readonly Command[] {
  return [
    client('get', 'print the value of a key, or the keys and values of a range')
      .argument('<key>')
      .argument('[end]', 'print the range from <key> up to this key, which is left out')
      .addOption(limitFlag())
      .addOption(explicitFlag('--keys-only', 'print no values').default(false))
      .addOption(explicitFlag('--count-only', 'print only the number of keys').default(false))
      .addOption(
        explicitFlag('--prefix', 'print all keys with this prefix, and their values').default(
          false,
        ),
      )
      .addOption(revisionFlag())
      .addOption(nodeFlag())
      .addOption(localFlag())
      .action(verb(get)),
    client('ls', 'print the keys with this prefix')
      .argument('[prefix]')
      .addOption(limitFlag())
      .addOption(flag('--count', 'print only how many there are').default(false))
      .addOption(revisionFlag())
      .addOption(localFlag())
      .action(verb(list)),
    client('history', 'print the versions of a key, newest first')
      .argument('<key>')
      .addOption(nodeFlag())
      .addOption(localFlag())
      .action(verb(history)),
  ];
}

function revisionFlag(): Option {
  return flag('--revision <revision>', 'read at this revision').argParser(
    wholeNumber(1, Number.MAX_SAFE_INTEGER),
  );
}

function limitFlag(): Option {
  return explicitFlag('--limit <count>', 'print at most this many keys; 0: all')
    .argParser(wholeNumber(0, Number.MAX_SAFE_INTEGER))
    .default(0);
}

function nodeFlag(): Option {
  return flag('--node <id>', 'ask this node');
}

function localFlag(): Option {
  return flag('--local', 'any node may answer, with data that may be old').default(false);
}

interface ReadFlags extends ClientFlags {
  readonly node?: string;
  readonly local: boolean;
  readonly revision?: number;
}

interface ListFlags extends ReadFlags {
  readonly limit: number;
}

interface GetFlags extends ListFlags {
  readonly prefix: boolean;
  readonly keysOnly: boolean;
  readonly countOnly: boolean;
}

function optionsOf({ node, local, revision }: ReadFlags): ReadOptions & { revision?: number } {
  return {
    ...(node !== undefined && { node }),
    ...(revision !== undefined && { revision }),
    local,
  };
}

function get(key: string, typedEnd: string | undefined, flags: GetFlags): Promise<number> {
  // As in etcdctl: an empty end, such as an unset variable, does not mean all later keys.
  const end = typedEnd || undefined;
  const options = optionsOf(flags);
  const { prefix, keysOnly, countOnly } = flags;
  const isRange = prefix || end !== undefined;
  return withClient(flags, async (client) => {
    if (isRange || keysOnly || countOnly) {
      const keys = isRange ? rangeOf(key, end, prefix) : { from: key, to: `${key}\0` };
      return (countOnly ? printCount : printRange)(
        client,
        { ...options, ...keys, keysOnly },
        flags,
      );
    }
    const response = await client.get(key, options);
    if (response === undefined) {
      say(`KEY_NOT_FOUND: there is no key ${JSON.stringify(key)}`);
      return exitCodes.notFound;
    }
    if (flags.output === 'json') print(getJson(response));
    else printValue(response.value);
    return exitCodes.ok;
  });
}

/** Writes a value into a pipe or a file unchanged; at a terminal and in a shell, adds a line break. */
function printValue(value: Uint8Array): void {
  output().write(valueFor(value));
  if (process.stdout.isTTY || shellCall() !== undefined) process.stdout.write('\n');
}

function valueFor(value: Uint8Array): Uint8Array | string {
  return output().isTTY ? textFor(output(), Buffer.from(value).toString()) : value;
}

function list(prefix = '', flags: ListFlags & { readonly count: boolean }): Promise<number> {
  const options = { ...optionsOf(flags), prefix, keysOnly: true };
  return withClient(flags, (client) =>
    (flags.count ? printCount : printRange)(client, options, flags),
  );
}

async function printCount(
  client: KeychainClient,
  options: RangeOptions,
  { output: format }: ListFlags,
): Promise<number> {
  const { count } = await client.range({ ...options, keysOnly: true, limit: 1, count: true });
  print(format === 'json' ? `{"count":"${count}"}` : `${count}`);
  return exitCodes.ok;
}

/** Each key on a line of its own, and its value on the next one; as JSON one object a line. */
async function printRange(
  client: KeychainClient,
  options: RangeOptions,
  { output: format, limit }: ListFlags,
): Promise<number> {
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
  return exitCodes.ok;
}

/** One version a line. */
function history(key: string, flags: ReadFlags): Promise<number> {
  const isJson = flags.output === 'json';
  return withClient(flags, async (client) => {
    let page = await client.history(key, optionsOf(flags));
    if (page.versions.length === 0) {
      say(`KEY_NOT_FOUND: there is no version of ${JSON.stringify(key)}`);
      return exitCodes.notFound;
    }
    if (!isJson) print(line('REVISION', 'VERSION', 'VALUE'));
    for (;;) {
      for (const version of page.versions) print(isJson ? keyVersionJson(version) : row(version));
      const before = page.versions.at(-1)?.revision ?? 0;
      if (!page.more) break;
      page = await client.history(key, { ...optionsOf(flags), before });
    }
    if (page.historyFrom > 1) say(`history begins at revision ${page.historyFrom}`);
    return exitCodes.ok;
  });
}

function row({ revision, deleted, version, value }: KeyVersion): string {
  if (deleted) return line(`${revision}`, '', 'deleted');
  return line(`${revision}`, `${version}`, shown(value, terminalWidth() - 22));
}

function line(revision: string, version: string, value: string): string {
  return `${revision.padEnd(10)}  ${version.padEnd(8)}  ${value}`;
}
