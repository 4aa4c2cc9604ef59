import { spawnSync } from 'node:child_process';
import t from 'tap';
import { completion, shellNames } from '../../src/cmd/flags/completion.js';
import { program } from '../../src/cmd/program.js';
import { needs } from '../support/programs.js';

/* Runs the scripts in the shells that this machine has. */

/** Lines at the moment when Tab is pressed, each with a word that must be offered. */
const lines: readonly (readonly [line: string, offered: string])[] = [
  ['keychaindb ', 'status'],
  ['keychaindb cha', 'chain'],
  ['keychaindb chain ', 'reorder'],
  ['keychaindb cluster tr', 'transfer'],
  ['keychaindb chain add n1 127.0.0.1:1 --sp', '--spare'],
  ['keychaindb wait --for ', 'healthy'],
  ['keychaindb wait --for healthy --time', '--timeout'],
  ['keychaindb status -o ', 'json'],
  ['keychaindb completion ', 'fish'],
];

t.test('bash completes verbs, flags and what they take', needs('bash'), async (t) => {
  for (const [line, offered] of lines) {
    const script = `${completion(program(), 'bash')}
COMP_WORDS=(${line.replace(/ $/, " ''")}); COMP_CWORD=$((\${#COMP_WORDS[@]} - 1))
_keychaindb; printf '%s\\n' "\${COMPREPLY[@]}"`;
    const { stdout, stderr } = spawnSync('bash', ['--norc', '-c', script], { encoding: 'utf8' });
    t.equal(stderr, '', line);
    t.ok(stdout.split('\n').includes(offered), `${line}: ${stdout}`);
  }
});

t.test('fish does', needs('fish'), async (t) => {
  const cwd = t.testdir({ 'script.fish': completion(program(), 'fish') });
  for (const [line, offered] of lines) {
    const script = `source script.fish; complete -C '${line}'`;
    const { stdout } = spawnSync('fish', ['--no-config', '-c', script], { cwd, encoding: 'utf8' });
    t.ok(
      stdout.split('\n').some((each) => each.split('\t')[0] === offered),
      `${line}: ${stdout}`,
    );
  }
});

for (const shell of shellNames) {
  t.test(`${shell} reads its script`, needs(shell), async (t) => {
    const script = completion(program(), shell);
    t.match(script, 'keychaindb');
    t.equal(spawnSync(shell, ['-n', 'script'], { cwd: t.testdir({ script }) }).status, 0);
  });
}
