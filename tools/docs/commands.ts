import type { Command, Option } from 'commander';
import { code, page, prose } from './markdown.js';

const processNames = ['server', 'coordinator', 'node', 'proxy'];

export function commandsPage(program: Command): string {
  const all = leavesOf(program);
  const processes = all.filter((command) => processNames.includes(pathOf(command)));
  const others = all.filter((command) => !processes.includes(command));
  const clients = others.filter(({ options }) => options.some((o) => o.long === '--endpoints'));
  const local = others.filter((command) => !clients.includes(command));
  const ofServer = flagsOf(processes[0]);
  const ofClients = flagsOf(clients[0]).filter(
    (flag) => clients.filter((command) => has(flagsOf(command), flag)).length > clients.length / 2,
  );
  return page('Commands and flags', 'src/cmd', [
    'The variable of `--data-dir` is `KEYCHAINDB_DATA_DIR`, and so on; a flag with † has none. A default follows its flag\n' +
      'after `=`. `--config <file>` reads flags from a file. An operand is explained at the first of its commands.\n' +
      '[The command line](../cli.md) has examples and formats.',
    '## Processes',
    processes.map((command) => itemOf(command, flagsOf(command), [])).join('\n'),
    ...processFlags(processes),
    '## Client commands',
    'All of them take these flags:',
    listOf(ofClients),
    ...section(clients, ofClients),
    '## Other commands',
    ...section(local, [], ofServer),
  ]);
}

/**
 * A flag that several commands of a section have is explained once, and named at each of them.
 * @param implied flags of all commands @param passed flags that the demo passes on to its servers
 */
function section(
  commands: readonly Command[],
  implied: readonly Flag[],
  passed: readonly Flag[] = [],
): readonly string[] {
  const all = commands.flatMap(flagsOf).filter((flag) => !has(implied, flag));
  const countOf = (flag: Flag): number => all.filter(({ line }) => line === flag.line).length;
  const shared: Flag[] = [];
  // Of two meanings of one name, only the more frequent one can go without its explanation.
  for (const flag of [...all].sort((one, other) => countOf(other) - countOf(one))) {
    if (countOf(flag) > 1 && !shared.some(({ name }) => name === flag.name)) shared.push(flag);
  }
  const items = commands.map((command, at) => {
    const named = pathOf(command) === 'demo' ? passed : shared;
    return itemOf(command, implied, named, commands[at - 1]);
  });
  return ['Several take these:', listOf(shared), 'The commands:', items.join('\n')];
}

function leavesOf(parent: Command): readonly Command[] {
  return parent.commands.flatMap((each) => (each.commands.length > 0 ? leavesOf(each) : [each]));
}

function pathOf(command: Command): string {
  const { parent } = command;
  return parent?.parent ? `${pathOf(parent)} ${command.name()}` : command.name();
}

interface Flag {
  readonly name: string;
  /** Its usage, default and meaning. */
  readonly line: string;
}

/** Hidden flags are listed, too: they are deprecated names, which people still find in their scripts. */
function flagsOf(command: Command | undefined): readonly Flag[] {
  const options = (command?.options ?? []).filter(({ long }) => long !== '--config');
  return options.map((option) => ({
    name: option.long ?? option.flags,
    line: `${code(option.flags)}${presetOf(option)}${variableNoteOf(option)}: ${prose(option.description)}`,
  }));
}

function presetOf({ mandatory, defaultValue, defaultValueDescription }: Option): string {
  if (defaultValue === undefined) return mandatory ? ' (required)' : '';
  if (defaultValue === false) return '';
  return ` = ${defaultValueDescription ?? String(defaultValue)}`;
}

function variableNoteOf(option: Option): string {
  const usual = `KEYCHAINDB_${option.name().toUpperCase().replaceAll('-', '_')}`;
  if (option.envVar === undefined) return ' †';
  return option.envVar === usual ? '' : ` (variable ${code(option.envVar)})`;
}

function has(flags: readonly Flag[], flag: Flag): boolean {
  return flags.some(({ line }) => line === flag.line);
}

function listOf(flags: readonly Flag[]): string {
  return flags.map(({ line }) => `- ${line}`).join('\n');
}

/** One list for each set of processes that have flags in common, the largest sets first. */
function processFlags(processes: readonly Command[]): readonly string[] {
  const groups = new Map<string, Flag[]>();
  for (const flag of processes.flatMap(flagsOf)) {
    const owners = processes.filter((command) => has(flagsOf(command), flag));
    const title = owners.map(pathOf).join(', ');
    const group = groups.get(title) ?? [];
    if (!has(group, flag)) groups.set(title, [...group, flag]);
  }
  return [...groups]
    .sort(([one], [other]) => other.split(',').length - one.split(',').length)
    .flatMap(([title, flags]) => [`### ${title}`, listOf(flags)]);
}

function operandsOf(command: Command | undefined): readonly Flag[] {
  return (command?.registeredArguments ?? []).map((argument) => {
    const bare = `${argument.name()}${argument.variadic ? '...' : ''}`;
    const name = argument.required ? `<${bare}>` : `[${bare}]`;
    const meaning = prose(argument.description || (argument.argChoices ?? []).join(', '));
    return { name, line: meaning === '' ? '' : `${code(name)}: ${meaning}` };
  });
}

/**
 * @param implied flags that are left out @param named flags that are only named
 * @param before the command above: its operands are not explained again
 */
function itemOf(
  command: Command,
  implied: readonly Flag[],
  named: readonly Flag[],
  before?: Command,
): string {
  const operands = operandsOf(command);
  const usage = [pathOf(command), ...operands.map(({ name }) => name)].join(' ');
  const aliases = command.aliases().map((alias) => ` (or ${code(alias)})`);
  const flags = flagsOf(command).filter((flag) => !has(implied, flag));
  const details = [
    ...operands.filter((each) => each.line !== '' && !has(operandsOf(before), each)),
    ...flags.filter((flag) => !has(named, flag)),
  ];
  const names = flags.filter((flag) => has(named, flag)).map(({ name }) => name);
  const also = names.length === 0 ? '' : ` (${code(names.join(' '))})`;
  const head = `- ${code(usage)}${aliases.join('')}: ${prose(command.description())}${also}`;
  return [head, ...details.map(({ line }) => `  - ${line}`)].join('\n');
}
