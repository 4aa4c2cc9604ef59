import { execFile, spawn } from 'node:child_process';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import t, { type Test } from 'tap';
import ts from 'typescript';
import { until } from '../../tools/lab/base/until.js';
import { Lab } from '../../tools/lab/processes/cluster.js';
import { needs } from '../support/programs.js';

const root = fileURLToPath(new URL('../../..', import.meta.url));
const documentAt = (file: string): string => readFileSync(join(root, file), 'utf8');
const readme = documentAt('README.md');

interface Sample {
  readonly language: string;
  readonly text: string;
}

/** The samples in the order of a document. */
function samplesOf(document: string): readonly Sample[] {
  return [...document.matchAll(/^```(sh|js|ts)\n([\s\S]*?)^```/gm)].map(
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
    .replaceAll(/(^|\$\()keychaindb /g, '$1./keychaindb ')
    .replaceAll('keychaindb-data', lab.dir)
    .replaceAll('example.mjs', example)
    .replaceAll('curl ', 'curl -sS --fail-with-body ');
}

/** Starts a watch, as in another terminal. The list that it returns grows with each line of output. */
async function leftOpen(t: Test, command: string, lab: Lab): Promise<string[]> {
  const env = { ...process.env, KEYCHAINDB_ENDPOINTS: endpointOf(lab) };
  const watch = spawn('sh', ['-c', `exec ${command}`], { env, cwd: root });
  t.teardown(() => void watch.kill('SIGKILL'));
  const lines: string[] = [];
  createInterface({ input: watch.stdout }).on('line', (line) => lines.push(line));
  await until('a node has the watch', async () => {
    const texts = lab
      .of('proxy')
      .map(async ({ http }) => (await fetch(`http://${http}/metrics`)).text());
    return (await Promise.all(texts)).some((text) =>
      /^keychaindb_watches\{.*role="node".* 1$/m.test(text),
    );
  });
  return lines;
}

/** Runs the commands of a document one after the other. Returns their outputs. */
async function run(t: Test, document: string, lab: Lab): Promise<Map<string, string[]>> {
  const env = { KEYCHAINDB_ENDPOINTS: endpointOf(lab) };
  const outputs = new Map<string, string[]>();
  for (const { language, text } of samplesOf(document)) {
    if (language === 'js') writeFileSync(example, here(text, lab));
    if (language !== 'sh') continue;
    for (const line of text.trim().split('\n')) {
      if (line.startsWith('npm ')) continue;
      if (line.startsWith('./keychaindb watch ')) {
        outputs.set(line, await leftOpen(t, line, lab));
        continue;
      }
      if (line.startsWith('etcdctl ') && needs('etcdctl').skip) {
        t.pass(line, needs('etcdctl'));
        continue;
      }
      const { code, output } = await shell(here(line, lab), env);
      outputs.set(line, [...(outputs.get(line) ?? []), output]);
      t.ok(code === 0, line, { output });
    }
  }
  return outputs;
}

t.test('every sample of the README runs, one after the other', async (t) => {
  const outputs = await run(t, readme, await demo(t));
  t.same(outputs.get('node example.mjs'), ['hello\n']);
  t.same(outputs.get('./keychaindb get greeting')?.[0], 'hello');
});

t.test('so do those of the tutorial and of the pages for clients', async (t) => {
  const lab = await demo(t);
  const tutorial = await run(t, documentAt('docs/tutorial.md'), lab);
  t.same(tutorial.get('./keychaindb get shop/sold'), ['2', '3']);
  t.same(tutorial.get('node example.mjs'), ['3 sold\ncounting\n']);
  const watched = tutorial.get('./keychaindb watch --prefix shop/') ?? [];
  await until('the watch prints both changes', () => watched.length >= 2);
  t.match(watched, [/shop\/sold.*3/, /shop\/plums.*7/]);
  await run(t, documentAt('docs/http.md'), lab);
  await run(t, documentAt('docs/cli.md'), lab);
  const typescript = await run(t, documentAt('docs/typescript.md'), lab);
  t.same(typescript.get('node example.mjs'), ['shop/apples\nshop/pears\nshop/plums\nshop/sold\n']);
});

t.test('each command of npm is one that CI or long/install runs', async (t) => {
  const covered = [
    /^npm ci && .*$/m.exec(readme)?.[0],
    ...(documentAt('.ci/run').match(/(?<=^run )npm .*/gm) ?? []),
    ...samplesOf(documentAt('docs/install.md')).flatMap(({ text }) => text.split('\n')),
  ];
  for (const page of ['README.md', 'docs/tutorial.md', 'docs/upgrade.md', 'docs/backup.md']) {
    for (const command of documentAt(page).match(/(?<=^|`)npm [^`\n]+/gm) ?? []) {
      t.ok(covered.includes(command), `${page}: ${command}`);
    }
  }
});

t.test('the example programs run', async (t) => {
  const lab = await demo(t);
  const dir = t.testdir();
  const typed = samplesOf(documentAt('docs/typescript.md'))[0]?.text ?? '';
  const options = { target: ts.ScriptTarget.ES2022, module: ts.ModuleKind.ES2022 };
  const prints = async (command: string, file: string, text: string): Promise<string> => {
    writeFileSync(file, here(text, lab));
    return (await shell(`${command} ${file}`, {})).output;
  };
  t.equal(await prints('node', example, ts.transpile(typed, options)), 'red\nblue\ndeleted\n');
  await t.test('in Python', needs('python3'), async (t) => {
    const text = documentAt('examples/http_client.py');
    t.equal(await prints('python3', `${dir}/sample.py`, text), 'red\nrevision True\n');
  });
  await t.test('in Go', needs('go'), async (t) => {
    const text = documentAt('examples/http_client.go');
    t.equal(await prints('go run', `${dir}/sample.go`, text), 'red\nwatched red\n');
  });
});

t.test(
  'the example of a watch with curl goes on at another server, and misses nothing',
  async (t) => {
    const lab = await demo(t);
    const script = documentAt('examples/watch.sh');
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
