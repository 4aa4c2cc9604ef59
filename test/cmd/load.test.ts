import { execFileSync } from 'node:child_process';
import { copyFileSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { frequent, isFrequent } from '../../src/cmd/frequent.js';
import { program } from '../../src/cmd/program.js';
import { main } from '../../tools/lab/processes/cluster.js';
import { bundles, makeCodeCaches } from '../../tools/release/code-cache.js';

const root = fileURLToPath(new URL('../../..', import.meta.url));
const output = (words: readonly string[], env: NodeJS.ProcessEnv = {}): string =>
  execFileSync(process.execPath, words, { env, encoding: 'utf8' });

t.test('each frequent command is the one that the program has under its name', async (t) => {
  const all = new Map(program().commands.map((command) => [command.name(), command.description()]));
  for (const [name, load] of Object.entries(frequent))
    t.has(await load(), { name, help: all.get(name) });
  t.same(
    ['get', 'server', 'toString'].map((name) => isFrequent(['', '', name])),
    [true, false, false],
  );
});

t.test('a frequent command has the same help as in the whole program', async (t) => {
  t.equal(output([main, 'lease', '--help']), output([main, 'help', 'lease']));
});

t.test('a get evaluates no module of a server, and no library for JSON or YAML', async (t) => {
  const dir = t.testdir();
  // V8 counts the calls of the function that evaluates a module, and esbuild names it after the module.
  output([main, 'get', '--help'], { NODE_V8_COVERAGE: dir });
  const [report = ''] = readdirSync(dir);
  const scripts: readonly Covered[] = JSON.parse(readFileSync(join(dir, report), 'utf8')).result;
  const ran = scripts
    .flatMap(({ functions }) => functions)
    .filter(({ ranges }) => ranges[0]?.count)
    .map(({ functionName }) => functionName);
  t.ok(ran.includes('dist/src/cmd/verbs/read-verbs.js'));
  t.same(
    ran.filter((name) =>
      /src\/(chain|log|server|copy)\/|node_modules\/(@sinclair|jsonc-parser|yaml|protobufjs)\//.test(
        name,
      ),
    ),
    [],
  );
});

interface Covered {
  readonly functions: readonly {
    readonly functionName: string;
    readonly ranges: readonly { readonly count: number }[];
  }[];
}

t.test('the code cache is taken only for its own bundle, and under its own flags', async (t) => {
  const dir = t.testdir({ dist: { program: {} } });
  const folder = join(dir, 'dist/program');
  for (const name of ['package.json', ...bundles.map((each) => `dist/program/${each}.cjs`)])
    copyFileSync(join(root, name), join(dir, name));
  symlinkSync(join(root, 'node_modules'), join(dir, 'node_modules'));
  const file = join(folder, 'frequent.cjs');
  const script = `
    const { compileBundle } = await import(${JSON.stringify(new URL('../../src/cmd/load.js', import.meta.url))});
    const bundle = compileBundle(${JSON.stringify(file)});
    console.log(bundle.isCached, typeof bundle.run().run);`;
  const loaded = (...flags: readonly string[]): string =>
    output([...flags, '--input-type=module', '--eval', script]).trim();
  t.equal(loaded(), 'false function');
  makeCodeCaches(process.execPath, root, folder);
  t.equal(loaded(), 'true function');
  t.equal(loaded('--no-flush-bytecode'), 'false function');
  writeFileSync(file, readFileSync(file, 'latin1').replace(/^\/\/ ./, '// x'), 'latin1');
  t.equal(loaded(), 'false function', 'another bundle of the same length');
});
