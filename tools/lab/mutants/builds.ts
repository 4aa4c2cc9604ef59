/* Copies of the build, each with the edits of one mutant. */
import { execFileSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import ts from 'typescript';
import type { Mutant } from './defects/mutant.js';

export const root = fileURLToPath(new URL('../../../..', import.meta.url));

/** Type-checks the sources as a mutant changes them; names that the mutant leaves unused are no fault. */
export class Types {
  readonly #service: ts.LanguageService;
  readonly #texts = new Map<string, { readonly text: string; readonly version: number }>();
  readonly options: ts.CompilerOptions;
  #version = 1;

  constructor() {
    const path = join(root, 'tsconfig.json');
    const read = ts.readConfigFile(path, ts.sys.readFile);
    const parsed = ts.parseJsonConfigFileContent(read.config, ts.sys, root);
    this.options = { ...parsed.options, noUnusedLocals: false, noUnusedParameters: false };
    const sources = parsed.fileNames.filter((file) => file.startsWith(join(root, 'src/')));
    const host: ts.LanguageServiceHost = {
      getCompilationSettings: () => this.options,
      getScriptFileNames: () => sources,
      getScriptVersion: (file) => String(this.#texts.get(file)?.version ?? 0),
      getScriptSnapshot: (file) => {
        const text = this.#texts.get(file)?.text ?? ts.sys.readFile(file);
        return text === undefined ? undefined : ts.ScriptSnapshot.fromString(text);
      },
      getCurrentDirectory: () => root,
      getDefaultLibFileName: ts.getDefaultLibFilePath,
      fileExists: ts.sys.fileExists,
      readFile: ts.sys.readFile,
      readDirectory: ts.sys.readDirectory,
      directoryExists: ts.sys.directoryExists,
    };
    this.#service = ts.createLanguageService(host);
  }

  /** The first type error in these texts, or ''. */
  faults(texts: ReadonlyMap<string, string>): string {
    this.#version += 1;
    for (const [file, text] of texts) this.#texts.set(file, { text, version: this.#version });
    const found = [...texts.keys()].flatMap((file) => [
      ...this.#service.getSyntacticDiagnostics(file),
      ...this.#service.getSemanticDiagnostics(file),
    ]);
    for (const file of texts.keys()) {
      this.#version += 1;
      this.#texts.set(file, { text: readFileSync(file, 'utf8'), version: this.#version });
    }
    const [first] = found;
    return first === undefined ? '' : ts.flattenDiagnosticMessageText(first.messageText, ' ');
  }
}

/** The sources that a mutant changes, by path. */
export function patched({ name, edits }: Mutant): ReadonlyMap<string, string> {
  const texts = new Map<string, string>();
  for (const { file, find, put } of edits) {
    const path = join(root, 'src', file);
    const text = texts.get(path) ?? readFileSync(path, 'utf8');
    const parts = text.split(find);
    if (parts.length !== 2) throw new Error(`${name}: found ${parts.length - 1} times in ${file}`);
    texts.set(path, parts.join(put));
  }
  return texts;
}

/** The copies of all defects are hard links to this one. */
const pristine = mkdtempSync(join(tmpdir(), 'mutants-'));
process.once('exit', () => rmSync(pristine, { recursive: true }));
/** A test reads the source maps of the bundle. */
const filter = (file: string): boolean =>
  file.includes('/dist/program/') || !/\.(map|d\.ts)$/.test(file);
cpSync(join(root, 'dist'), join(pristine, 'dist'), { recursive: true, filter });

/** A copy of the build with a defect. */
export function build(texts: ReadonlyMap<string, string>, options: ts.CompilerOptions): string {
  const dir = mkdtempSync(join(tmpdir(), 'mutant-'));
  execFileSync('cp', ['-al', join(pristine, 'dist'), dir]);
  for (const name of ['node_modules', 'package.json', 'src', 'test', 'docs', 'proto']) {
    symlinkSync(join(root, name), join(dir, name));
  }
  compile(dir, texts, options);
  return dir;
}

/** Puts changed sources into a copy of the build. */
export function compile(
  dir: string,
  texts: ReadonlyMap<string, string>,
  options: ts.CompilerOptions,
): void {
  for (const [path, text] of texts) {
    const { outputText } = ts.transpileModule(text, {
      // The file is an ES module, wherever it lies.
      compilerOptions: { ...options, module: ts.ModuleKind.ESNext },
      fileName: path,
    });
    const below = path.slice(join(root, 'src').length + 1).replace(/\.ts$/, '.js');
    rmSync(join(dir, 'dist/src', below));
    writeFileSync(join(dir, 'dist/src', below), outputText);
  }
}
