import type { EventEmitter } from 'node:events';
import { type Command, InvalidArgumentError, type Option } from 'commander';
import {
  clientAddress,
  clientAddresses,
  hostPort,
  hostPorts,
  initialCluster,
  list,
  switchValue,
} from './parsers.js';

/*
 * What Commander lacks, added to every command. Commander turns a switch on whenever its variable exists, and does not know
 * `--switch=false`. And a parser can return only one value, so the `https://` before an address is recorded here.
 */

export function extendFlags(command: Command): void {
  for (const option of command.options) {
    if (isSwitch(option)) readSwitchVariable(command, option);
    else if (isListParser(option.parseArg)) addUpValues(command, option, option.parseArg);
    else recordHttps(command, option);
  }
  const parseOptions = command.parseOptions.bind(command);
  command.parseOptions = (words) => {
    const { rest, switches } = takeSwitchValues(command, words);
    const parsed = parseOptions(rest);
    for (const [option, isOn] of switches) setSwitch(command, option, isOn, 'cli');
    return parsed;
  };
}

type ListParser = (text: string) => readonly unknown[];

const listParsers = new WeakSet<object>();
const listOptions = new WeakSet<Option>();

/** Marks the parser of a flag that may be repeated. The flag's value has the items of all its mentions. */
export function several<Parser extends ListParser>(parse: Parser): Parser {
  listParsers.add(parse);
  return parse;
}

export function takesSeveral(option: Option): boolean {
  return listOptions.has(option);
}

function isListParser(parse: object | undefined): parse is ListParser {
  return parse !== undefined && listParsers.has(parse);
}

/** The first mention replaces the list of a variable or of the configuration file. */
function addUpValues(command: Command, option: Option, parse: ListParser): void {
  listOptions.add(option);
  option.argParser((text: string, previous: readonly unknown[] | undefined) => {
    const isTyped = command.getOptionValueSource(option.attributeName()) === 'cli';
    return [...((isTyped && previous) || []), ...parse(text)];
  });
}

/** Commander's `isBoolean` is false for a flag `--no-…`. */
export function isSwitch(option: Option): boolean {
  return !option.required && !option.optional && option.long !== '--version';
}

function setSwitch(command: Command, option: Option, isOn: boolean, source: 'cli' | 'env'): void {
  command.setOptionValueWithSource(option.attributeName(), option.negate ? !isOn : isOn, source);
}

/** Commander emits the event unless the flag was typed. An empty variable is unset: templates leave such ones behind. */
function readSwitchVariable(command: Command, option: Option): void {
  const { envVar } = option;
  if (envVar === undefined) return;
  const event = `optionEnv:${option.name()}`;
  // Commander's own listener would turn the switch on. Its types do not say that a command is an emitter.
  (command as unknown as EventEmitter).removeAllListeners(event);
  command.on(event, () => {
    const text = process.env[envVar] ?? '';
    if (text.trim() !== '') setSwitch(command, option, parseSwitch(command, envVar, text), 'env');
  });
}

/** Removes each `--switch=value` from the words. The last mention of a switch wins. */
function takeSwitchValues(
  command: Command,
  words: readonly string[],
): { readonly rest: string[]; readonly switches: ReadonlyMap<Option, boolean> } {
  const rest: string[] = [];
  const switches = new Map<Option, boolean>();
  let isValue = false;
  // The parent keeps the name of the command, and the operands before the first flag.
  let operands = (command.parent?.args.length ?? 0) - 1 - words.length;
  for (const [index, word] of words.entries()) {
    if (word === '--' && !isValue) return { rest: [...rest, ...words.slice(index)], switches };
    const [, name, value] = /^([^=]*)(?:=(.*))?$/s.exec(word) ?? [];
    const option: Option | undefined = isValue
      ? undefined
      : command.options.find(({ long, short }) => name === long || name === short);
    if (!isValue && !word.startsWith('-')) operands += 1;
    isValue = option?.required === true && value === undefined;
    const next = words[index + 1] ?? '';
    // In `get a --local false` the last word would be the end of a range.
    const isExtra = operands > 0 && command.registeredArguments[operands]?.required === false;
    if (
      option &&
      isSwitch(option) &&
      value === undefined &&
      isExtra &&
      /^(true|false)$/i.test(next)
    ) {
      command.error(`error: ${name} takes no value after a space: write ${name}=${next}`);
    }
    if (option === undefined || !isSwitch(option)) rest.push(word);
    else switches.set(option, value === undefined || parseSwitch(command, `${name}`, value));
  }
  return { rest, switches };
}

function parseSwitch(command: Command, name: string, text: string): boolean {
  try {
    return switchValue(text);
  } catch (error) {
    if (!(error instanceof InvalidArgumentError)) throw error;
    return command.error(`error: ${name}=${text} is invalid. ${error.message}`);
  }
}

const addressParsers: readonly unknown[] = [
  hostPort,
  hostPorts,
  clientAddress,
  clientAddresses,
  initialCluster,
];

/** Keeps the `HttpsFlags` true, whether the address comes from a flag, a variable or the configuration file. */
function recordHttps(command: Command, option: Option): void {
  const { parseArg, long } = option;
  if (parseArg === undefined || !addressParsers.includes(parseArg)) return;
  option.argParser((text: string, previous: unknown) => {
    const value = parseArg(text, previous);
    const before: readonly string[] | undefined = command.getOptionValue('https');
    const others = before?.filter((name) => name !== long);
    const https = /https:\/\//i.test(text) ? [...(others ?? []), long] : others;
    if (https !== undefined) command.setOptionValue('https', https);
    if (listenFlags.includes(long)) recordPlain(command, `${long}`, text);
    return value;
  });
}

const listenFlags: readonly unknown[] = ['--listen', '--extra-listen', '--peer-listen'];

function recordPlain(command: Command, flag: string, text: string): void {
  const plain = list(text).flatMap((item) => (/^http:\/\//i.test(item) ? hostPort(item) : []));
  const former: HttpsFlags['plain'] = command.getOptionValue('plain');
  if (plain.length > 0 || former !== undefined)
    command.setOptionValue('plain', { ...former, [flag]: plain });
}

/** Was this address of a flag given with http://? A worker may have another port for --listen than the flag had. */
export function isPlain({ plain }: HttpsFlags, flag: string, address = ''): boolean {
  const given = plain?.[flag] ?? [];
  return flag === '--extra-listen' ? given.includes(address) : given.length > 0;
}

export interface HttpsFlags {
  /** By flag, the addresses to listen at that were given with http://. They have no TLS, by the user's choice. */
  readonly plain?: Readonly<Record<string, readonly string[]>>;
  /** The flags, such as "--endpoints", that got an address with https://. That asks for TLS. */
  readonly https?: readonly string[];
}
