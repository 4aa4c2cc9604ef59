import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import t from 'tap';
import { main } from '../../tools/lab/processes/cluster.js';
import { runCommand } from '../support/commands.js';
import { storedByKubernetes as stored } from '../support/kubernetes-objects.js';
import { planLab } from '../support/labs.js';

const lab = await planLab(t, { count: 1 });
await lab.launch();
const client = lab.client();

async function run(...words: readonly string[]): Promise<string> {
  const { stdout, stderr, code } = await runCommand([
    ...words,
    '--endpoints',
    lab.named('s1').grpc,
  ]);
  if (code !== 0) throw new Error(stderr);
  return stdout + stderr;
}

t.test('history shows what changed in each version, and all fields of the first', async (t) => {
  for (const version of [0, 1]) await client.put('web', stored('deployments', version));
  await client.delete('web');
  const parts = (await run('history', 'web')).split(/^(?=\d)/m);
  t.match(parts.slice(1), [
    /deleted\n$/,
    /Deployment shop\/web\n(.*\n)* {4}- 2.3.2.2.2: nginx:1.27\n {4}\+ 2.3.2.2.2: nginx:1.28\n/,
    /Deployment shop\/web\n {4}apiVersion: apps\/v1\n(.*\n)* +2: nginx:1.27\n/,
  ]);
  t.notMatch(parts[2], 'uid');
  t.match(await run('history', 'web', '-o', 'json'), stored('deployments', 0).toString('base64'));
});

t.test('history and undo hide the values of a Secret until they are asked for', async (t) => {
  const { revision } = await client.put('db', stored('secrets', 0));
  await client.put('db', stored('secrets', 1));
  for (const words of [
    ['history', 'db'],
    ['undo', '--prefix', 'db', '--to-revision', String(revision)],
  ]) {
    const hidden = await run(...words);
    t.match(hidden, '+ data.password: (hidden, changed)');
    t.notMatch(hidden, '-password');
    t.match(await run(...words, '--show-secrets'), 'data.password: first-password');
    const [first = '', second = ''] = [0, 1].map((n) => stored('secrets', n).toString('base64'));
    const json = await run(...words, '-o', 'json');
    t.match(json, '"hidden":true');
    t.notOk(json.includes(first) || json.includes(second));
    t.match(await run(...words, '-o', 'json', '--show-secrets'), `"value":"${first}"`);
  }
});

t.test('the audit feed selects a namespace, and has its keys as text', async (t) => {
  const keys = [
    'secrets/shop/a',
    'secrets/bank/b',
    'namespaces/shop',
    'pods/bank/c',
    'pods/shop/"d"',
  ];
  const revisions: number[] = [];
  for (const key of keys) revisions.push((await client.put(`/registry/${key}`, 'v')).revision);
  const feed = async (count: number, ...words: readonly string[]): Promise<string[]> => {
    const flags = [
      '--namespace=shop',
      `--revision=${revisions[0]}`,
      '-o',
      'json',
      '--endpoints',
      lab.named('s1').grpc,
    ];
    const child = spawn(process.execPath, [main, 'watch', ...words, ...flags]);
    t.teardown(() => void child.kill());
    const seen: string[] = [];
    for await (const line of createInterface(child.stdout)) {
      const [{ key, keyText }] = JSON.parse(line).changes;
      t.equal(atob(key), keyText);
      if (seen.push(keyText.replace('/registry/', '')) === count) break;
    }
    return seen;
  };
  t.same(await feed(3), ['secrets/shop/a', 'namespaces/shop', 'pods/shop/"d"']);
  t.same(await feed(1, '/registry/pods/', '--prefix'), ['pods/shop/"d"']);
});
