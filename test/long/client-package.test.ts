import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import ts from 'typescript';
import { buildClient } from '../../tools/release/client-folder.js';
import { noticesOf } from '../../tools/release/notices.js';
import { testDir } from '../support/test-dir.js';

const program = `
import { connect, DELETE, KeychainError, type KeychainClient } from 'keychaindb-client';
const client: KeychainClient = connect({ endpoints: ['127.0.0.1:7400'] });
export async function main(): Promise<bigint> {
  const found = await client.get('greeting');
  const bytes: Uint8Array | undefined = found?.value;
  for await (const { changes } of client.watch({ prefix: 'a' })) if (changes[0]?.deleted) break;
  // @ts-expect-error: an endpoint is a text
  connect({ endpoints: [1] });
  if (new KeychainError('KEY_NOT_FOUND', '').reason === 'KEY_NOT_FOUND') bytes?.byteLength;
  const jobs = client.json<{ state: 'new' | 'done'; tags: string[] }>('jobs/');
  const counts = client.json<number>('counts/');
  const lists = client.json<number[]>('lists/');
  const count: number = await counts.modify('a', (n = 0) => n + 1);
  const list: number[] = await lists.modify('a', (all = []) => [...all, count]);
  await lists.modify('a', () => [1, 2]);
  await counts.modify(list.map(String), (all) => all.map((n = 0) => n + 1));
  await jobs.modify('a', () => ({ state: 'new', tags: [] }));
  await jobs.modify('a', async (job) => job && { ...job, state: 'done', tags: ['a'] });
  await jobs.modify('a', (job) => { if (job?.state === 'done') return DELETE; });
  await client.modify([counts.key('a'), jobs.key('b'), 'raw'], async ([n = 0, job, raw]) => {
    if (n > 0 && !job) return [n - 1, { state: 'new', tags: ['a'] }, raw?.subarray(1)];
  });
  await client.modify([counts.key('a'), jobs.key('b')], () => [DELETE, { state: 'new', tags: [] }]);
  // @ts-expect-error: the results are in the wrong order
  await client.modify([counts.key('a'), jobs.key('b')], ([n, job]) => [job, n]);
  // @ts-expect-error: a result is missing
  await counts.modify(['a', 'b'], ([a]) => [a]);
  // @ts-expect-error: the function never returns its change
  await jobs.modify('a', (job) => { if (job) job.state = 'done'; });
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
    t.notMatch(manifest, /"(dependencies|optionalDependencies|scripts)"/);
    for (const [file] of manifest.matchAll(/\.\/[a-z]+\.[a-z.]+/g))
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
