import { hash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Command, Option } from 'commander';
import {
  type EtcdSetting,
  isEtcdSwitch,
  isSharedFlag,
  jwtOption,
  ruleFor,
  type Verdict,
  verdictOnShared,
} from './etcd-flag-rules.js';
import type { ServerFlags } from './role-flags.js';

/*
 * Lets a command line, an environment and a configuration file that were written for etcd start `keychaindb server`.
 *
 * A command line is etcd's if it has a flag that only etcd has, or a flag with one dash, or if nothing places the server by our own
 * flags. Then etcd's defaults apply, and so does its reading of special values. Any other command line is left as it is. etcd's
 * variables are read unless our own flags place the server: then they may be meant for an etcd beside it. The same holds for etcd's
 * rules on who may call (`followsEtcd`).
 */

/** A string is a word that is no known flag. */
type Item = string | EtcdSetting;

/** Without any of these flags, from any source, a server needs etcd's defaults. */
const placingFlags = ['id', 'listen', 'peer-listen', 'cluster'];

export function acceptEtcdFlags(command: Command): void {
  const parseOptions = command.parseOptions.bind(command);
  let ofFile: readonly EtcdSetting[] = [];
  // Without a file, parsing stays synchronous.
  command.parent?.hook('preSubcommand', ({ args }, next) => {
    const file = next === command ? fileIn(command, args.slice(1)) : undefined;
    if (!file) return undefined;
    return import('./etcd-config-file.js').then(({ etcdSettingsIn }) => {
      // A key without a value does not hide a flag.
      ofFile = etcdSettingsIn(file).filter(({ value }) => value !== '');
    });
  });
  command.parseOptions = (words) => {
    const variables = variablesOf();
    const isAsked = !isPlaced(command, itemsOf(command, words));
    if (!isAsked && variables.length > 0) {
      const names = variables.map(({ source }) => source).sort();
      warn(
        command,
        `${names.join(', ')}: etcd's variables are ignored beside --id, --listen, --peer-listen or --cluster`,
      );
    }
    // The last mention of a flag wins. As in etcd, the file wins over the flags.
    const items = [...(isAsked ? variables : []), ...itemsOf(command, words), ...ofFile];
    const settings = items.filter((item) => typeof item !== 'string');
    if (!isOfEtcd(command, settings)) return parseOptions(items.map(wordOf));
    if (!isPlaced(command, settings)) command.setOptionValue('followsEtcd', true);
    setEtcdDefaults(command, valuesOf(settings).get('name') || 'default');
    const last = [...new Map(settings.map((each) => [each.name, each])).values()];
    const others = items.filter((item) => typeof item === 'string');
    const keyFile = jwtOption(valuesOf(last).get('auth-token') ?? '', 'priv-key');
    if (keyFile !== undefined) command.setOptionValue('jwtKey', hashOfKey(command, keyFile));
    // As in etcd, this flag is only for simple tokens.
    const counting = last.filter(({ name }) => keyFile === undefined || name !== 'auth-token-ttl');
    return parseOptions([...translate(command, counting), ...others]);
  };
  command.hook('preAction', () => refuseEtcdData(command));
}

/** The file is read once, so that a worker that starts later has the same key. */
function hashOfKey(command: Command, file: string): string {
  let why = 'is empty';
  try {
    // Copies of one key may differ in their line breaks.
    const key = readFileSync(file, 'latin1').replace(/\r?\n/g, '');
    if (key !== '') return hash('sha256', key);
  } catch (error) {
    why = `can't be read: ${(error as Error).message}`;
  }
  return command.error(`error: etcd's --auth-token: its priv-key ${file} ${why}`);
}

function valuesOf(settings: readonly EtcdSetting[]): ReadonlyMap<string, string> {
  return new Map(settings.map(({ name, value }) => [name, value]));
}

function wordOf(item: Item): string {
  return typeof item === 'string' ? item : `--${item.name}=${item.value}`;
}

function ownOption(command: Command, name: string): Option | undefined {
  return command.options.find(({ long }) => long === `--${name}`);
}

function isPlaced(command: Command, items: readonly Item[]): boolean {
  return placingFlags.some((flag) => {
    const option = ownOption(command, flag);
    return (
      items.some((item) => typeof item !== 'string' && item.name === flag) ||
      command.getOptionValue(option?.attributeName() ?? '') !== undefined ||
      process.env[option?.envVar ?? ''] !== undefined
    );
  });
}

function isOfEtcd(command: Command, settings: readonly EtcdSetting[]): boolean {
  const isEtcds = ({ name, source }: EtcdSetting): boolean =>
    !ownOption(command, name) || name === 'initial-cluster-state' || /^-\w/.test(source);
  return settings.some(isEtcds) || !isPlaced(command, settings);
}

