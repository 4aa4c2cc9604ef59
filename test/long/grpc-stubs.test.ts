import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { makeCerts } from '../../src/cmd/verbs/certs.js';
import { filesOf } from '../../tools/lab/processes/command-lines.js';
import { buildClient } from '../../tools/release/client-folder.js';
import { runProgram } from '../support/commands.js';
import { clientFor, enableUsers, startLab } from '../support/labs.js';
import { documentAt, samplesOf } from '../support/manual-pages.js';
import { needs, programPath } from '../support/programs.js';
import { root } from '../support/release-builds.js';

t.test('the sample of the manual compiles and runs with the stubs of both packages', async (t) => {
  const cwd = mkdtempSync(join(tmpdir(), 'keychaindb-stubs-'));
  t.teardown(() => rmSync(cwd, { recursive: true, force: true }));
  const run = async (...words: string[]): Promise<string> => {
    const ran = await runProgram([process.execPath, ...words], {
      cwd,
      env: { DB_PASSWORD: 'secret' },
    });
    t.equal(ran.code, 0, words.join(' '), { ...ran });
    return ran.stdout;
  };
  await buildClient(join(cwd, 'node_modules/keychaindb-client'));
  symlinkSync(root, join(cwd, 'node_modules/keychaindb'));
  for (const name of ['@grpc/grpc-js', '@types/node']) {
    mkdirSync(join(cwd, 'node_modules', name, '..'));
    symlinkSync(join(root, 'node_modules', name), join(cwd, 'node_modules', name));
  }
  const lab = await startLab(t, { servers: 1, args: ['--secure', '--no-users'] });
  const address = lab.of('proxy')[0]?.grpc ?? '';
  await makeCerts(['client/app'], { dir: join(lab.dir, 'certs'), days: 1 });
  symlinkSync(join(lab.dir, 'certs'), join(cwd, 'certs'));
  const client = clientFor(t, {
    endpoints: [address],
    tls: filesOf(lab, 'admin'),
    timeoutMs: 60_000,
  });
  await enableUsers(client);
  const sample = samplesOf(documentAt('docs/http.md')).find(({ language }) => language === 'ts');
  const text = sample?.text.replace('db1:7400', address).replace("'app'", "'root'") ?? '';
  writeFileSync(join(cwd, 'client.mts'), text);
  writeFileSync(join(cwd, 'whole.mts'), text.replace('keychaindb-client/', 'keychaindb/'));
  const tsc = join(root, 'node_modules/typescript/bin/tsc');
  await run(
    tsc,
    '--strict',
    '--module',
    'nodenext',
    '--target',
    'es2022',
    'client.mts',
    'whole.mts',
  );
  for (const file of ['client.mjs', 'whole.mjs']) t.equal(await run(file), 'red\nKEY_NOT_FOUND\n');
  t.equal(
    await run('-p', "typeof require('keychaindb-client/grpc').CoordinatorClient"),
    'function\n',
  );
});

t.test('grpcurl decodes the details of an error', needs('grpcurl'), async (t) => {
  const lab = await startLab(t, { servers: 1 });
  const call = [lab.of('proxy')[0]?.grpc ?? '', 'keychaindb.v1.KV/Get'];
  const ran = await runProgram([
    programPath('grpcurl'),
    '-plaintext',
    '-d',
    '{"key":"YQ=="}',
    ...call,
  ]);
  t.match(ran.stderr, /"reason": "KEY_NOT_FOUND"/);
});
