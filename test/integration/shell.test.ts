import { spawn } from 'node:child_process';
import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { quoted } from '../../src/base/shell-command.js';
import { program } from '../../src/cmd/program.js';
import { completeLine } from '../../src/cmd/shell/completion.js';
import { historyFile, readHistory, writeHistory } from '../../src/cmd/shell/shell.js';
import { wordsOf } from '../../src/cmd/shell/words.js';
import { main } from '../../tools/lab/processes/cluster.js';
import { startLab } from '../support/labs.js';
import { needs } from '../support/programs.js';
import { testDir } from '../support/test-dir.js';

t.test('a line is split as in a POSIX shell', async (t) => {
  const cases: readonly (readonly [string, ...string[]])[] = [
    ['put a  b', 'put', 'a', 'b'],
    [`put 'a b' "c d"`, 'put', 'a b', 'c d'],
    [`put a'b'"c" ''`, 'put', 'abc', ''],
    [`'a\\b' "a\\b" "a\\"b" a\\ b`, 'a\\b', 'a\\b', 'a"b', 'a b'],
    ['put a\\\nb', 'put', 'ab'],
    [' ', ...[]],
  ];
  for (const [line, ...words] of cases) t.same(wordsOf(line), { ...wordsOf(line), words }, line);
  for (const line of [`put 'a`, 'put "a', 'put a\\']) t.equal(wordsOf(line).isOpen, true, line);
  for (const word of ['', 'a/b', 'a b', "it's", '$x', '"', '\\'])
    t.same(wordsOf(quoted(word)), { words: [word], lastAt: 0, isOpen: false }, word);
});

t.test('Tab completes verbs, flags, their values and keys', async (t) => {
  const keys = ['jobs/1', 'jobs/2', 'jobs done', 'joy'];
  const keysLike = async (prefix: string) => keys.filter((key) => key.startsWith(prefix));
  const cases: readonly (readonly [line: string, found: readonly string[], typed: string])[] = [
    ['statu', ['status '], 'statu'],
    ['chain re', ['recover', 'reorder', 'remove'], 're'],
    ['get jo', ['jobs/', 'joy'], 'jo'],
    ['get jobs/', ['jobs/1', 'jobs/2'], 'jobs/'],
    ["get 'jobs d", ["'jobs done'"], "'jobs d"],
    ['get --local jobs/1', ['jobs/1'], 'jobs/1'],
    ['put jobs/1 jo', [], 'jo'],
    ['get --node jo', [], 'jo'],
    ['get --loc', ['--local '], '--loc'],
    ['wait --for ', ['leader', 'serving', 'healthy'], ''],
    ['nothing jo', [], 'jo'],
  ];
  const root = program();
  for (const [line, found, typed] of cases)
    t.same(await completeLine(root, line, keysLike), [found, typed], line);
});

t.test('only the user can read the history', async (t) => {
  const file = historyFile({ XDG_STATE_HOME: testDir(t) });
  t.same(readHistory(file), []);
  writeHistory(file, ['newest', 'oldest']);
  t.same(readHistory(file), ['newest', 'oldest']);
  t.equal(statSync(file).mode & 0o777, 0o600);
  writeHistory(join(file, 'no-folder'), ['lost']);
});

/** Sends each text when the output has the one before it. */
function talk(
  env: NodeJS.ProcessEnv,
  [command = '', ...args]: readonly string[],
  dialogue: readonly (readonly [expected: string, send: string | NodeJS.Signals | undefined])[],
): Promise<{ readonly code: number | null; readonly output: string }> {
  return new Promise((resolve) => {
    const child = spawn(command, args, { env });
    const waiting = [...dialogue];
    let output = '';
    let from = 0;
    const look = (chunk: string | Buffer): void => {
      output += chunk;
      for (let next = waiting[0]; next !== undefined; next = waiting[0]) {
        const at = output.indexOf(next[0], from);
        if (at < 0) return;
        from = at + next[0].length;
        waiting.shift();
        if (next[1] === 'SIGINT') child.kill('SIGINT');
        else if (next[1] === undefined) child.stdin.end();
        else child.stdin.write(next[1]);
      }
    };
    child.stdout.on('data', look);
    child.stderr.on('data', look);
    child.on('close', (code) => resolve({ code, output }));
    look('');
  });
}

t.test('a shell', async (t) => {
  const lab = await startLab(t, { servers: 1 });
  const home = testDir(t);
  const env = {
    ...process.env,
    KEYCHAINDB_ENDPOINTS: lab.of('proxy')[0]?.grpc,
    XDG_STATE_HOME: home,
  };

  const script = (text: string) =>
    talk(
      env,
      [process.execPath, main, 'shell'],
      [
        ['', text],
        ['', undefined],
      ],
    );

  t.test('runs a script up to the first command that fails', async (t) => {
    const good = `# numbers\nput a "1 2"\nget a\nput b -\ntwo\nlines\n\nget b\nincr n --timeout 4s\nexit\nget c\n`;
    const output = 'revision 2\n1 2\nrevision 3\ntwo\nlines\n1\n';
    t.same(await script(good), { code: 0, output });
    const bad = await script('get none\nput a 3');
    t.match(bad, { code: 3, output: /no key "none"\nline 1 has failed/ });
    t.match(await script('gett a'), { code: 2, output: /unknown command.*\n.*get/ });
    t.match(await script('lock a -- true'), { code: 2, output: /outside of this shell/ });
    t.match(await script('get a'), { code: 0, output: '1 2\n' });
  });

  t.test('ends a watch at a signal', async (t) => {
    const ended = await talk(
      env,
      [process.execPath, main, 'shell'],
      [
        ['', 'watch a --revision 2\nget a\n'],
        ['1 2', 'SIGINT'],
      ],
    );
    t.match(ended, { code: 130, output: /line 1 has failed/ });
  });

  t.test('at a terminal goes on after Ctrl-C', needs('script'), async (t) => {
    // Without `exec`, dash stays as the parent, gets the Ctrl-C too, and ends with 130.
    const command = `exec "${process.execPath}" "${main}" shell`;
    const { code, output } = await talk(
      { ...env, SHELL: '/bin/sh' },
      ['script', '--quiet', '--return', '--command', command, '/dev/null'],
      [
        ['keychaindb> ', 'put secret hidden\r'],
        ['keychaindb> ', 'watch a --revision 2\r'],
        ['1 2', '\u0003'],
        ['keychaindb> ', 'get secr\t'],
        ['get secret', '\r'],
        ['hidden', ''],
        ['keychaindb> ', '\u0004'],
      ],
    );
    t.equal(code, 0, output);
    const history = readFileSync(join(home, 'keychaindb/history'), 'utf8');
    t.equal(history, 'watch a --revision 2\nget secret\n', 'a value may be a secret');
  });
});
