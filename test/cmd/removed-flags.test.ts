import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { applyConfigFile } from '../../src/cmd/flags/config-file.js';
import { program } from '../../src/cmd/program.js';

const own = '--id a --listen 127.0.0.1:1';
const lines: Readonly<Record<string, string>> = {
  server: `${own} --data-dir none --peer-listen 127.0.0.1:2`,
  coordinator: `${own} --data-dir none`,
  node: `${own} --data-dir none --coordinators 127.0.0.1:2`,
  proxy: `${own} --coordinators 127.0.0.1:2`,
  demo: '--servers 1',
  get: 'key',
};

/** Parses a command line, and runs nothing. Resolves with the error, or with 'accepted'. */
async function outcomeOf(
  name: string,
  more: readonly string[],
  variables: Readonly<Record<string, string>> = {},
): Promise<string> {
  const root = program();
  root.commands
    .find((command) => command.name() === name)
    ?.configureOutput({ writeErr: () => undefined, outputError: () => undefined })
    .action(() => undefined);
  const argv = [name, ...(lines[name]?.split(' ') ?? []), ...more];
  Object.assign(process.env, variables);
  try {
    await applyConfigFile(root, argv);
    await root.parseAsync(argv, { from: 'user' });
    return 'accepted';
  } catch (error) {
    return (error as Error).message;
  } finally {
    for (const variable of Object.keys(variables)) delete process.env[variable];
  }
}

function configWith(t: Test, key: string): string {
  const file = join(t.testdir(), 'config.json');
  writeFileSync(file, JSON.stringify({ [key]: '1' }));
  return file;
}

const variableOf = (flag: string): string =>
  `KEYCHAINDB_${flag.toUpperCase().replaceAll('-', '_')}`;

const removals: readonly (readonly [flag: string, replacement: string, commands: string])[] = [
  ['lease-ms', 'read-lease-ms', 'server coordinator node proxy demo'],
  ['http', 'extra-listen', 'server proxy'],
  ['http', 'listen', 'coordinator node'],
  ['http-port', 'grpc-port', 'demo'],
  ['join', 'cluster', 'server'],
  ['replace', 'cluster', 'server'],
  ['etcd-env', 'id', 'server'],
  ['archive-new', 'archive', 'server'],
];

for (const [flag, replacement, commands] of removals) {
  t.test(`--${flag} is refused by ${commands}, and --${replacement} is named`, async (t) => {
    const [file, variable] = [configWith(t, flag), variableOf(flag)];
    const naming = (spell: (name: string) => string): RegExp =>
      new RegExp(`${spell(flag)} was removed in 0.7.0: .*${spell(replacement)}`);
    for (const name of commands.split(' ')) {
      for (const words of [[`--${flag}`, '1'], [`--${flag}=1`]])
        t.match(
          await outcomeOf(name, words),
          naming((each) => `--${each}`),
        );
      t.match(await outcomeOf(name, [], { [variable]: '1' }), naming(variableOf));
      const ofKey = naming((each) => `"${each}"`);
      t.match(await outcomeOf(name, ['--config', file]), ofKey);
      t.match(await outcomeOf(name, [], { KEYCHAINDB_CONFIG: file }), ofKey);
      t.equal(await outcomeOf(name, [], { [variable]: '' }), 'accepted', 'an empty variable');
      t.equal(await outcomeOf(name, ['--otlp-protocol', 'http']), 'accepted', 'a value');
    }
    const ofServer = { [variable]: '1', KEYCHAINDB_CONFIG: file };
    t.equal(await outcomeOf('get', [], ofServer), 'accepted', 'a client beside the server');
  });
}
