import { spawn } from 'node:child_process';
import { once } from 'node:events';
import type { Command } from 'commander';
import t from 'tap';
import { commandAt } from '../../src/cmd/flags/command.js';
import { program } from '../../src/cmd/program.js';
import { examplesOf, leavesOf, pathOf } from '../../tools/docs/commands.js';
import { main } from '../../tools/lab/processes/cluster.js';

const root = program();

/** Parses a command line without running it. Returns what it writes to stderr. */
async function errorOf(line: string): Promise<string> {
  const words = (line.replace(/ [<>|] .*/, '').match(/'[^']*'|\S+/g) ?? []).map((word) =>
    word.replaceAll("'", ''),
  );
  const written: string[] = [];
  const { found } = commandAt(root, words);
  found.configureOutput({ writeErr: (text) => written.push(text) });
  if (found.commands.length === 0) found.action(() => undefined);
  await root.parseAsync(words, { from: 'user' }).catch((error) => written.push(`(${error.code})`));
  return written.join('');
}

t.test('every command has an example, which it accepts', async (t) => {
  for (const command of leavesOf(program())) {
    const examples = examplesOf(command).map((line) => line.replace('keychaindb ', ''));
    t.ok(examples[0]?.startsWith(pathOf(command)), `${pathOf(command)} has an example`);
    for (const line of examples.filter((each) => !each.includes('--config')))
      t.equal(await errorOf(line), '', line);
  }
});

t.test('the flags of a server are grouped, and the required ones come first', async (t) => {
  const server: Command = commandAt(program(), ['server']).found;
  const groups = server.helpInformation().split(/^(?=\S.*:$)/m);
  for (const { long = '' } of server.options.filter(({ mandatory }) => mandatory))
    t.match(groups[1], `\n  ${long} `);
  t.match(
    groups.find((text) => text.startsWith('TLS:')),
    '--cert-file',
  );
});

t.test('a command of etcdctl that we lack gets a hint, and a typing error a guess', async (t) => {
  t.match(await errorOf('defrag --cluster'), /unknown command 'defrag'\n.*not needed/);
  t.match(await errorOf('member promote s4'), /It is not needed/);
  t.match(await errorOf('user get ann'), '`keychaindb user ls`');
  t.match(await errorOf('role get app'), '`keychaindb role ls`');
  t.match(await errorOf('--endpoints=a:1 get key'), 'Put flags after the command');
  t.notMatch(await errorOf('user defrag'), 'etcdctl');
  t.match(await errorOf('member lsit'), 'Did you mean list?');
});

t.test('a word that people try gets the command that they want', async (t) => {
  t.match(await errorOf('backup'), /--archive URL.*snapshot save FILE/);
  t.match(await errorOf('restore file'), /archive restore.*snapshot restore.*undo/);
  t.match(await errorOf('export app/'), 'export --prefix PREFIX > FILE');
});

t.test('the commands and flags that servers do not need have their own groups', async (t) => {
  const namesUnder = (heading: string, ...words: string[]): readonly string[] => {
    const groups = commandAt(program(), words).found.helpInformation().split('\n\n');
    return groups.find((text) => text.startsWith(heading))?.match(/(?<=^ {2})\S+/gm) ?? [];
  };
  t.same(namesUnder('Separate processes:'), ['coordinator', 'node', 'proxy', 'cluster']);
  t.same(namesUnder('Separate processes:', 'chain'), ['members', 'remove']);
  t.ok(namesUnder('Membership:', 'server').includes('--initial-cluster'));
});

t.test('help ends quietly if its reader is gone', async (t) => {
  const child = spawn(process.execPath, [main, 'server', '--help'], { env: {} });
  child.stdout.destroy();
  const [errors, [code]] = await Promise.all([child.stderr.toArray(), once(child, 'close')]);
  t.same([errors.join(''), code], ['', 0]);
});
