import { type Command, CommanderError, type Option } from 'commander';
import { KeychainError } from '../base/errors.js';
import { nearestName } from '../base/nearest-name.js';
import { readTextFile } from '../base/text-file.js';

/*
 * A file that gives flags their values: a JSON object with flags, without their dashes, as keys: `{"listen":
 * "127.0.0.1:7100", "heartbeat-ms": 50}`. Named by --config or KEYCHAINDB_CONFIG. A flag wins over the environment, the
 * environment over the file, and the file over the default.
 */

const configVariable = 'KEYCHAINDB_CONFIG';

/** Applies the config file to the command that `argv` (without node and script) names. Throws KeychainError BAD_REQUEST. */
export function applyConfigFile(root: Command, argv: readonly string[]): void {
  const typed = fileIn(argv);
  const file = typed ?? process.env[configVariable];
  if (file === undefined || file === '') return;
  const command = commandIn(root, argv);
  for (const [key, value] of Object.entries(objectIn(file))) {
    if (typed !== undefined || !isForOthers(root, command, key)) give(command, key, value, file);
  }
}

/** The variable may name the file of a server in the same container. Its settings must not reach, or stop, a client command. */
function isForOthers(root: Command, command: Command, key: string): boolean {
  const takes = ({ options }: Command): boolean =>
    options.some(({ long, envVar }) => long === `--${key}` && envVar !== undefined);
  const isKnown = (each: Command): boolean => takes(each) || each.commands.some(isKnown);
  return !takes(command) && isKnown(root);
}

function fileIn(all: readonly string[]): string | undefined {
  // The words after -- belong to a command that this process runs.
  const end = all.indexOf('--');
  const argv = end < 0 ? all : all.slice(0, end);
  const at = argv.findIndex((word) => word === '--config' || word.startsWith('--config='));
  if (at < 0) return undefined;
  const word = argv[at] ?? '';
  return word === '--config' ? argv[at + 1] : word.slice('--config='.length);
}

/** Subcommands come before anything else. */
function commandIn(root: Command, argv: readonly string[]): Command {
  let command = root;
  for (const word of argv) {
    const next = command.commands.find((c) => c.name() === word || c.aliases().includes(word));
    if (next === undefined) break;
    command = next;
  }
  return command;
}

function objectIn(file: string): Readonly<Record<string, unknown>> {
  const text = readTextFile(file, `the config file ${file}`);
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (error) {
    throw bad(`the config file ${file} is not JSON: ${String(error)}`, error);
  }
  if (typeof value !== 'object' || value === null || Array.isArray(value)) {
    throw bad(`the config file ${file} holds no JSON object`);
  }
  return value as Readonly<Record<string, unknown>>;
}

function give(command: Command, key: string, value: unknown, file: string): void {
  const options = command.options.filter((o) => o.long !== '--config');
  const option = options.find((o) => o.long === `--${key}`);
  if (option === undefined) {
    const names = options.map((o) => o.long?.slice(2) ?? '');
    const near = nearestName(key, names);
    const hint = near === undefined ? `it may have ${names.join(', ')}` : `is "${near}" meant?`;
    throw bad(`${file}: ${command.name()} has no setting "${key}": ${hint}`);
  }
  command.setOptionValueWithSource(
    option.attributeName(),
    parsed(option, key, value, file),
    'config',
  );
}

function parsed(option: Option, key: string, value: unknown, file: string): unknown {
  if (option.isBoolean()) {
    if (typeof value === 'boolean') return option.negate ? !value : value;
    throw bad(`${file}: "${key}" is true or false`);
  }
  const text = textOf(value);
  if (text === undefined) throw bad(`${file}: "${key}" is a text, a number or a list of texts`);
  if (option.argChoices !== undefined && !option.argChoices.includes(text)) {
    throw bad(`${file}: "${key}" is one of ${option.argChoices.join(', ')}, not "${text}"`);
  }
  if (option.parseArg === undefined) return text;
  try {
    return option.parseArg(text, undefined);
  } catch (error) {
    const why = error instanceof CommanderError || error instanceof Error ? error.message : '';
    throw bad(`${file}: "${key}": "${text}" is not taken: ${why}`, error);
  }
}

function textOf(value: unknown): string | undefined {
  if (typeof value === 'string' || typeof value === 'number') return String(value);
  if (!Array.isArray(value) || !value.every((item) => typeof item === 'string')) return undefined;
  return value.join(',');
}

function bad(message: string, cause?: unknown): KeychainError {
  return new KeychainError('BAD_REQUEST', message, { field: 'config' }, cause);
}
