import { execFile, spawn } from 'node:child_process';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import t, { type Test } from 'tap';
import ts from 'typescript';
import { Lab } from '../../tools/lab/processes/cluster.js';

const root = fileURLToPath(new URL('../../..', import.meta.url));
const documentAt = (file: string): string => readFileSync(join(root, file), 'utf8');
const readme = documentAt('README.md');

interface Sample {
  readonly language: string;
  readonly text: string;
}

/** The samples in the order of a document. */
function samplesOf(document: string): readonly Sample[] {
  return [...document.matchAll(/^```(sh|js|ts|python|go)\n([\s\S]*?)^```/gm)].map(
    ([, language = '', text = '']) => ({ language, text }),
  );
}

function shell(command: string, env: NodeJS.ProcessEnv): Promise<{ code: number; output: string }> {
  return new Promise((resolve) => {
    execFile(
      'sh',
      ['-c', command],
      { env: { ...process.env, ...env }, cwd: root },
      (error, out, err) =>
        resolve({ code: typeof error?.code === 'number' ? error.code : 0, output: out + err }),
    );
  });
}

/** A new cluster, in place of `npm start`: each document may kill one server. */
async function demo(t: Test): Promise<Lab> {
  const lab = await Lab.start({ servers: 3 });
  t.teardown(() => lab.stop());
  return lab;
}

const endpointOf = (lab: Lab): string => lab.of('proxy')[0]?.grpc ?? '';
// Within the package its own name resolves to its exports.
const example = `${root}/dist/example.mjs`;
t.teardown(() => rmSync(example, { force: true }));

/** A sample as it is for the cluster of this test. */
function here(text: string, lab: Lab): string {
  return text
    .replaceAll('127.0.0.1:7400', endpointOf(lab))
    .replaceAll("'keychaindb-client'", "'keychaindb'")
    .replaceAll('127.0.0.1:7102', lab.named('server-2').peer ?? '')
    .replaceAll('keychaindb-data', lab.dir)
    .replaceAll('example.mjs', example)
    .replaceAll('curl ', 'curl -sS --fail-with-body ');
}

/** Runs the commands of a document one after the other. Returns their outputs. */
async function run(t: Test, document: string, lab: Lab): Promise<Map<string, string[]>> {
  const env = { KEYCHAINDB_ENDPOINTS: endpointOf(lab) };
  const outputs = new Map<string, string[]>();
  for (const { language, text } of samplesOf(document)) {
    if (language === 'js') writeFileSync(example, here(text, lab));
    if (language !== 'sh') continue;
    for (const line of text.trim().split('\n')) {
      // CI itself runs the commands of a fresh machine.
      if (line.startsWith('npm ')) continue;
      const { code, output } = await shell(here(line, lab), env);
      outputs.set(line, [...(outputs.get(line) ?? []), output]);
      t.ok(code === 0, line, { output });
    }
  }
  return outputs;
}

t.test('every sample of the README runs, one after the other', async (t) => {
  const outputs = await run(t, readme, await demo(t));
  t.ok(outputs.size > 20);
  t.same(outputs.get('node example.mjs'), ['hello\n']);
  t.same(outputs.get('./keychaindb get greeting')?.[0], 'hello');
});

t.test('so do those of the tutorial and of the pages for clients', async (t) => {
  const lab = await demo(t);
  const tutorial = await run(t, documentAt('docs/tutorial.md'), lab);
  t.same(tutorial.get('./keychaindb get shop/sold'), ['2', '3']);
  t.same(tutorial.get('node example.mjs'), ['3 sold\ncounting\n']);
  await run(t, documentAt('docs/clients/curl.md'), lab);
  const typescript = await run(t, documentAt('docs/clients/typescript.md'), lab);
  t.same(typescript.get('node example.mjs'), ['shop/apples\nshop/pears\nshop/plums\nshop/sold\n']);
});

t.test('the programs in other languages run', async (t) => {
  const lab = await demo(t);
  const dir = t.testdir();
  const cases = [
    {
      page: 'python',
      file: `${dir}/sample.py`,
      command: 'python3',
      prints: 'red\nrevision True\n',
    },
    { page: 'go', file: `${dir}/sample.go`, command: 'go run', prints: 'red\nwatched red\n' },
    { page: 'typescript', file: example, command: 'node', prints: 'red\nblue\ndeleted\n' },
  ];
  for (const { page, file, command, prints } of cases) {
    const tool = command.split(' ')[0] ?? '';
    const isThere = (await shell(`command -v ${tool}`, {})).code === 0;
    const [sample] = samplesOf(documentAt(`docs/clients/${page}.md`));
    const target = ts.ScriptTarget.ES2022;
    const text = here(sample?.text ?? '', lab);
    const isTyped = sample?.language === 'ts';
    writeFileSync(
      file,
      isTyped ? ts.transpile(text, { target, module: ts.ModuleKind.ES2022 }) : text,
    );
    if (isThere) t.same(await shell(`${command} ${file}`, {}), { code: 0, output: prints }, page);
    else t.comment(`${tool} is not here`);
  }
});

t.test(
  'the watch of the page for curl goes on at another server, and misses nothing',
  async (t) => {
    const lab = await demo(t);
    const [, script = ''] =
      /^```bash\n([\s\S]*?)^```/m.exec(documentAt('docs/clients/curl.md')) ?? [];
    const servers = lab.of('proxy');
    const client = lab.client({ endpoints: [servers[2]?.grpc ?? ''] });
    const { revision } = await client.put('colour', 'red');
    const args = ['-c', script, 'watch', `${revision}`, ...servers.map(({ http }) => http)];
    const watch = spawn('bash', args, { stdio: ['ignore', 'pipe', 'ignore'], detached: true });
    t.teardown(() => void process.kill(-(watch.pid ?? Number.NaN), 'SIGKILL'));
    const lines = createInterface({ input: watch.stdout })[Symbol.asyncIterator]();
    const next = async () => Number(JSON.parse((await lines.next()).value).revision);
    t.equal(await next(), revision);
    await lab.kill(servers[0]?.id ?? '');
    await client.put('colour', 'green');
    await client.put('colour', 'blue');
    t.same([await next(), await next()], [revision + 1, revision + 2]);
  },
);

t.test('every file that these documents name is there', async (t) => {
  const pages = ['python', 'go', 'typescript', 'curl'].map((name) => `docs/clients/${name}.md`);
  for (const file of ['README.md', 'docs/README.md', 'docs/tutorial.md', ...pages]) {
    for (const [, path = ''] of documentAt(file).matchAll(/\]\(([^)#]+)(#[^)]*)?\)/g))
      t.ok(existsSync(join(root, dirname(file), path)), `${file}: ${path}`);
  }
});
