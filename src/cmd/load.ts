import { createRequire } from 'node:module';

/*
 * Loads a bundle, which is one file (tools/release/program.ts). A module in it is evaluated when it is first imported. So a process pays
 * only for what it runs, and a server needs the file no more once it has started: an upgrade may replace it.
 */

/** Each bundle is named after its first module. */
interface Bundles {
  readonly program: typeof import('./program.js');
  readonly frequent: typeof import('./frequent.js');
}

// An import of a built-in module would load all that its exports refer to.
const require = createRequire(import.meta.url);

/** With KEYCHAINDB_BUNDLE=off the program runs from its modules: mutants change single ones. */
export async function load<Name extends keyof Bundles>(name: Name): Promise<Bundles[Name]> {
  if (process.env['KEYCHAINDB_BUNDLE'] === 'off') return import(`./${name}.js`);
  const { fileURLToPath }: typeof import('node:url') = require('node:url');
  const file = fileURLToPath(new URL(`../../program/${name}.cjs`, import.meta.url));
  // Node applies source maps only to the files that it compiles itself.
  return process.sourceMapsEnabled ? require(file) : (compileBundle(file).run() as Bundles[Name]);
}

interface Bundle {
  /** V8 has taken the bytecode from the cache, which spares it the parsing of the whole file. */
  readonly isCached: boolean;
  /** Returns the exports. */
  run(): unknown;
  /** Stores the bytecode of all functions that have run so far. V8 takes it only under the flags of this moment. */
  saveCache(): void;
}

/** @param filename for stack traces. A cache stores it, but V8 does not take it from there. */
export function compileBundle(file: string, filename = file): Bundle {
  const { existsSync, readFileSync, writeFileSync }: typeof import('node:fs') = require('node:fs');
  const { Script }: typeof import('node:vm') = require('node:vm');
  const source = readFileSync(file, 'latin1');
  // V8 checks only the length of the source. So the name of a cache has the hash from the bundle's first line.
  const [hash] = /\w+$/m.exec(source) ?? [];
  const cache = `${file}.${hash}-${process.version}-${process.platform}-${process.arch}.cache`;
  const cachedData = existsSync(cache) ? readFileSync(cache) : undefined;
  const script = new Script(`(function(module,require,__filename){${source}\n})`, {
    filename,
    cachedData,
  });
  return {
    isCached: script.cachedDataRejected === false,
    run: () => {
      const module = { exports: {} };
      script.runInThisContext()(module, createRequire(file), file);
      return module.exports;
    },
    saveCache: () => writeFileSync(cache, script.createCachedData()),
  };
}
