import type { Command, Option } from 'commander';
import { shown } from '../../tools/log/text.js';
import { exitCodes } from '../base/exit-codes.js';
import { padded, say } from '../base/terminal-text.js';
import type { KeychainClient, KeyVersion, RangeOptions, ReadOptions } from '../client/client.js';
import { getJson, keyVersionJson, rangeEntryJson } from '../proxy/http/json.js';
import { client, verb } from './client-command.js';
import { explicitFlag, flag, wholeNumber } from './options.js';
import { shellCall } from './shell-call.js';
import { type ClientFlags, output, print, terminalWidth, withClient } from './verbs.js';

/** The verbs that read keys. */
export function reads(): readonly Command[] {
  return [
    client('get', 'print the value of a key')
      .argument('<key>')
      .addOption(
        explicitFlag('--prefix', 'print all keys that begin so, and their values').default(false),
      )
      .addOption(revisionFlag())
      .addOption(nodeFlag())
      .addOption(localFlag())
      .action(verb(get)),
    client('ls', 'print the keys that begin so')
      .argument('[prefix]')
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
  return flag('--revision <revision>', 'as the data was at this revision').argParser(
    wholeNumber(1, Number.MAX_SAFE_INTEGER),
  );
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

function optionsOf({ node, local, revision }: ReadFlags): ReadOptions & { revision?: number } {
  return {
    ...(node !== undefined && { node }),
    ...(revision !== undefined && { revision }),
    local,
  };
}

function get(key: string, flags: ReadFlags & { readonly prefix: boolean }): Promise<number> {
  const options = optionsOf(flags);
  return withClient(flags, async (client) => {
    if (flags.prefix) return printRange(client, { ...options, prefix: key }, flags);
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
  output().write(value);
  if (process.stdout.isTTY || shellCall() !== undefined) process.stdout.write('\n');
}

function list(prefix = '', flags: ReadFlags & { readonly count: boolean }): Promise<number> {
  const options = { ...optionsOf(flags), prefix, keysOnly: true };
  return withClient(flags, async (client) => {
    if (!flags.count) return printRange(client, options, flags);
    const { count } = await client.range({ ...options, limit: 1, count: true });
    print(flags.output === 'json' ? `{"count":"${count}"}` : `${count}`);
    return exitCodes.ok;
  });
}

/** Each key on a line of its own, and its value on the next one; as JSON one object a line. */
async function printRange(
  client: KeychainClient,
  options: RangeOptions,
  { output: format }: ClientFlags,
): Promise<number> {
  for await (const entry of client.entries(options)) {
    if (format === 'json') print(rangeEntryJson(entry));
    else {
      for (const bytes of options.keysOnly === true ? [entry.key] : [entry.key, entry.value]) {
        output().write(bytes);
        output().write('\n');
      }
    }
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
  return `${padded(revision, 10)}  ${padded(version, 8)}  ${value}`;
}
