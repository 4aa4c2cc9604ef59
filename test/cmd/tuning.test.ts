import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import t from 'tap';
import { main } from '../../tools/lab/processes/cluster.js';

/** The output of `keychaindb version`, after a module that has run first. */
function versionAfter(script: string, env: NodeJS.ProcessEnv = {}, flags: string[] = []): string {
  const first = `--import=data:text/javascript,${encodeURIComponent(script)}`;
  return execFileSync(process.execPath, [...flags, first, main, 'version'], { env }).toString();
}

t.test('one variable turns the tuning of V8 off', async (t) => {
  const script = `
    import v8 from 'node:v8';
    import { syncBuiltinESMExports } from 'node:module';
    v8.setFlagsFromString = console.log;
    syncBuiltinESMExports();`;
  t.match(versionAfter(script), /^--heap-growing-percent/m);
  const flags = versionAfter(script, { KEYCHAINDB_V8_TUNING: 'off' }).match(/^--.*/gm);
  t.same([...new Set(flags)], ['--no-turbo-fast-api-calls'], 'the guard against an abort stays');
});

const showsStack = `
  const write = process.stdout.write.bind(process.stdout);
  process.stdout.write = () => write(new Error().stack);`;

t.test('the program runs from its bundle, unless a variable asks for the modules', async (t) => {
  t.match(versionAfter(showsStack), /dist\/program\//);
  t.notMatch(versionAfter(showsStack, { KEYCHAINDB_BUNDLE: 'off' }), /dist\/program\//);
});

t.test('a stack trace of the bundle can name the lines of the sources', async (t) => {
  const stack = versionAfter(showsStack, {}, ['--enable-source-maps']);
  const line = Number(/src\/cmd\/program\.ts:(\d+)/.exec(stack)?.[1]);
  const source = readFileSync(new URL('../../../src/cmd/program.ts', import.meta.url), 'utf8');
  t.match(source.split('\n')[line - 1], 'print(version())');
});
