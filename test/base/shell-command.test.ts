import { execFileSync } from 'node:child_process';
import t from 'tap';
import { commandLine, option } from '../../src/base/shell-command.js';

function wordsAfterShell(line: string): readonly string[] {
  const script = `keychaindb() { printf '%s\\0' "$@"; }; ${line}`;
  return execFileSync('/bin/sh', ['-c', script], { encoding: 'utf8' }).split('\0').slice(0, -1);
}

t.test('a shell passes every word of a printed command on unchanged', async (t) => {
  const words = ['', 'my data', "it's", '$HOME', '"', '\\', '[::1]:7400', '*', '~', 'a;b', 'a\nb'];
  t.same(wordsAfterShell(commandLine(['put'], words)), ['put', ...words]);
});

t.test('an id that begins with a dash is not read as a flag', async (t) => {
  t.equal(commandLine(['cluster', 'remove'], ['c1']), 'keychaindb cluster remove c1');
  t.equal(
    commandLine(['chain', 'recover', ...option('--lose', '-a,b')], ['-h']),
    'keychaindb chain recover --lose=-a,b -- -h',
  );
});
