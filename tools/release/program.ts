/*
 * Puts the modules of the program and of its packages into two files in dist/program, each with V8's bytecode for this Node beside it
 * (src/cmd/load.ts). Part of `npm run build`.
 */
import { createHash } from 'node:crypto';
import { readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build, type OnLoadResult, type Plugin } from 'esbuild';
import { bundles, makeCodeCaches } from './code-cache.js';
import { noticesOf } from './notices.js';

const root = fileURLToPath(new URL('../../..', import.meta.url));
const place = join(root, 'dist/program');
const made = join(root, 'dist/program.new');

/** Modules that look for files beside themselves find them where they stood. */
const ownPlaces: Plugin = {
  name: 'own places',
  setup: ({ onLoad }) => {
    onLoad({ filter: /\/dist\/(src|tools)\/.*\.js$/ }, ({ path }) => {
      const from = JSON.stringify(relative(place, path));
      return replaced(path, 'import.meta.url', `new URL(${from}, __url).href`);
    });
    onLoad({ filter: /\/node_modules\/@grpc\/grpc-js\/.*\.js$/ }, ({ path }) => {
      const module_ = JSON.stringify(path.replace(/^.*\/node_modules\//, ''));
      return replaced(path, '__dirname', `require("node:path").dirname(__resolve(${module_}))`);
    });
  },
};

/** OpenTelemetry's ES modules load grpc-js with `createRequire`, which a bundle can't follow. Its CommonJS modules call `require`. */
const commonJsOfOpenTelemetry: Plugin = {
  name: 'CommonJS of OpenTelemetry',
  setup: ({ onResolve, resolve }) => {
    onResolve({ filter: /^@opentelemetry\// }, ({ path, kind, resolveDir }) =>
      kind === 'require-call' ? undefined : resolve(path, { kind: 'require-call', resolveDir }),
    );
  },
};

async function replaced(path: string, old: string, by: string): Promise<OnLoadResult> {
  return { contents: (await readFile(path, 'utf8')).replaceAll(old, by), loader: 'js' };
}

/** Stands for the hash of the file, which has the same length, so that the source map stays right. */
const noHash = '0'.repeat(16);

await rm(made, { recursive: true, force: true });
const { metafile } = await build({
  absWorkingDir: root,
  metafile: true,
  entryPoints: bundles.map((name) => join(root, `dist/src/cmd/${name}.js`)),
  outdir: made,
  outExtension: { '.js': '.cjs' },
  bundle: true,
  // Node reads the map only with --enable-source-maps. The plugin keeps each line where it is.
  sourcemap: true,
  sourcesContent: false,
  platform: 'node',
  format: 'cjs',
  target: 'node26',
  supported: { 'dynamic-import': false },
  // Every process holds the text, and NOTICES.md has the licences.
  legalComments: 'none',
  // Native code, a package that starts files of its own as threads, and a large one that few processes load.
  external: [
    'rocksdb',
    'node-unix-socket',
    'pino',
    '@aws-sdk/client-s3',
    '@smithy/core',
    '@smithy/node-http-handler',
  ],
  alias: {
    // Its main file is UMD, and esbuild cannot follow the calls of `require` there.
    'jsonc-parser': 'jsonc-parser/lib/esm/main.js',
    // Node's version is ES5 in CommonJS: it loops without `for of`, and would bring all operators.
    rxjs: './node_modules/rxjs/dist/esm/index.js',
  },
  banner: {
    // The global Buffer is a getter, which V8 calls at each use.
    js: `// ${noHash}\n'use strict';const{Buffer}=require('node:buffer'),__url=require('node:url').pathToFileURL(__filename),__resolve=require.resolve;`,
  },
  plugins: [ownPlaces, commonJsOfOpenTelemetry],
  logOverride: { 'empty-import-meta': 'error' },
  logLevel: 'warning',
});
// Such characters are left only in comments and regular expressions. One of them would double the memory of the whole text.
const escaped = (character: string): string =>
  `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
for (const file of bundles.map((name) => join(made, `${name}.cjs`))) {
  const text = (await readFile(file, 'utf8')).replace(/[\u0080-\uffff]/g, escaped);
  await writeFile(
    file,
    text.replace(noHash, createHash('sha256').update(text).digest('hex').slice(0, noHash.length)),
  );
}
const notices = noticesOf(Object.keys(metafile.inputs));
await writeFile(join(made, 'NOTICES.md'), `# Packages in these files\n\n${notices}`);
makeCodeCaches(process.execPath, root, made);
await rm(place, { recursive: true, force: true });
await rename(made, place);
