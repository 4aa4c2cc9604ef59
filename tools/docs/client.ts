import { readFileSync } from 'node:fs';
import ts from 'typescript';
import { code, page, prose } from './markdown.js';

/** The files that declare what users of the client call and pass. */
const sources = [
  'client/keychain-client.ts',
  'model/locks/lock-client.ts',
  'model/operations/transaction.ts',
];

export function clientPage(): string {
  const statements = sources.flatMap(statementsOf);
  const interfaces = statements.filter(ts.isInterfaceDeclaration).filter(isExported);
  const withMethods = interfaces.filter(({ members }) => members.some(ts.isMethodSignature));
  withMethods.sort((one, other) => Number(isClient(other)) - Number(isClient(one)));
  return page('The TypeScript client', 'src/client', [
    '`connect(options: ConnectOptions)` returns a `KeychainClient`. [TypeScript](../typescript.md) has examples.\n' +
      'A string stands for its UTF-8 bytes; `options?` without a type are `OperationOptions`.\n' +
      '`→ T` stands for `Promise<T>`, and a method without a result returns `Promise<void>`.',
    ...withMethods.map(methodsOf),
    '## Options',
    interfaces
      .filter((each) => !withMethods.includes(each))
      .map(fieldsOf)
      .join('\n'),
    '## Responses',
    'The responses about the cluster are the messages of [coordinator.proto](../../proto/keychaindb/v1/coordinator.proto).',
    responses().map(fieldsOf).join('\n'),
    '## KeychainError',
    'Every call rejects with this subclass of `Error`. Its `reason` is one of the [errors](errors.md), and `status` is the name of\n' +
      'that reason’s gRPC status. `metadata` has details as strings, such as `key`, `limit` or `historyFrom`.',
    '## Types',
    statements.filter(ts.isTypeAliasDeclaration).filter(isExported).map(aliasOf).join('\n'),
  ]);
}

function statementsOf(file: string): readonly ts.Statement[] {
  const text = readFileSync(new URL(`../../../src/${file}`, import.meta.url), 'utf8');
  return ts.createSourceFile(file, text, ts.ScriptTarget.Latest, true).statements;
}

/** The messages of kv.proto that the client exports, and those within them. */
function responses(): readonly ts.InterfaceDeclaration[] {
  const messages = statementsOf('gen/keychaindb/v1/kv.ts').filter(ts.isInterfaceDeclaration);
  const namedIn = (node: ts.Node): readonly ts.InterfaceDeclaration[] =>
    ts.isIdentifier(node)
      ? messages.filter(({ name }) => name.text === node.text)
      : node.getChildren().flatMap(namedIn);
  const found = new Set(
    statementsOf('client/client.ts').filter(ts.isExportDeclaration).flatMap(namedIn),
  );
  for (const message of found) for (const inner of namedIn(message)) found.add(inner);
  return [...found];
}

function isExported({ modifiers }: ts.InterfaceDeclaration | ts.TypeAliasDeclaration): boolean {
  return modifiers?.some(({ kind }) => kind === ts.SyntaxKind.ExportKeyword) ?? false;
}

function isClient({ name }: ts.InterfaceDeclaration): boolean {
  return name.text === 'KeychainClient';
}

function methodsOf(declaration: ts.InterfaceDeclaration): string {
  const members = declaration.members.map((member) =>
    `- ${code(signatureOf(member))} ${commentOf(member)}`.trim(),
  );
  const blocks = [`## ${titleOf(declaration)}`, commentOf(declaration), members.join('\n')];
  return blocks.filter((block) => block !== '').join('\n\n');
}

function fieldsOf(declaration: ts.InterfaceDeclaration): string {
  const fields = declaration.members.map((member) =>
    `\n  - ${code(signatureOf(member))} ${commentOf(member)}`.trimEnd(),
  );
  return `- ${code(titleOf(declaration))}${fields.join('')}`;
}

function aliasOf(declaration: ts.TypeAliasDeclaration): string {
  const text = declaration.type
    .getText()
    .replaceAll(/\/\*\*.*?\*\/|readonly | \| undefined/gs, '')
    .replace('keyof typeof relationOf', "'=' | '!=' | '<' | '>'")
    .replaceAll(/\s+/g, ' ')
    .replaceAll(/(?<=^|\() ?\| | (?=\))|;(?= \})/g, '');
  return `- ${code(`${nameOf(declaration)} = ${text}`)}`;
}

function nameOf({
  name,
  typeParameters,
}: ts.InterfaceDeclaration | ts.TypeAliasDeclaration): string {
  return typeParameters
    ? `${name.text}<${typeParameters.map((each) => each.name.text).join(', ')}>`
    : name.text;
}

function titleOf(declaration: ts.InterfaceDeclaration): string {
  const { heritageClauses } = declaration;
  return [nameOf(declaration), ...(heritageClauses ?? []).map((clause) => clause.getText())].join(
    ' ',
  );
}

function signatureOf(member: ts.TypeElement): string {
  const text = member.getText().replaceAll(/\s+/g, ' ').replaceAll('readonly ', '');
  const oneLine = text
    .replace(': | ', ': ')
    .replace('( ', '(')
    .replace(', )', ')')
    .replace(/;$/, '');
  const signature = oneLine
    .replace('options?: OperationOptions', 'options?')
    .replace(/: Promise<void>$/, '')
    .replace(/: Promise<(.*)>$/, ' → $1');
  return member.questionToken === undefined ? signature : signature.replace(/ \| undefined$/, '');
}

function commentOf(node: ts.Node): string {
  const text = ts.getJSDocCommentsAndTags(node).filter(ts.isJSDoc).at(-1)?.getText() ?? '';
  return prose(
    text
      .replaceAll(/^\s*(\/\*\*|\*(?!\/))|\*\/$/gm, '')
      .replaceAll(/@param (\w+)/g, '`$1`:')
      .replaceAll(/ \([RCM]\d+\)/g, ''),
  );
}