/** Go reads one dash like two. */
function itemsOf(command: Command, words: readonly string[]): readonly Item[] {
  const rest = [...words];
  const items: Item[] = [];
  for (let word = rest.shift(); word !== undefined; word = rest.shift()) {
    const [, source = '', inline] = /^(--?[^=]+)(?:=(.*))?$/s.exec(word) ?? [];
    const name = source.replace(/^--?(experimental-)?/, '');
    // The file of --config was looked for before, and only with two dashes.
    const own = source === '-config' ? undefined : ownOption(command, name);
    if (own === undefined && ruleFor(name) === undefined) {
      items.push(word === '-help' ? '--help' : word);
      continue;
    }
    const isSwitch = own === undefined ? isEtcdSwitch(name) : !own.required;
    const value = inline ?? (isSwitch ? 'true' : rest.shift());
    if (value !== undefined) items.push({ name, source, value });
    else if (own !== undefined) items.push(`--${name}`);
    else command.error(`error: etcd's ${source}: its value is missing`);
  }
  return items;
}

function fileIn(command: Command, words: readonly string[]): string | undefined {
  const typed = itemsOf(command, words);
  const items = [...(isPlaced(command, typed) ? [] : variablesOf()), ...typed];
  return valuesOf(items.filter((item) => typeof item !== 'string')).get('config-file');
}

/** Other variables with the same prefix, such as those of a Kubernetes Service named etcd, are not settings. */
function variablesOf(): readonly EtcdSetting[] {
  return Object.entries(process.env).flatMap(([source, value]): EtcdSetting[] => {
    const name = /^ETCD_(?:EXPERIMENTAL_)?(.+)/
      .exec(source)?.[1]
      ?.toLowerCase()
      .replaceAll('_', '-');
    return name && value && (isSharedFlag(name) || ruleFor(name)) ? [{ name, source, value }] : [];
  });
}

/** Names all refused flags in one error. */
function translate(command: Command, settings: readonly EtcdSetting[]): string[] {
  // Templates leave empty values behind, which etcd reads as unset. Not so for our own flags: without its --cluster, a server would found.
  const set = settings.filter(
    ({ name, value }) => value !== '' || (ownOption(command, name) && !isSharedFlag(name)),
  );
  const all = valuesOf(set);
  const verdictOn = ({ name, value, source }: EtcdSetting): Verdict => {
    if (ownOption(command, name)) return verdictOnShared(name, value);
    const unknown = 'KeychainDB knows no such setting';
    // A misspelled setting of TLS would leave the store open.
    const otherwise = source.includes('-transport-security.')
      ? { refused: `${unknown}: correct or remove it` }
      : { ignored: unknown };
    return ruleFor(name)?.(value, all) ?? otherwise;
  };
  const refusals: string[] = [];
  const words = set.flatMap((setting) => {
    const verdict = verdictOn(setting);
    if ('refused' in verdict) refusals.push(`error: etcd's ${setting.source}: ${verdict.refused}`);
    else if ('ignored' in verdict)
      warn(command, `etcd's ${setting.source} is ignored: ${verdict.ignored}`);
    else if ('changed' in verdict) {
      warn(command, `etcd's ${setting.source} is read as ${verdict.changed}: ${verdict.because}`);
      return verdict.changed;
    } else return verdict;
    return [];
  });
  if (refusals.length > 0) command.error(refusals.join('\n'));
  return withOneExtraListen(words);
}

/** Several flags give further addresses, and Commander would keep only the last mention. */
function withOneExtraListen(words: readonly string[]): string[] {
  const flag = '--extra-listen=';
  const lists = words
    .filter((word) => word.startsWith(flag))
    .map((word) => word.slice(flag.length));
  const others = words.filter((word) => !word.startsWith(flag));
  return lists.length === 0 ? others : [...others, flag + lists.join()];
}

function warn(command: Command, text: string): void {
  command.configureOutput().writeErr?.(`warning: ${text}\n`);
}

function setEtcdDefaults(command: Command, id: string): void {
  const defaults = {
    id,
    dataDir: `${id}.etcd`,
    listen: 'localhost:2379',
    peerListen: 'localhost:2380',
  };
  for (const [name, value] of Object.entries(defaults)) {
    if (command.getOptionValue(name) === undefined)
      command.setOptionValueWithSource(name, value, 'default');
  }
}

/** An empty store in the place of etcd would tell its clients that all their keys were deleted. */
function refuseEtcdData(command: Command): void {
  const { dataDir } = command.opts<ServerFlags>();
  const file = join(dataDir, 'member', 'snap', 'db');
  const hasOwn = ['node', 'store'].some((name) => existsSync(join(dataDir, name)));
  if (hasOwn || !existsSync(file)) return;
  command.error(
    `error: ${dataDir} holds the data of etcd, and this server would start without it: restore a snapshot of etcd into another --data-dir with \`keychaindb snapshot restore\` (docs/moving-from-etcd.md)`,
  );
}
