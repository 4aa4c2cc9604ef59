import { Argument, type Command, Option } from 'commander';
import { exitCodes } from '../../base/exit-codes.js';
import { checkDoubtfulInput, keepSecondValues, type WarnedFlags } from './doubtful-input.js';
import type { HttpsFlags } from './flag-input.js';
import { extendFlags } from './flag-input.js';

/*
 * A command is declared once, beside what it does. Its arguments and flags are tables with their usage as the key, such as
 * `'--data-dir <dir>'`. The types of the values that `run` gets follow from these tables.
 */

export interface ArgumentSpec {
  readonly help?: string;
  /** Throws InvalidArgumentError. */
  readonly parse?: (text: string) => unknown;
  readonly choices?: readonly string[];
}

export interface FlagSpec extends ArgumentSpec {
  readonly help: string;
  readonly default?: unknown;
  /** The default as the help shows it. */
  readonly defaultText?: string;
  readonly required?: true;
  readonly hidden?: true;
  readonly heading?: string;
  /** The flags that exclude this one, in camel case. */
  readonly conflicts?: string | readonly string[];
  /**
   * False: the flag has no variable KEYCHAINDB_<FLAG>. All commands share one variable for each name, so a flag needs this if it
   * selects or changes the data of one command and its name means something else elsewhere: KEYCHAINDB_ID names a server, not a lease.
   */
  readonly variable?: false;
}

export type ArgumentTable = Readonly<Record<string, ArgumentSpec>>;
export type FlagTable = Readonly<Record<string, FlagSpec>>;
export type EmptyTable = Record<never, never>;

type ValueOf<Usage, Spec> = Spec extends { parse: (text: string) => infer Parsed }
  ? Parsed
  : Spec extends { choices: readonly (infer Choice)[] }
    ? Choice
    : Usage extends `${string}${'<' | '['}${string}`
      ? string
      : boolean;

/** `<key>` gives `key`. `[end]` gives `end`, which may be undefined. `[ids...]` gives the list `ids`. */
export type ArgumentsOf<Table> = {
  readonly [Usage in keyof Table as ArgumentName<Usage>]: Usage extends `${string}...${string}`
    ? readonly string[]
    : ValueOf<Usage, Table[Usage]> | (Usage extends `[${string}` ? undefined : never);
};

type ArgumentName<Usage> = Usage extends `${'<' | '['}${infer Name}${'>' | ']'}`
  ? Name extends `${infer List}...`
    ? List
    : Name
  : never;

/** `--data-dir <dir>` gives `dataDir`. It is optional, unless the flag is required or has a default. */
export type FlagsOf<Table> = Partial<Values<Table, FlagSpec>> &
  Values<Table, { default: unknown } | { required: true }> &
  HttpsFlags;

type Values<Table, Kind> = {
  readonly [Usage in keyof Table as Table[Usage] extends Kind ? FlagName<Usage> : never]: ValueOf<
    Usage,
    Table[Usage]
  >;
};

type FlagName<Usage> = Usage extends `--no-${infer Name}` | `-${string}, --${infer Name}`
  ? CamelCase<Name>
  : Usage extends `--${infer Name}`
    ? CamelCase<Name>
    : never;

/** Of the first word. */
type CamelCase<Text extends string> = Text extends `${infer Word} ${string}`
  ? CamelCase<Word>
  : Text extends `${infer Head}-${infer Rest}`
    ? `${Head}${Capitalize<CamelCase<Rest>>}`
    : Text;

/** Resolves with the exit code, or with nothing for 0. */
export type Exit = Promise<number> | Promise<void>;

export interface Declaration<Arguments = ArgumentTable, Flags = FlagTable> {
  readonly help: string;
  readonly alias?: string;
  /** Lists a subcommand apart from the others in the help of its group. */
  readonly heading?: string;
  readonly args?: Arguments;
  readonly flags?: Flags;
  /** Text at the end of the help. */
  readonly notes?: string;
  /** Command lines, without the name of the program. */
  readonly examples?: readonly string[];
  /** The command writes `flagWarnings` to its log. Other commands print them. */
  readonly logsWarnings?: true;
  /** The last mention of a flag wins, because installers append their overrides. Other commands add up lists, and refuse other second values. */
  readonly takesLastValue?: true;
  /** Changes the way in which Commander reads the command. */
  readonly adapt?: (command: Command) => void;
}

