import { Command } from 'commander';
import { withoutSecrets } from '../../base/secrets.js';
import { textFor } from '../../base/terminal-text.js';
import { version } from '../../base/version.js';
import { output } from '../terminal/output.js';
import { addCommand, type CommandSpec, examplesText } from './command.js';
import { hintAtEtcdctl } from './etcdctl-hints.js';

const examples = ['demo', 'put app/color blue', 'get app/ --prefix', 'status', 'get --help'];

/** A new tree of these commands, which come by their heading in `keychaindb --help`. */
export function treeOf(commands: Readonly<Record<string, readonly CommandSpec[]>>): Command {
  const root = new Command('keychaindb')
    .description('A strongly consistent, fault-tolerant key-value store that can replace etcd.')
    .version(version(), '-V, --version', 'Print the version.')
    .helpOption('-h, --help', 'Print this help.')
    .showSuggestionAfterError()
    .showHelpAfterError('(--help shows what there is)')
    .addHelpText('after', examplesText(examples))
    .configureOutput({
      writeOut: (text) => output().write(text),
      outputError: (text, write) =>
        write(textFor(process.stderr, withoutSecrets(withoutWildGuess(text)))),
    })
    .exitOverride();
  for (const [heading, specs] of Object.entries(commands)) {
    for (const spec of specs) addCommand(root, spec).helpGroup(heading);
  }
  hintAtEtcdctl(root);
  return root.commandsGroup('Other:').helpCommand('help [command]', 'Print the help of a command.');
}

/** Commander suggests `put` for the unknown command `audit`. Typing errors seldom change the first letter: drop such suggestions. */
function withoutWildGuess(text: string): string {
  return text.replace(
    /(unknown command '(.)[^']*')\n\(Did you mean (.)[^)]*\)/,
    (all, error: string, typed: string, guessed: string) => (typed === guessed ? all : error),
  );
}
