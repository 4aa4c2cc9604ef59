/*
 * Turns the private names of classes (`#turn`) into plain ones (`$turn`), for the bundle (decision 25). V8 treats a private name as a
 * computed key, and only its last compiler removes that cost. Most code of a server is not hot enough for that compiler.
 */
import { createHash } from 'node:crypto';
import { createRequire } from 'node:module';
import type * as Ts from 'typescript';

// An import would first search all 9 MB of the package for its exports.
const ts: typeof Ts = createRequire(import.meta.url)('typescript');

/** The new name of each private name that the classes around a node declare. */
type Names = ReadonlyMap<string, string>;

/** @param code a module of JavaScript. Throws if it relies on a private name for more than privacy. */
export function withPlainNames(code: string): string {
  if (!code.includes('.#')) return code;
  const file = ts.createSourceFile('module.js', code, ts.ScriptTarget.Latest);
  const parts: string[] = [];
  let copied = 0;
  const visit = (node: Ts.Node, outer: Names): void => {
    if (ts.isBinaryExpression(node) && ts.isPrivateIdentifier(node.left)) {
      throw new Error(`\`${node.getText(file)}\` has no plain form: use instanceof`);
    }
    if (ts.isPrivateIdentifier(node)) {
      parts.push(code.slice(copied, node.getStart(file)), outer.get(node.text) ?? node.text);
      copied = node.end;
    }
    const names = ts.isClassLike(node) ? new Map([...outer, ...namesIn(node, file)]) : outer;
    ts.forEachChild(node, (child) => visit(child, names));
  };
  visit(file, new Map());
  return parts.join('') + code.slice(copied);
}

/** The names of a subclass get a suffix of their own: its ancestors may have the same private names. */
function namesIn(owner: Ts.ClassLikeDeclaration, file: Ts.SourceFile): Names {
  const suffix = owner.heritageClauses
    ? `$${createHash('sha256').update(owner.getText(file)).digest('hex').slice(0, 8)}`
    : '';
  const declared = owner.members.flatMap(({ name }) =>
    name !== undefined && ts.isPrivateIdentifier(name) ? [name.text] : [],
  );
  return new Map(declared.map((name) => [name, `$${name.slice(1)}${suffix}`]));
}
