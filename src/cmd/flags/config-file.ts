import { parseArgs } from 'node:util';
import type { Command, Option } from 'commander';
import { KeychainError } from '../../base/errors.js';
import { decodeText, readTextFile } from '../../base/text-file.js';
import { isStdin, readStdin } from '../terminal/input.js';
import { commandAt } from './command.js';
import type { Setting } from './config-settings.js';
import { localPath } from './doubtful-input.js';
import { isSwitch, takesSeveral } from './flag-input.js';
import { switchValue } from './parsers.js';

/*
 * A file that gives flags their values: a JSON or YAML object with flags, without their dashes, as keys: `{"listen":
 * "127.0.0.1:7100", "heartbeat-ms": 50}`. Named by --config or KEYCHAINDB_CONFIG. A flag wins over the environment, the
 * environment over the file, and the file over the default.
 */

const configVariable = 'KEYCHAINDB_CONFIG';

/** Applies the config file to the command that `argv` (without node and script) names. Throws KeychainError BAD_REQUEST. */
export async function applyConfigFile(root: Command, argv: readonly string[]): Promise<void> {
  const typed = fileIn(argv);
  const file = typed ?? process.env[configVariable];
  if (file === undefined || file === '') return;
  const command = commandAt(root, argv).found;
  const name = `the config file ${file}`;
  const text = isStdin(file)
    ? decodeText(await readStdin('the config file'), name)
    : readTextFile(configPath(file), name);
  const { parseConfig, settingsOf } = await import('./config-settings.js');
  const options = command.options.filter(({ long }) => long !== '--config');
  try {
    const own = Object.entries(parseConfig(text, file)).filter(
      ([key]) => typed !== undefined || !isForOthers(root, command, key),
    );
    for (const [key, value] of Object.entries(settingsOf(options, Object.fromEntries(own)))) {
      const option = options.find(({ long }) => long === `--${key}`);
      if (option === undefined || value === undefined) continue;
      command.setOptionValueWithSource(option.attributeName(), parsed(option, value), 'config');
    }
  } catch (error) {
    const message = `the config file ${file}: ${(error as Error).message}`;
    throw new KeychainError('BAD_REQUEST', message, { field: 'config' }, error);
  }
}

function configPath(file: string): string {
  try {
    return localPath(file);
  } catch (error) {
    const message = `the config file ${file}: ${(error as Error).message}`;
    throw new KeychainError('BAD_REQUEST', message, { field: 'config' }, error);
  }
}

/** The variable may name the file of a server in the same container. Its settings must not reach, or stop, a client command. */
function isForOthers(root: Command, command: Command, key: string): boolean {
  const owns = (each: Command): boolean =>
    each.options.some(({ long, envVar }) => long === `--${key}` && envVar !== undefined);
  const isKnown = (each: Command): boolean => owns(each) || each.commands.some(isKnown);
  return !owns(command) && isKnown(root);
}

/** The last mention counts. The words after -- belong to a command that this process runs, and `parseArgs` skips them. */
function fileIn(argv: readonly string[]): string | undefined {
  const options = { config: { type: 'string' } } as const;
  const file = parseArgs({ args: [...argv], options, strict: false }).values.config;
  return typeof file === 'string' ? file : undefined;
}

/** A setting is read as its flag is. The items of a list are joined with commas, unless the flag can be repeated. */
function parsed(option: Option, value: Setting): unknown {
  if (takesSeveral(option) && Array.isArray(value))
    return value.flatMap((item) => parsed(option, item));
  const { argChoices } = option;
  const text = String(value);
  try {
    if (isSwitch(option)) return switchValue(text) !== option.negate;
    if (argChoices?.includes(text) === false)
      throw new Error(`it is one of ${argChoices.join(', ')}`);
    return option.parseArg === undefined ? text : option.parseArg(text, undefined);
  } catch (error) {
    const message = `${option.long?.slice(2)}: "${text}" is not taken: ${(error as Error).message}`;
    throw new KeychainError('BAD_REQUEST', message, {}, error);
  }
}
