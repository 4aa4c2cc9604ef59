import { spawnSync } from 'node:child_process';
import { copyFileSync, mkdirSync, readFileSync, symlinkSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import ts from 'typescript';
import { freeAddresses } from '../src/net/socket/free-ports.js';

/* The package as an application finds it among its dependencies, and as a shell finds it in a checkout. */
const root = fileURLToPath(new URL('../..', import.meta.url));
const sample = /^```js\n([\s\S]*?)^```/m.exec(readFileSync(join(root, 'README.md'), 'utf8'))?.[1];

/** An application's folder with this package in its node_modules. */
function application(dir: string): string {
  mkdirSync(join(dir, 'node_modules'));
  symlinkSync(root, join(dir, 'node_modules/keychaindb'));
  return dir;
}

t.test('the sample of the README is TypeScript, for a bundler and for Node', async (t) => {
  const dir = application(t.testdir({ 'example.mts': sample ?? '', 'example.ts': sample ?? '' }));
  const { ES2022, NodeNext } = ts.ModuleKind;
  const cases = [
    { file: 'example.ts', module: ES2022, moduleResolution: ts.ModuleResolutionKind.Bundler },
    { file: 'example.mts', module: NodeNext, moduleResolution: ts.ModuleResolutionKind.NodeNext },
  ];
  for (const { file, ...modules } of cases) {
    const program = ts.createProgram([join(dir, file)], {
      ...modules,
      target: ts.ScriptTarget.ES2022,
      strict: true,
      noEmit: true,
      skipLibCheck: true,
      types: ['node'],
      typeRoots: [join(root, 'node_modules/@types')],
    });
    const errors = ts.getPreEmitDiagnostics(program);
    t.same(
      errors.map(({ messageText }) => ts.flattenDiagnosticMessageText(messageText, '\n')),
      [],
      file,
    );
  }
});

t.test('an application finds the version and the proto files', async (t) => {
  const { resolve } = createRequire(join(application(t.testdir()), 'index.js'));
  for (const file of ['package.json', 'proto/keychaindb/v1/kv.proto']) {
    t.equal(resolve(`keychaindb/${file}`), join(root, file));
  }
});

t.test('the script of a checkout runs from anywhere, and says when nothing is built', async (t) => {
  const dir = t.testdir({ link: t.fixture('symlink', join(root, 'keychaindb')) });
  const version = spawnSync(join(dir, 'link'), ['version'], { encoding: 'utf8', cwd: '/' });
  t.match(version, { status: 0, stdout: /^\d/ });
  copyFileSync(join(root, 'keychaindb'), join(dir, 'keychaindb'));
  const unbuilt = spawnSync(join(dir, 'keychaindb'), ['version'], { encoding: 'utf8' });
  t.match(unbuilt, { status: 1, stderr: /is not built: run .*npm run build/ });
});

t.test(
  'a machine without any engine is named at installation and at the first start',
  async (t) => {
    // With this variable the loader looks for the binaries of another processor.
    const env = { ...process.env, npm_config_arch: 's390x' };
    const run = (...args: string[]): unknown =>
      spawnSync('node', args, { cwd: root, env, encoding: 'utf8' });
    const stderr = /classic-level can't be loaded: .*s390x[\s\S]*Linux on x64 or arm64/;
    t.match(run('packaging/check-machine.mjs'), { status: 1, stderr });
    const [peer = ''] = await freeAddresses(1);
    const server = ['server', '--id', 's1', '--data-dir', t.testdir(), '--listen', '127.0.0.1:0'];
    server.push('--peer-listen', peer);
    t.match(run('dist/src/cmd/main.js', ...server), { status: 2, stderr });
    t.match(run('dist/src/cmd/main.js', 'version'), { status: 0 });
  },
);
