import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import {
  circlesBelow,
  circlesIn,
  importsOfFiles,
  importsOfFolders,
} from '../tools/lab/source/circles.js';

const root = fileURLToPath(new URL('../..', import.meta.url));
const sources = readdirSync(join(root, 'src'), { recursive: true, encoding: 'utf8' })
  .filter((file) => file.endsWith('.ts') && !file.startsWith('gen/'))
  .map((file) => ({ file, text: readFileSync(join(root, 'src', file), 'utf8') }));

/** Folders that only decide, and the shells in the rooms that are not split yet. */
const pureFolders =
  /^(chain\/(ledger|protocol)|coordinator\/(registry|detector)|proxy\/routing|raft|telemetry|net\/(hpack|http2))\/|^server\/(stores\/policy|bootstrap\/(intent|joining)|recovery-plan|life)\.ts/;
const shells =
  /^(net\/http2\/server|raft\/(runtime|peer-links|durable-record|raft)|telemetry\/(exporter|otlp|otlp-transport|sdk|log|metrics|metrics-sum|peers|service|traces|wall-time))\.ts$/;

t.test('cores know no clock, no chance, no I/O and no RxJS', async (t) => {
  for (const { file, text } of sources) {
    if (!pureFolders.test(file) || shells.test(file)) continue;
    t.notMatch(text, /from '(rxjs|node:|@grpc|rocksdb)/, file);
    t.notMatch(
      text,
      /Date\.now|Math\.random|performance\.now|setTimeout|new Promise|\basync\b/,
      file,
    );
  }
});

t.test("the followers of a loop's events stand in a pipelines.ts", async (t) => {
  const follows = sources.filter(({ text }) =>
    /\.eventsOf\(|\.events\$\s*\.(pipe|subscribe)/.test(text),
  );
  // The proxy's list names the pipeline of its tracing, which follows only once a request is sampled.
  t.same(follows.map(({ file }) => file).sort(), [
    'chain/pipelines.ts',
    'coordinator/pipelines.ts',
    'proxy/pipelines.ts',
    'proxy/tracing.ts',
    'server/pipelines.ts',
  ]);
});

t.test('no core mentions V8 or its garbage collector', async (t) => {
  const cores = sources.filter(({ file }) => pureFolders.test(file) && !shells.test(file));
  const tuned = cores.filter(({ text }) => /\bV8\b|garbage collect|pretenur/i.test(text));
  t.ok(cores.length > 0);
  t.same(
    tuned.map(({ file }) => file),
    [],
  );
});

t.test('no imports go round in a circle, neither of files nor of folders', async (t) => {
  t.same(circlesBelow(root), []);
  const files = new Map([
    ['a/1.ts', new Set(['b/1.ts'])],
    ['b/1.ts', new Set(['b/2.ts'])],
    ['b/2.ts', new Set(['a/2.ts'])],
    ['a/2.ts', new Set<string>()],
  ]);
  t.same(circlesIn(files), []);
  t.same(circlesIn(importsOfFolders(files)), [['a', 'b']]);
  t.same(circlesIn(new Map([...files, ['a/2.ts', new Set(['b/1.ts'])]])), [
    ['b/1.ts', 'b/2.ts', 'a/2.ts'],
  ]);
});

const [auth, operations, locks] = ['model/auth', 'model/operations', 'model/locks'];
const [streams, retry] = ['rpc/streams', 'rpc/retry'];
const log = ['log', 'log/engine', 'log/directory'];
const rpc = ['model', streams, 'rpc'];

/**
 * The modules of `src` that each one may import, besides `base` and `gen`. A file belongs to the deepest folder that has a row, so
 * `log` does not permit `log/loop`. A subfolder without a row, such as `net/http`, permits only itself.
 */
const mayImport: Readonly<Record<string, readonly string[]>> = {
  base: [],
  gen: [],
  model: [],
  [auth]: [],
  [operations]: [auth],
  [locks]: [operations],
  'log/loop': [],
  'log/engine': [],
  migrate: ['model'],
  'migrate/node-store': [...log, 'chain'],
  'log/directory': ['log/engine', 'migrate'],
  log: ['log/engine'],
  [streams]: [],
  rpc: [operations, ...rpc],
  [retry]: rpc,
  raft: ['log/loop', streams, ...log],
  telemetry: [operations, ...rpc, ...log],
  net: [operations, ...rpc],
  coordinator: ['log/loop', ...rpc, ...log, 'raft', 'telemetry', 'migrate'],
  chain: ['log/loop', auth, operations, ...rpc, ...log, 'telemetry'],
  'proxy/login': [auth, operations, ...rpc, retry, 'telemetry'],
  proxy: ['log/loop', operations, ...rpc, retry, 'telemetry', 'proxy/login'],
  client: [auth, operations, ...rpc, retry, locks, 'net'],
  'client/testing': [operations, 'client', 'net/socket'],
  api: [
    auth,
    operations,
    ...rpc,
    retry,
    'telemetry',
    'proxy/login',
    'proxy',
    'net/http',
    'coordinator/registry',
  ],
  'api/etcd': [operations, ...rpc, retry, 'telemetry', locks, 'net/http'],
  copy: [],
  'copy/past': [operations, 'client', 'copy/archive'],
  'copy/undo': [operations, 'client', 'copy', 'copy/past'],
  'copy/import': [auth, operations, 'api/etcd', 'client', 'copy'],
  'copy/move': [auth, operations, 'api/etcd', 'client', 'copy', 'copy/import', 'copy/backup'],
  'copy/backup': [
    'model',
    auth,
    operations,
    ...log,
    'raft',
    'coordinator',
    'chain',
    'client',
    'copy',
    'copy/import',
  ],
  'copy/archive': [
    'model',
    auth,
    operations,
    'rpc',
    ...log,
    'telemetry',
    'chain',
    'copy/backup',
    'migrate',
  ],
  console: ['api', operations, 'telemetry', 'client', 'copy/past', 'copy/undo', 'net/http'],
  server: [
    auth,
    operations,
    ...rpc,
    retry,
    ...log,
    'log/loop',
    'raft',
    'telemetry',
    'coordinator',
    'chain',
    'proxy/login',
    'proxy',
    'api',
    'api/etcd',
    'console',
    'migrate/node-store',
    'copy/backup',
    'copy/archive',
    'client',
    'net/http',
  ],
};

function moduleOf(file: string): string {
  const owners = Object.keys(mayImport).filter((folder) => file.startsWith(`src/${folder}/`));
  return owners.toSorted().at(-1) ?? file;
}

t.test('a module imports only the modules in its row', async (t) => {
  const outside = [...importsOfFiles(root, ['src'])].flatMap(([file, imported]) => {
    // The command line composes everything.
    if (file.startsWith('src/cmd/')) return [];
    const own = moduleOf(file);
    const permitted = [own, 'base', 'gen', ...(mayImport[own] ?? [])];
    const covers = (folder: string, other: string): boolean =>
      folder in mayImport ? moduleOf(other) === folder : other.startsWith(`src/${folder}/`);
    return [...imported]
      .filter((other) => !permitted.some((folder) => covers(folder, other)))
      .map((other) => `${file} imports ${other}`);
  });
  t.same(outside, []);
});

t.test('only the keeper empties a store', async (t) => {
  const emptying = sources.filter(({ text }) => /\.wipe\(|engine\.clear\(/.test(text));
  t.same(emptying.map(({ file }) => file).sort(), [
    'log/directory/data-folder.ts',
    'server/stores/keeper.ts',
  ]);
});

t.test('only the view decides who serves', async (t) => {
  const comparing = sources.filter(({ text }) => /state [!=]== MemberState\.SERVING/.test(text));
  t.same(
    comparing.map(({ file }) => file),
    ['model/view.ts'],
  );
});

t.test('only net serves sockets', async (t) => {
  const serving = sources.filter(({ text }) => /\bcreate(Secure)?Server\(/.test(text));
  t.same(
    serving.map(({ file }) => file).filter((file) => !/^(net|cmd\/demo)\//.test(file)),
    [],
  );
});

t.test('no tool imports the command line', async (t) => {
  const upward = [...importsOfFiles(root, ['src/cmd', 'tools'])].flatMap(([file, imported]) =>
    [...imported]
      .filter((other) => file.startsWith('tools/') && other.startsWith('src/cmd/'))
      .map((other) => `${file} imports ${other}`),
  );
  t.same(upward, []);
});

t.test('published files import no file of the lab', async (t) => {
  const { files } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as {
    files: readonly string[];
  };
  const published = files.map((folder) => `${folder.replace(/^dist\//, '')}/`);
  const isPublished = (file: string): boolean => published.some((in_) => file.startsWith(in_));
  for (const [file, imported] of importsOfFiles(root, ['src', 'tools'])) {
    if (isPublished(file))
      t.same(
        [...imported].filter((other) => !isPublished(other)),
        [],
        file,
      );
  }
  t.notOk(isPublished('tools/lab/simulate.ts'));
});

t.test('time and chance come through the ports alone', async (t) => {
  // Code that talks to the world by itself: the ports, the edges of gRPC and HTTP, the binary, and the pages in a browser.
  const edges =
    /^(base\/(clock|random)|net\/|cmd\/|log\/(engine\/rocks-engine|directory\/data-folder)|console\/page\/)/;
  for (const { file, text } of sources) {
    if (edges.test(file)) continue;
    t.notMatch(
      text,
      /Date\.now\(|Math\.random\(|performance\.now\(|setTimeout\(|setInterval\(/,
      file,
    );
  }
});

t.test('tests take their seed from test/support/seed.ts', async (t) => {
  const tests = readdirSync(join(root, 'test'), { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.ts') && !['tidy.test.ts', 'support/seed.ts'].includes(file))
    .map((file) => ({ file, text: readFileSync(join(root, 'test', file), 'utf8') }));
  const filesWith = (isWrong: (text: string) => boolean): readonly string[] =>
    tests
      .filter(({ text }) => isWrong(text))
      .map(({ file }) => file)
      .sort();
  t.same(
    filesWith((text) => /Math\.random|\brandomInt\b/.test(text)),
    ['explore.ts', 'integration/demo.test.ts'],
    'only the explorer and the search for free ports draw by themselves',
  );
  t.same(
    filesWith((text) =>
      /env(\['|\.)(KEYCHAINDB_SEED|SEEDS?)\b|(seed\w* ?[=:] |SeededRandom\().*(\.now\(|\.pid\b)/i.test(
        text,
      ),
    ),
    [],
    'no seed comes from a variable, the clock or the process',
  );
  t.same(
    filesWith((text) => text.includes("from 'fast-check'") && !text.includes("/seed.js';")),
    [],
    'fast-check is seeded',
  );
});

t.test('files are nouns, and none is a drawer', async (t) => {
  for (const { file } of sources) {
    t.notMatch(file, /(^|\/)(utils?|helpers?|common|types|misc)(\.|\/)/, file);
    t.match(file, /^[a-z0-9-]+(\/[a-z0-9.-]+)+$/, file);
  }
});

t.test('every room has a README', async (t) => {
  const rooms = readdirSync(join(root, 'src')).filter((room) => room !== 'gen');
  for (const room of rooms) {
    t.ok(readdirSync(join(root, 'src', room)).includes('README.md'), room);
  }
});

t.test('only packages of package.json are imported', async (t) => {
  const { dependencies, optionalDependencies } = JSON.parse(
    readFileSync(join(root, 'package.json'), 'utf8'),
  ) as {
    dependencies: Record<string, string>;
    optionalDependencies: Record<string, string>;
  };
  const packages = { ...dependencies, ...optionalDependencies };
  for (const { file, text } of sources) {
    // The bundle of the console contains its packages.
    if (file.startsWith('console/page/')) continue;
    for (const [, name = ''] of text.matchAll(/from '([^.'][^']*)'/g)) {
      if (name.startsWith('node:')) continue;
      const bare = name.startsWith('@')
        ? name.split('/').slice(0, 2).join('/')
        : name.split('/')[0];
      t.ok(bare !== undefined && bare in packages, `${file}: ${name}`);
    }
  }
});
