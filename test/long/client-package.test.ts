import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import ts from 'typescript';
import { buildClient } from '../../tools/release/client-folder.js';
import { noticesOf } from '../../tools/release/notices.js';
import { testDir } from '../support/test-dir.js';

const program = `
import { connect, KeychainError, type KeychainClient } from 'keychaindb-client';
const client: KeychainClient = connect({ endpoints: ['127.0.0.1:7400'] });
export async function main(): Promise<bigint> {
  const found = await client.get('greeting');
  const bytes: Uint8Array | undefined = found?.value;
  for await (const { changes } of client.watch({ prefix: 'a' })) if (changes[0]?.deleted) break;
  // @ts-expect-error: an endpoint is a text
  connect({ endpoints: [1] });
  if (new KeychainError('KEY_NOT_FOUND', '').reason === 'KEY_NOT_FOUND') bytes?.byteLength;
  return client.increment('visits');
}`;

t.test('the package of the client', async (t) => {
  const app = testDir(t, { 'new.mts': program, 'old.cts': program });
  const folder = join(app, 'node_modules/keychaindb-client');
  mkdirSync(folder, { recursive: true });
  await buildClient(folder);

  t.test('has types for modules of both kinds', async (t) => {
    const files = ['new.mts', 'old.cts'].map((file) => join(app, file));
    const compiled = ts.createProgram(files, {
      module: ts.ModuleKind.NodeNext,
      moduleResolution: ts.ModuleResolutionKind.NodeNext,
      target: ts.ScriptTarget.ES2022,
      lib: ['lib.es2022.d.ts', 'lib.dom.d.ts'],
      strict: true,
      noEmit: true,
      // Types of Node may be missing.
      types: [],
    });
    const errors = ts.getPreEmitDiagnostics(compiled).map(({ messageText }) => messageText);
    t.same(errors, []);
  });

  t.test('is one copy for a process that imports and requires it', async (t) => {
    const code = `import { KeychainError as imported } from 'keychaindb-client';
      import { createRequire } from 'node:module';
      const { KeychainError } = createRequire(import.meta.url)('keychaindb-client');
      process.stdout.write(String(imported === KeychainError));`;
    const args = ['--input-type=module', '-e', code];
    t.equal(execFileSync('node', args, { cwd: app, encoding: 'utf8' }), 'true');
  });

  t.test('needs no other package, and names those that it contains', async (t) => {
    const manifest = readFileSync(join(folder, 'package.json'), 'utf8');
    t.notMatch(manifest, /dependencies|scripts/i);
    for (const [file] of manifest.matchAll(/\.\/[a-z.]+/g))
      t.ok(existsSync(join(folder, file)), file);
    const notices = readFileSync(join(folder, 'NOTICES.md'), 'utf8');
    t.match(notices, /## @grpc\/grpc-js [\s\S]*Apache License/);
    t.match(notices, /## @bufbuild\/protobuf [\s\S]*Redistributions in binary form/);
  });
});

t.test('a bundle is refused if it contains a package with an unknown licence', async (t) => {
  const manifest = JSON.stringify({ name: 'odd', version: '1.0.0', license: 'ODD' });
  const dir = testDir(t, { node_modules: { odd: { 'package.json': manifest } } });
  t.throws(() => noticesOf([`${dir}/node_modules/odd/index.js`]), /odd: look at its licence, ODD/);
});
