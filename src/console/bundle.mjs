/*
 * Makes the files of the console from page/: `npm run build` runs this after the compiler. The names of the files change with their
 * content, so that browsers may keep them for ever.
 */
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { basename } from 'node:path';
import { fileURLToPath } from 'node:url';
import { gzipSync } from 'node:zlib';
import { build } from 'esbuild';
import { noticesOf } from '../../dist/tools/release/notices.js';

const from = new URL('./', import.meta.url);
const root = new URL('../../', from);
const to = new URL('dist/src/console/page/', root);

/** The page runs the code of `keychaindb undo`, whose only need of Node is this module. */
const bytesOfBrowser = {
  name: 'bytes of the browser',
  setup: ({ onResolve }) =>
    onResolve({ filter: /\/base\/bytes\.js$/ }, () => ({
      path: fileURLToPath(new URL('page/bytes.ts', from)),
    })),
};

const { outputFiles, metafile } = await build({
  metafile: true,
  entryPoints: ['main.tsx', 'icon.svg'].map((name) => fileURLToPath(new URL(`page/${name}`, from))),
  outdir: fileURLToPath(to),
  entryNames: '[name]-[hash]',
  assetNames: '[name]-[hash]',
  ...{ bundle: true, minify: true, write: false, format: 'esm', target: 'es2022' },
  ...{ jsx: 'automatic', jsxImportSource: 'preact', legalComments: 'none' },
  // The types of the page are checked by `npm run check`.
  tsconfigRaw: {},
  plugins: [bytesOfBrowser],
  loader: { '.woff2': 'file', '.svg': 'copy' },
});

await rm(to, { recursive: true, force: true });
await mkdir(to, { recursive: true });
const names = outputFiles.map(({ path }) => basename(path));
const nameOf = (pattern) => names.find((name) => pattern.test(name)) ?? '';
const page = (await readFile(new URL('page/index.html', from), 'utf8'))
  .replace('main.css', nameOf(/^main-.*\.css$/))
  .replace('main.js', nameOf(/^main-.*\.js$/))
  .replace('icon.svg', nameOf(/^icon-.*\.svg$/));
const files = [
  ...outputFiles.map(({ path, contents }) => [basename(path), contents]),
  ['index.html', Buffer.from(page)],
  ['licences.txt', Buffer.from(await licences())],
];
for (const [name, contents] of files) {
  await writeFile(new URL(name, to), contents);
  if (!name.endsWith('.woff2'))
    await writeFile(new URL(`${name}.gz`, to), gzipSync(contents, { level: 9 }));
}

/** The licences of everything that ends up in the bundle. */
async function licences() {
  const fonts = await readFile(new URL('fonts/LICENSE', from), 'utf8');
  return `${noticesOf(Object.keys(metafile.inputs))}\n## IBM Plex\n\n${fonts}`;
}
