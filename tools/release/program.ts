/*
 * Puts the modules of the program and of its packages into a few files: dist/program. A process then starts with half of the CPU.
 * Part of `npm run build`. With KEYCHAINDB_BUNDLE=off the program runs from its modules.
 */
import { readFile, rename, rm, writeFile } from 'node:fs/promises';
import { isBuiltin } from 'node:module';
import { join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build, type OnLoadResult, type Plugin } from 'esbuild';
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
      return replaced(path, 'import.meta.url', `new URL(${from}, import.meta.url).href`);
    });
    onLoad(
      { filter: /\/node_modules\/(grpc-health-check|@grpc\/grpc-js)\/.*\.js$/ },
      ({ path }) => {
        const module_ = JSON.stringify(path.replace(/^.*\/node_modules\//, ''));
        return replaced(path, '__dirname', `require("node:path").dirname(__resolve(${module_}))`);
      },
    );
  },
};

/**
 * Node names the exports of an older package (CommonJS) when a module imports it. A bundle would have only `default` where the
 * import happens later, in a call.
 */
const namedExports: Plugin = {
  name: 'named exports',
  setup: ({ onResolve, onLoad }) => {
    const namespace = 'named';
    onResolve({ filter: /^[^./]/ }, ({ path, kind }) =>
      kind === 'dynamic-import' && !isBuiltin(path) ? { path, namespace } : undefined,
    );
    onLoad({ filter: /.*/, namespace }, async ({ path }) => {
      const { default: _, ...named } = (await import(path)) as Record<string, unknown>;
      const from = JSON.stringify(path);
      const names = Object.keys(named).filter(
        (name) => !['module.exports', '__esModule'].includes(name),
      );
      return { contents: `export { ${names.join(', ')} } from ${from};`, resolveDir: root };
    });
  },
};

/** An import of `node:http` reads all its exports, and `WebSocket` loads a whole HTTP client. `require` reads none. */
const requiredHttp: Plugin = {
  name: 'required http',
  setup: ({ onResolve, onLoad }) => {
    const namespace = 'required';
    onResolve({ filter: /^node:http$/ }, ({ path, kind }) =>
      kind === 'import-statement' ? { path, namespace } : undefined,
    );
    onLoad({ filter: /.*/, namespace }, () => ({ contents: 'module.exports = require("http");' }));
  },
};

async function replaced(path: string, old: string, by: string): Promise<OnLoadResult> {
  return { contents: (await readFile(path, 'utf8')).replaceAll(old, by), loader: 'js' };
}

await rm(made, { recursive: true, force: true });
const { metafile } = await build({
  absWorkingDir: root,
  metafile: true,
  entryPoints: [join(root, 'dist/src/cmd/program.js')],
  outdir: made,
  bundle: true,
  splitting: true,
  // Node reads the maps only with --enable-source-maps. The plugins keep each line where it is.
  sourcemap: true,
  sourcesContent: false,
  platform: 'node',
  format: 'esm',
  target: 'node20',
  // Native code, a package that starts files of its own as threads, and a large one that few processes load.
  external: [
    'rocksdb',
    'pino',
    '@aws-sdk/client-s3',
    '@smithy/core',
    'agent-base',
    'http-proxy-agent',
    'https-proxy-agent',
  ],
  alias: {
    // Its main file is UMD, and esbuild cannot follow the calls of `require` there.
    'jsonc-parser': 'jsonc-parser/lib/esm/main.js',
    // Node's version is ES5 in CommonJS: it loops without `for of`, and would bring all operators.
    rxjs: './node_modules/rxjs/dist/esm/index.js',
  },
  banner: {
    // The global Buffer is a getter, which V8 calls at each use.
    js: "import{Buffer}from'node:buffer';import{createRequire as __requireOf}from'node:module';const require=__requireOf(import.meta.url);const __resolve=require.resolve;",
  },
  plugins: [ownPlaces, namedExports, requiredHttp],
  logLevel: 'warning',
});
const notices = noticesOf(Object.keys(metafile.inputs));
await writeFile(join(made, 'NOTICES.md'), `# Packages in these files\n\n${notices}`);
await rm(place, { recursive: true, force: true });
await rename(made, place);
