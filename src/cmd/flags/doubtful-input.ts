import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { isAbsolute } from 'node:path';
import { type Command, InvalidArgumentError, type Option } from 'commander';
import { isSwitch, takesSeveral } from './flag-input.js';
import { isBareNumber, missingUnit } from './parsers.js';

/*
 * Input that may not mean what its author thinks: a duration without a unit, and a path that only a shell would expand. The usage of a
 * flag tells its kind, so new flags are covered, too.
 */

export interface WarnedFlags {
  /** One for each doubtful flag, whether it comes from the command line, a variable or the configuration file. */
  readonly flagWarnings?: readonly string[];
}

const pathUsage = /<(file|dir|file\|dir)>$|^--archive </;
const durationUsage = /<(time|duration)>$/;

/** Expands the paths of a command's flags, and keeps its `flagWarnings` true. */
export function checkDoubtfulInput(command: Command): void {
  for (const option of command.options) {
    if (pathUsage.test(option.flags)) {
      const { parseArg } = option;
      option.argParser((text: string, previous: unknown) => {
        const path = localPath(text);
        record(command, option, pathWarning(path));
        return parseArg === undefined ? path : parseArg(path, previous);
      });
    } else if (durationUsage.test(option.flags) && option.parseArg !== undefined) {
      const parse: (text: string, previous: unknown) => unknown = option.parseArg;
      option.argParser((text: string, previous: unknown) => {
        const value = parse(text, previous);
        if (value === Number(text) && couldBeSeconds(text, parse)) throw missingUnit(text);
        return value;
      });
    }
  }
}

/** A later value of a flag replaces the earlier one, and its warning. */
function record(command: Command, { long }: Option, warning: string | undefined): void {
  const before: readonly string[] | undefined = command.getOptionValue('flagWarnings');
  const others = before?.filter((each) => !each.startsWith(`${long} `));
  const all = warning === undefined ? others : [...(others ?? []), `${long} ${warning}`];
  if (all !== undefined) command.setOptionValue('flagWarnings', all);
}

/** `--timeout 5000` is beyond doubt, because that flag takes no 5000 s. */
function couldBeSeconds(
  text: string,
  parse: (text: string, previous: unknown) => unknown,
): boolean {
  if (!isBareNumber(text) || Number(text) === 0) return false;
  try {
    parse(`${text.trim()}s`, undefined);
    return true;
  } catch (error) {
    if (error instanceof InvalidArgumentError) return false;
    throw error;
  }
}

/** Does the path begin with `~/`, `~user/`, `$NAME/` or `${NAME}/`, or is it `~`? */
function needsShell(path: string): boolean {
  return /^(~$|~[\w.-]*\/|\$[A-Z_]\w*\/|\$\{\w+\}\/)/.test(path);
}

/**
 * No shell expands a path in a configuration file, in a unit's variable, or after `--flag=`. A path that exists as it is written
 * stays: releases before 0.6.0 made such folders, and keep data in them.
 */
export function localPath(text: string): string {
  if (!needsShell(text) || existsSync(text)) return text;
  if (/^~(\/|$)/.test(text)) return homeDirectory() + text.slice(1);
  throw new InvalidArgumentError(
    'only ~/ is expanded: write the whole path, or put ./ before a folder of this name.',
  );
}

function homeDirectory(): string {
  try {
    if (isAbsolute(homedir())) return homedir();
  } catch {
    // HOME is unset, and the system does not know the user.
  }
  throw new InvalidArgumentError('this user has no home directory: write the whole path.');
}

function pathWarning(path: string): string | undefined {
  if (!needsShell(path)) return undefined;
  return `${path} is not expanded, because ./${path} exists: write ./${path} to keep it, or move it and write the whole path`;
}

/** An alias or a script sets these, and its user overrides them. */
const overridable = ['output', 'timeout', 'user'];

/**
 * Commander would keep the last value: `get a --revision 5 --revision 6` would drop one without a word. The mentions of a flag that takes
 * a list with commas are read as one list. Any other flag refuses a second value.
 */
export function keepSecondValues(command: Command): void {
  const mentions: Set<string>[] = [];
  const parseOptions = command.parseOptions.bind(command);
  // The shell parses many lines with one command.
  command.parseOptions = (words) => {
    try {
      return parseOptions(words);
    } finally {
      for (const typed of mentions) typed.clear();
    }
  };
  for (const option of command.options) {
    if (isSwitch(option) || takesSeveral(option) || overridable.includes(option.name())) continue;
    const typed = new Set<string>();
    mentions.push(typed);
    const { parseArg } = option;
    const isList = option.flags.endsWith(',…>') && parseArg !== undefined;
    if (isList) {
      option.argParser((text: string, previous: unknown) =>
        parseArg([...new Set([...typed, text])].join(), previous),
      );
    }
    command.on(`option:${option.name()}`, (value: string) => {
      if (typed.add(value).size > 1 && !isList)
        command.error(
          `error: ${option.long} is given twice, and takes one value: run the command once for each`,
        );
    });
  }
}
