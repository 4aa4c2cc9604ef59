import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';

const root = fileURLToPath(new URL('../../..', import.meta.url));
const read = (file: string): string => readFileSync(join(root, file), 'utf8');
const below = (dir: string): readonly string[] =>
  readdirSync(join(root, dir), { recursive: true, encoding: 'utf8' }).map((f) => join(dir, f));
const dirs = ['docs', 'src', 'tools', 'test', 'proto', 'packaging', 'monitoring'];
const files = [...readdirSync(root), ...dirs.flatMap(below)]
  .filter((file) => /(\.(md|tsx?|mjs|proto|ya?ml|json|service|sh)|Dockerfile)$/.test(file))
  .filter((file) => !file.includes('node_modules') && file !== 'package-lock.json');

/** The anchors that GitHub gives to the headings of a page. */
function anchorsOf(page: string): readonly string[] {
  return [...read(page).matchAll(/^#+ (.*)$/gm)].map(([, title = '']) =>
    title
      .toLowerCase()
      .replaceAll(/[^\w -]/g, '')
      .replaceAll(' ', '-'),
  );
}

/** @param target a path from the root, perhaps with an anchor */
function resolves(target: string): boolean {
  const [path = '', anchor] = target.split('#');
  return existsSync(join(root, path)) && (anchor === undefined || anchorsOf(path).includes(anchor));
}

/** Each first group of the pattern in the files that `isGood` refuses, with its file. */
function faults(
  among: readonly string[],
  pattern: RegExp,
  isGood: (found: string, file: string) => boolean,
): readonly string[] {
  return among.flatMap((file) =>
    [...read(file).matchAll(pattern)]
      .filter(([, found = '']) => !isGood(found, file))
      .map(([, found]) => `${file}: ${found}`),
  );
}

t.test('every link in a Markdown file resolves, with its anchor', async (t) => {
  const pages = files.filter((file) => file.endsWith('.md'));
  const isGood = (link: string, page: string): boolean =>
    resolves(link.startsWith('#') ? `${page}${link}` : join(dirname(page), link));
  t.strictSame(faults(pages, /(?:\]\(|src=")(?!https?:)([^)"\s]+)/g, isGood), []);
});

t.test('the links in the npm package stay within it', async (t) => {
  const { files: globs }: { files: readonly string[] } = JSON.parse(read('package.json'));
  const matches = (glob: string, path: string): boolean =>
    new RegExp(
      `^${glob.replace(/^!/, '').replaceAll('.', '\\.').replaceAll(/\*+/g, '.*')}($|[/#])`,
    ).test(path);
  const isPacked = (path: string): boolean =>
    globs.findLast((glob) => matches(glob, path))?.startsWith('!') === false;
  const pages = files.filter((file) => file.endsWith('.md') && isPacked(file));
  const isGood = (link: string, page: string): boolean => isPacked(join(dirname(page), link));
  t.strictSame(faults(pages, /\]\((?!https?:|#)([^)\s]+)/g, isGood), []);
});

t.test('every page that comments, messages and alerts name exists', async (t) => {
  t.strictSame(faults(files, /(?<![\w/.])(docs\/[\w/-]+\.md(?:#[\w-]+)?)/g, resolves), []);
});

t.test('every design decision that the source cites exists', async (t) => {
  const design = read('docs/design.md');
  const isGood = (number: string): boolean => design.includes(`\n### ${Number(number)}. `);
  t.strictSame(faults(files, /\bdecisions?[ /](\d+)/gi, isGood), []);
});

t.test('the index links to every page of the manual', async (t) => {
  const index = 'docs/README.md';
  const pages = below('docs').filter((file) => file.endsWith('.md') && file !== index);
  t.strictSame(
    pages.filter((page) => !read(index).includes(`(${relative('docs', page)})`)),
    [],
  );
});
