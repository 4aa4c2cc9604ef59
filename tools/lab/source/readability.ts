import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import ts from 'typescript';

/** Lines that a function may have: it fits on a screen. */
const functionLinesMax = 70;
/** Words that stand for a subject which the reader has to guess. */
const vagueWords = /\b(?:who|whom|whoever|whatever)\b/i;

export interface Readability {
  /** `file:line name (lines)` of each function with more than 70 lines. */
  readonly longFunctions: readonly string[];
  readonly comments: number;
  /** `file:line` of each comment with a vague subject. */
  readonly vagueComments: readonly string[];
}

/** Looks at the TypeScript files below some folders of `root`; generated code is left out. */
export function readabilityOf(root: string, folders: readonly string[]): Readability {
  const longFunctions: string[] = [];
  const vagueComments: string[] = [];
  let comments = 0;
  for (const file of folders.flatMap((folder) => filesBelow(root, folder))) {
    const source = ts.createSourceFile(
      file,
      readFileSync(join(root, file), 'utf8'),
      ts.ScriptTarget.Latest,
      true,
    );
    const placeOf = (position: number): string =>
      `${file}:${source.getLineAndCharacterOfPosition(position).line + 1}`;
    longFunctions.push(...longFunctionsIn(source, placeOf));
    for (const { at, text } of commentsIn(source)) {
      comments += 1;
      if (vagueWords.test(text)) vagueComments.push(placeOf(at));
    }
  }
  return { longFunctions, comments, vagueComments };
}

function filesBelow(root: string, folder: string): readonly string[] {
  return readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.ts') && !file.endsWith('.d.ts'))
    .map((file) => join(folder, file))
    .filter((file) => !file.startsWith(join('src', 'gen')));
}

function longFunctionsIn(
  source: ts.SourceFile,
  placeOf: (position: number) => string,
): readonly string[] {
  const found: string[] = [];
  const visit = (node: ts.Node): void => {
    if (ts.isFunctionLike(node) && 'body' in node && node.body !== undefined) {
      const [from, to] = [node.getStart(), node.end].map(
        (position) => source.getLineAndCharacterOfPosition(position).line,
      );
      const lines = (to ?? 0) - (from ?? 0) + 1;
      const name = node.name?.getText() ?? 'a function without a name';
      if (lines > functionLinesMax) found.push(`${placeOf(node.getStart())} ${name} (${lines})`);
    }
    ts.forEachChild(node, visit);
  };
  visit(source);
  return found;
}

/** Comments of several lines with `//` are one. */
function commentsIn(
  source: ts.SourceFile,
): readonly { readonly at: number; readonly text: string }[] {
  const { text } = source;
  const comments = new Map<number, { readonly at: number; readonly text: string; end: number }>();
  const visit = (node: ts.Node): void => {
    const children = node.getChildren(source);
    if (children.length === 0) {
      const ranges = [
        ...(ts.getLeadingCommentRanges(text, node.pos) ?? []),
        ...(ts.getTrailingCommentRanges(text, node.end) ?? []),
      ];
      for (const { pos, end } of ranges) {
        comments.set(pos, { at: pos, text: text.slice(pos, end), end });
      }
    }
    for (const child of children) visit(child);
  };
  visit(source);
  const joined: { readonly at: number; text: string; end: number }[] = [];
  for (const comment of [...comments.values()].sort((a, b) => a.at - b.at)) {
    const before = joined.at(-1);
    const isNext =
      before !== undefined &&
      comment.text.startsWith('//') &&
      before.text.startsWith('//') &&
      /^\s*$/.test(text.slice(before.end, comment.at)) &&
      !text.slice(before.end, comment.at).includes('\n\n');
    if (isNext) {
      before.text += comment.text;
      before.end = comment.end;
    } else joined.push({ ...comment });
  }
  return joined;
}
