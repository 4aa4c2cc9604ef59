import { quotaStatusJson } from '../../api/json/quota-json.js';
import { KeychainError } from '../../base/errors.js';
import { keyText } from '../../base/key-text.js';
import { bytesText, numberText } from '../../base/number-text.js';
import { say } from '../../base/terminal-text.js';
import type { PrefixUsage, Quota, QuotaStatus } from '../../client/client.js';
import { foldersMax } from '../../model/operations/top-folders.js';
import { type CommandSpec, group } from '../flags/command.js';
import { size, wholeNumber } from '../flags/parsers.js';
import { print, table } from '../terminal/output.js';
import { done } from './auth-verbs.js';
import { clientCommand } from './client-command.js';

export const quota: CommandSpec = group('quota', 'Limit the keys and bytes of prefixes.', [
  clientCommand('set', {
    help: 'Set the quota of a prefix, or replace it.',
    examples: [
      'quota set /registry/ --each --bytes 1GiB --keys 500000',
      'quota set /registry/pods/ --bytes 4GiB',
    ],
    args: { '<prefix>': {} },
    flags: {
      '--keys <count>': {
        help: 'Allow at most this many keys.',
        parse: wholeNumber(1),
        variable: false,
      },
      '--bytes <size>': {
        help: 'Allow at most this size of keys and values, such as 500MiB. History does not count.',
        parse: size(1),
        variable: false,
      },
      '--each': {
        help: 'Limit each folder right below the prefix, also future ones. A folder’s own quota replaces this one.',
        default: false,
        variable: false,
      },
    },
    async run({ quotas }, { prefix }, flags) {
      const { keys: maxKeys, bytes: maxBytes, each } = flags;
      if (maxKeys === undefined && maxBytes === undefined)
        throw new KeychainError(
          'BAD_REQUEST',
          'the quota has no limit: give --keys, --bytes, or both',
        );
      await done(quotas.set(prefix, { maxKeys, maxBytes, each }), flags);
    },
  }),
  clientCommand('ls', {
    help: 'Print all quotas, and how much of them is used.',
    examples: ['quota ls', 'quota ls --limit 100'],
    alias: 'list',
    flags: {
      '--limit <count>': {
        help: 'Print this many of the fullest folders of each quota with --each.',
        parse: wholeNumber(1, foldersMax),
        default: 10,
        variable: false,
      },
    },
    async run(client, _, { limit, output }) {
      const { quotas } = await client.quotas.list({ limit });
      if (output === 'json') {
        for (const each of quotas) print(quotaStatusJson(each));
        return;
      }
      print(table(['PREFIX', 'KEYS', 'BYTES', 'QUOTA OF'], quotas.flatMap(rowsOf)));
      for (const { quota, usage, folderCount } of quotas) {
        if (quota === undefined || folderCount <= usage.length) continue;
        const shown = `the fullest ${usage.length} of ${numberText(folderCount)} folders`;
        say(`${nameOf(quota)}: these are ${shown}; --limit shows up to ${numberText(foldersMax)}`);
      }
    },
  }),
  clientCommand('rm', {
    help: 'Remove the quota of a prefix.',
    examples: ['quota rm /registry/pods/'],
    alias: 'remove',
    args: { '<prefix>': {} },
    run: ({ quotas }, { prefix }, flags) => done(quotas.remove(prefix), flags),
  }),
]);

function rowsOf({ quota, usage }: QuotaStatus): readonly (readonly string[])[] {
  if (quota === undefined) return [];
  const rowOf = (
    prefix: string,
    { keys, bytes }: Omit<PrefixUsage, 'prefix'>,
  ): readonly string[] => [
    prefix,
    usedText(keys, quota.maxKeys, numberText),
    usedText(bytes, quota.maxBytes, bytesText),
    nameOf(quota),
  ];
  if (usage.length === 0) return [rowOf('(no folder yet)', { keys: 0, bytes: 0 })];
  return usage.map((each) => rowOf(keyText(each.prefix), each));
}

function nameOf({ prefix, each }: Quota): string {
  return each ? `each in ${keyText(prefix) || '""'}` : keyText(prefix);
}

/** Rounds down, so that 100 % means full. */
function usedText(used: number, max: number | undefined, text: (count: number) => string): string {
  if (max === undefined) return text(used);
  return `${text(used)} of ${text(max)} (${Math.floor((100 * used) / max)} %)`;
}