export interface CommandSpec extends Declaration {
  readonly name: string;
  readonly subcommands?: readonly CommandSpec[];
  run?(args: object, flags: object): Exit;
}

export function command<
  const Arguments extends ArgumentTable = EmptyTable,
  const Flags extends FlagTable = EmptyTable,
>(
  name: string,
  spec: Declaration<Arguments, Flags> & {
    run(args: ArgumentsOf<Arguments>, flags: FlagsOf<Flags>): Exit;
  },
): CommandSpec {
  return { name, ...spec };
}

export function group(
  name: string,
  help: string,
  subcommands: readonly CommandSpec[],
): CommandSpec {
  return { name, help, subcommands };
}

/** The same flags, under a heading of their own in the help. */
export function under<const Flags extends FlagTable>(heading: string, flags: Flags): Flags {
  const entries = Object.entries(flags).map(([usage, spec]) => [usage, { ...spec, heading }]);
  return Object.fromEntries(entries);
}

export function examplesText(examples: readonly string[]): string {
  return `\nExamples:\n${examples.map((line) => `  keychaindb ${line}`).join('\n')}`;
}

/** Adds a command and its subcommands to Commander's tree. */
export function addCommand(parent: Command, spec: CommandSpec): Command {
  const { name, help, alias, args = {}, flags, notes, examples, subcommands = [], run } = spec;
  const added = parent.command(name).description(help);
  if (alias !== undefined) added.alias(alias);
  if (spec.heading !== undefined) added.helpGroup(`${spec.heading}:`);
  if (notes !== undefined) added.addHelpText('after', notes);
  if (examples !== undefined) added.addHelpText('after', examplesText(examples));
  for (const [usage, { help, parse, choices }] of Object.entries(args)) {
    const argument = new Argument(usage, help);
    if (parse !== undefined) argument.argParser(parse);
    added.addArgument(choices === undefined ? argument : argument.choices(choices));
  }
  const config = { '--config <file>': { help: 'Read further flags from this JSON or YAML file.' } };
  for (const option of optionsOf(flags ? { ...flags, ...config } : {})) added.addOption(option);
  extendFlags(added);
  checkDoubtfulInput(added);
  if (!spec.takesLastValue) keepSecondValues(added);
  spec.adapt?.(added);
  if (!spec.logsWarnings) added.hook('preAction', () => printFlagWarnings(added));
  for (const subcommand of subcommands) addCommand(added, subcommand);
  if (run === undefined) return added;
  return added.action(async (...values: readonly unknown[]) => {
    const named = added.registeredArguments.map((argument, at) => [argument.name(), values[at]]);
    process.exitCode = (await run(Object.fromEntries(named), added.opts())) ?? exitCodes.ok;
  });
}

export function optionsOf(flags: FlagTable): readonly Option[] {
  return Object.entries(flags).map(([usage, spec]) => {
    const option = new Option(usage, spec.help).default(spec.default, spec.defaultText);
    if (spec.variable === undefined) option.env(variableOf(option.name()));
    if (spec.parse !== undefined) option.argParser(spec.parse);
    if (spec.choices !== undefined) option.choices(spec.choices);
    if (spec.conflicts !== undefined) option.conflicts([spec.conflicts].flat());
    if (spec.required) option.makeOptionMandatory();
    if (spec.heading !== undefined) option.helpGroup(`${spec.heading}:`);
    if (spec.hidden) option.hideHelp();
    return option;
  });
}

function variableOf(flag: string): string {
  return `KEYCHAINDB_${flag.toUpperCase().replaceAll('-', '_')}`;
}

function printFlagWarnings(command: Command): void {
  for (const warning of command.opts<WarnedFlags>().flagWarnings ?? [])
    command.configureOutput().writeErr?.(`warning: ${warning}\n`);
}

/** The command that the first words name. Subcommands come before anything else. */
export function commandAt(
  root: Command,
  words: readonly string[],
): { readonly found: Command; readonly rest: readonly string[] } {
  const [word = '', ...rest] = words;
  const next = root.commands.find((each) => each.name() === word || each.aliases().includes(word));
  return next === undefined ? { found: root, rest: words } : commandAt(next, rest);
}
