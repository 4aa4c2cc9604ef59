/* An upgrade replaces the files of a server that goes on running until its restart. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { cpSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { gunzipSync } from 'node:zlib';
import { Client, credentials } from '@grpc/grpc-js';
import t, { type Test } from 'tap';
import { ServerReflectionService } from '../../src/gen/grpc/reflection/v1/reflection.js';
import { passwords } from '../../tools/lab/etcd-api/snapshots.js';
import { Lab } from '../../tools/lab/processes/cluster.js';
import { childrenOf } from '../../tools/lab/processes/usage.js';
import { clientFor } from '../support/labs.js';
import { restoreServer, serverIn } from '../support/lone-server.js';
import { testDir } from '../support/test-dir.js';

const root = fileURLToPath(new URL('../../..', import.meta.url));

/** A server that runs from a copy of the program, and has not been asked anything. */
async function installedServer(t: Test, flags: readonly string[] = [], plan = serverIn) {
  const dir = testDir(t);
  const home = join(dir, 'keychaindb');
  const filter = (path: string): boolean => !/\.(map|ts)$/.test(path);
  for (const name of [
    'package.json',
    'dist/program',
    'dist/src/cmd',
    'dist/src/base',
    'dist/src/console/page',
  ])
    cpSync(join(root, name), join(home, name), { recursive: true, filter });
  symlinkSync(join(root, 'node_modules'), join(home, 'node_modules'));
  const planned = await plan(join(dir, 'data'));
  // Packages are found through the link, and so vanish with it.
  const node = [process.execPath, '--preserve-symlinks', join(home, 'dist/src/cmd/main.js')];
  const server = {
    ...planned,
    argv: [...node, ...planned.argv.slice(2), ...flags],
    env: { KEYCHAINDB_BUNDLE: '' },
  };
  const lab = Lab.around([server], dir);
  const child = lab.start(server.id);
  t.teardown(() => lab.stop());
  await lab.logs(server.id, /gRPC on/);
  return { home, lab, child, id: server.id, address: server.grpc };
}

t.test('a server does everything without its files', async (t) => {
  const { home, address } = await installedServer(t);
  rmSync(home, { recursive: true });
  const text = async (path: string, init?: RequestInit): Promise<string> => {
    const response = await fetch(`http://${address}${path}`, init);
    t.equal(response.status, 200, path);
    return response.text();
  };
  const post = (path: string, body: object) =>
    text(path, { method: 'POST', body: JSON.stringify(body) });

  const client = clientFor(t, { endpoints: [address], timeoutMs: 60_000 });
  await client.put('long', 'v'.repeat(10_000));
  t.match(await post('/v3/kv/range', { key: btoa('long') }), /"count":"1"/);
  t.match(await text('/metrics'), /^process_cpu_seconds_total/m);
  const [script = ''] = /console\/main-\w+\.js/.exec(await text('/')) ?? [];
  t.equal(
    await text(`/${script}`, { headers: { 'accept-encoding': 'identity' } }),
    await text(`/${script}`),
  );

  const grpc = new Client(address, credentials.createInsecure());
  t.teardown(() => grpc.close());
  const { path, requestSerialize, responseDeserialize } =
    ServerReflectionService.serverReflectionInfo;
  const reflection = grpc.makeBidiStreamRequest(path, requestSerialize, responseDeserialize);
  reflection.end({
    host: '',
    messageRequest: { $case: 'fileContainingSymbol', value: 'keychaindb.v1.KV' },
  });
  t.match(await reflection.toArray(), [{ messageResponse: { $case: 'fileDescriptorResponse' } }]);
});

t.test('so does a login with a password that came from etcd', async (t) => {
  const { home, address } = await installedServer(t, [], (dataDir) => {
    writeFileSync(
      `${dataDir}.db`,
      gunzipSync(readFileSync(join(root, 'test/fixtures/etcd/snapshot-3.6.db.gz'))),
    );
    return restoreServer(`${dataDir}.db`, dataDir);
  });
  rmSync(home, { recursive: true });
  const client = clientFor(t, {
    endpoints: [address],
    timeoutMs: 60_000,
    user: 'root',
    password: passwords.root,
  });
  t.ok(await client.token());
});

t.test('no worker of another version is started, and a server without workers exits', async (t) => {
  const { home, lab, child, id } = await installedServer(t, ['--workers', '2']);
  const [first = 0, second = 0] = childrenOf(child.pid ?? 0);
  assert(first > 0 && second > 0);
  writeFileSync(join(home, 'package.json'), JSON.stringify({ type: 'module', version: '9.9.9' }));
  process.kill(first, 'SIGKILL');
  await lab.logs(id, /is not started again: version 9.9.9 is installed/);
  t.same(childrenOf(child.pid ?? 0), [second]);
  const exited = once(child, 'exit');
  process.kill(second, 'SIGKILL');
  t.equal((await exited)[0], 1);
});
