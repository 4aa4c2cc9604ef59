import type { Command, Option } from 'commander';
import { program } from '../../src/cmd/program.js';
import { code, page, prose, table } from './markdown.js';

const processNames = ['server', 'coordinator', 'node', 'proxy'];

export function commandsPage(): string {
  const all = leavesOf(program());
  const processes = all.filter((command) => processNames.includes(pathOf(command)));
  const others = all.filter((command) => !processes.includes(command));
  const clients = others.filter(({ options }) => options.some((o) => o.long === '--endpoints'));
  const local = others.filter((command) => !clients.includes(command));
  const ofServer = flagsOf(processes[0]);
  const ofClients = flagsOf(clients[0]).filter(
    (flag) => clients.filter((command) => has(flagsOf(command), flag)).length > clients.length / 2,
  );
  return page('Commands and flags', 'src/cmd', [
    'The variable of `--data-dir` is `KEYCHAINDB_DATA_DIR`, and so on, unless the flag says otherwise. A flag wins over\n' +
      'its variable, the variable over the file of `--config`, and the file over the default.\n' +
      '[The command line](../cli.md) has examples and formats; [Errors](errors.md#exit-codes) has the exit codes.',
    '## Processes',
    processes.map((command) => itemOf(command, flagsOf(command))).join('\n'),
    processTable(processes),
    '## Client commands',
    'All of them take these flags:',
    table(['flag', 'default', 'meaning'], ofClients.map(cellsOf)),
    clients.map((command) => itemOf(command, ofClients)).join('\n'),
    '## Other commands',
    local.map((command) => itemOf(command, pathOf(command) === 'demo' ? ofServer : [])).join('\n'),
  ]);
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
  readonly usage: string;
  readonly preset: string;
  readonly meaning: string;
}

/** Hidden flags are listed, too: they are deprecated names, which people still find in their scripts. */
function flagsOf(command: Command | undefined): readonly Flag[] {
  const options = (command?.options ?? []).filter(({ long }) => long !== '--config');
  return options.map((option) => ({
    name: code(option.long ?? option.flags),
    usage: code(option.flags),
    preset: presetOf(option),
    meaning: `${prose(option.description)}${variableNoteOf(option)}`,
  }));
}

function presetOf({ mandatory, defaultValue, defaultValueDescription }: Option): string {
  if (defaultValue === undefined) return mandatory ? 'required' : '';
  if (defaultValue === false) return '';
  return code(defaultValueDescription ?? String(defaultValue));
}

function variableNoteOf(option: Option): string {
  const usual = `KEYCHAINDB_${option.name().toUpperCase().replaceAll('-', '_')}`;
  if (option.envVar === undefined) return ' (no variable)';
  return option.envVar === usual ? '' : ` (variable ${code(option.envVar)})`;
}

function cellsOf({ usage, preset, meaning }: Flag): readonly string[] {
  return [usage, preset, meaning];
}

function has(flags: readonly Flag[], flag: Flag): boolean {
  return flags.some((each) => cellsOf(each).join() === cellsOf(flag).join());
}

/** One row for a flag that several processes share. */
function processTable(processes: readonly Command[]): string {
  const flags: Flag[] = [];
  for (const flag of processes.flatMap(flagsOf)) if (!has(flags, flag)) flags.push(flag);
  const rows = flags.map((flag) => {
    const owners = processes.filter((command) => has(flagsOf(command), flag));
    const names = owners.length === processes.length ? 'all' : owners.map(pathOf).join(', ');
    return [...cellsOf(flag), names];
  });
  return table(['flag', 'default', 'meaning', 'of'], rows);
}

/** @param listed flags that a table of the page explains */
function itemOf(command: Command, listed: readonly Flag[]): string {
  const operands = command.registeredArguments.map((argument) => {
    const name = `${argument.name()}${argument.variadic ? '...' : ''}`;
    const meaning = argument.description || (argument.argChoices ?? []).join(', ');
    return { usage: argument.required ? `<${name}>` : `[${name}]`, meaning: prose(meaning) };
  });
  const usage = [pathOf(command), ...operands.map((operand) => operand.usage)].join(' ');
  const aliases = command.aliases().map((alias) => ` (or ${code(alias)})`);
  const flags = flagsOf(command);
  const details = [
    ...operands.filter((o) => o.meaning !== '').map((o) => `${code(o.usage)}: ${o.meaning}`),
    ...flags.filter((flag) => !has(listed, flag)).map(lineOf),
  ];
  if (pathOf(command) === 'demo') {
    const passed = flags.filter((flag) => has(listed, flag));
    details.push(`as for a server: ${passed.map(({ name }) => name).join(', ')}`);
  }
  const head = `- **${code(usage)}**${aliases.join('')}: ${prose(command.description())}`;
  return [head, ...details.map((line) => `  - ${line}`)].join('\n');
}

function lineOf({ usage, preset, meaning }: Flag): string {
  if (preset === '') return `${usage}: ${meaning}`;
  return `${usage} (${preset === 'required' ? preset : `default ${preset}`}): ${meaning}`;
}
