import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import ts from 'typescript';

/** The places that a place imports: files, or folders. */
export type Imports = ReadonlyMap<string, ReadonlySet<string>>;

/** Imports between the TypeScript files below some folders of `root`, type imports included. */
export function importsOfFiles(root: string, folders: readonly string[]): Imports {
  const files = folders.flatMap((folder) =>
    readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' })
      .filter((file) => file.endsWith('.ts'))
      .map((file) => join(folder, file)),
  );
  const known = new Set(files);
  const importsOf = (file: string): ReadonlySet<string> => {
    const { importedFiles } = ts.preProcessFile(readFileSync(join(root, file), 'utf8'));
    return new Set(
      importedFiles
        .filter(({ fileName }) => fileName.startsWith('.'))
        .map(({ fileName }) => join(dirname(file), fileName).replace(/\.js$/, '.ts'))
        .filter((imported) => known.has(imported)),
    );
  };
  return new Map(files.map((file) => [file, importsOf(file)]));
}

/** The chain's protocol is one module. Its subfolders group rules by subject, and those rules call each other. */
const folderOf = (file: string): string => dirname(file).replace(/(?<=chain\/protocol)\/.*/, '');

/** The same imports, between the folders in which the files lie. */
export function importsOfFolders(files: Imports): Imports {
  const folders = new Map<string, Set<string>>();
  for (const [file, imported] of files) {
    const folder = folderOf(file);
    const of = folders.get(folder) ?? new Set();
    folders.set(folder, of);
    for (const other of imported) if (folderOf(other) !== folder) of.add(folderOf(other));
  }
  return folders;
}

/** Groups of places that import each other, directly or through others (Tarjan 1972: strongly connected components). */
export function circlesIn(imports: Imports): readonly (readonly string[])[] {
  const order = new Map<string, number>();
  const open: string[] = [];
  const circles: string[][] = [];
  const visit = (place: string): number => {
    const number = order.size;
    let low = number;
    order.set(place, number);
    open.push(place);
    for (const next of imports.get(place) ?? []) {
      if (!order.has(next)) low = Math.min(low, visit(next));
      else if (open.includes(next)) low = Math.min(low, order.get(next) ?? number);
    }
    if (low === number) {
      const circle = open.splice(open.indexOf(place));
      if (circle.length > 1) circles.push(circle);
    }
    return low;
  };
  for (const place of imports.keys()) if (!order.has(place)) visit(place);
  return circles;
}

/** Circles of files and circles of folders in `src` and `tools`. */
export function circlesBelow(root: string): readonly (readonly string[])[] {
  const files = importsOfFiles(root, ['src', 'tools']);
  return [...circlesIn(files), ...circlesIn(importsOfFolders(files))];
}
