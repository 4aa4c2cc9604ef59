import type { Command } from 'commander';

/* A removed flag is refused with its remedy: on the command line, as a variable, and as a key of the configuration file. */

interface RemovedFlag {
  /** Without dashes. */
  readonly name: string;
  readonly commands: readonly string[];
  /** @param spell writes the name of a flag as the user wrote the removed one */
  remedy(spell: Spelling): string;
}

type Spelling = (name: string) => string;

const roles = ['server', 'coordinator', 'node', 'proxy'];

const removedFlags: readonly RemovedFlag[] = [
  {
    name: 'lease-ms',
    commands: [...roles, 'demo'],
    remedy: (spell) => `use ${spell('read-lease-ms')}`,
  },
  {
    name: 'http',
    commands: ['server', 'proxy'],
    remedy: (spell) =>
      `${spell('listen')} answers HTTP, too; to keep a second address, use ${spell('extra-listen')}`,
  },
  {
    name: 'http',
    commands: ['coordinator', 'node'],
    remedy: (spell) => `send health checks and scrapes to the address of ${spell('listen')}`,
  },
  {
    name: 'archive-new',
    commands: ['server'],
    remedy: (spell) =>
      `leave it out; to begin with no data beside an archive that has some, give ${spell('archive')} an empty path`,
  },
  {
    name: 'join',
    commands: ['server'],
    remedy: (spell) => `list the servers with their ids in ${spell('cluster')}, as ID=HOST:PORT,…`,
  },
  {
    name: 'replace',
    commands: ['server'],
    remedy: (spell) =>
      `leave it out. A server with an empty directory and a ${spell('cluster')} takes its own place again; remove one of another id with \`keychaindb member remove\``,
  },
  {
    name: 'etcd-env',
    commands: ['server'],
    remedy: (spell) =>
      `leave it out. etcd's variables are read unless ${spell('id')}, ${spell('listen')}, ${spell('peer-listen')} or ${spell('cluster')} places the server`,
  },
  {
    name: 'http-port',
    commands: ['demo'],
    remedy: (spell) => `use ${spell('grpc-port')}, which answers HTTP, too`,
  },
];

/** Checks the command line and the variables of a command. */
export function refuseRemovedFlags(command: Command, variableOf: Spelling): void {
  const removed = removedFrom(command);
  if (removed.length === 0) return;
  const parseOptions = command.parseOptions.bind(command);
  command.parseOptions = (words) => {
    const parsed = parseOptions(words);
    const typed = parsed.unknown.map((word) => /^--?([^=]+)/.exec(word)?.[1]);
    const flag = removed.find(({ name }) => typed.includes(name));
    if (flag !== undefined) command.error(`error: ${refusal(flag, (name) => `--${name}`)}`);
    return parsed;
  };
  command.hook('preAction', () => {
    // An empty variable is unset: templates leave such ones behind.
    const flag = removed.find(({ name }) => process.env[variableOf(name)]?.trim());
    if (flag !== undefined) command.error(`error: ${refusal(flag, variableOf)}`);
  });
}

/** The error for a key of the configuration file; undefined if the command never had that flag. */
export function refusalOfKey(command: Command, key: string): string | undefined {
  const flag = removedFrom(command).find(({ name }) => name === key);
  return flag && refusal(flag, (name) => `"${name}"`);
}

function removedFrom(command: Command): readonly RemovedFlag[] {
  // The table names no subcommand of a group.
  if (command.parent?.parent) return [];
  return removedFlags.filter(({ commands }) => commands.includes(command.name()));
}

function refusal({ name, remedy }: RemovedFlag, spell: Spelling): string {
  return `${spell(name)} was removed in 0.7.0: ${remedy(spell)}`;
}
