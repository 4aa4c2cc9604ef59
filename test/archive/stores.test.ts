import { execFileSync, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import t, { type Test } from 'tap';
import type { Archive } from '../../src/archive/archive.js';
import { openArchive } from '../../src/archive/open.js';
import { until } from '../../tools/lab/base/until.js';
import { useLoopbackS3 } from '../../tools/lab/programs/s3-server.js';

const object = { name: 'v1/a/b', recordLevel: 0, body: Buffer.from('body') };

async function serve(t: Test, respond: RequestListener): Promise<void> {
  const server = createServer(respond).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => server.close().closeAllConnections());
  useLoopbackS3((server.address() as AddressInfo).port);
}

const openBucket = (): Promise<Archive> => openArchive({ archive: 's3://bucket//a/path/' });

t.test('a folder keeps objects for its owner alone', async (t) => {
  const dir = join(t.testdir({ file: '' }), 'new');
  const archive = await openArchive({ archive: dir });
  t.strictSame(await archive.list('v1/'), []);
  await archive.put(object);
  t.strictSame(await archive.get(object.name), object.body);
  t.strictSame([await archive.list('v1/'), await archive.list('v1/a/')], [['v1/a/'], ['v1/a/b']]);
  t.equal(statSync(join(dir, object.name)).mode & 0o777, 0o600);
  for (const name of ['v1/a/', object.name, object.name, 'v1/a/']) await archive.delete(name);
  t.strictSame(readdirSync(join(dir, 'v1')), []);
  const file = await openArchive({ archive: join(t.testdirName, 'file') });
  await t.rejects(file.put(object), /name a folder that this user may use/);
});

t.test('a hung mount blocks two threads at most, and no exit', async (t) => {
  // Opening a pipe that has no writer blocks a thread, as a hung mount does.
  const pipe = join(t.testdir(), 'pipe');
  execFileSync('mkfifo', [pipe]);
  const archive = await openArchive({ archive: t.testdirName });
  const impatient = archive.with({ timeoutMs: 5, tries: 1 });
  for (let n = 0; n < 20; n += 1) await t.rejects(impatient.get('pipe'), /has not responded/);
  t.ok(await stat(pipe), 'other files are served');
  const script = `
    const { openArchive } = await import('${import.meta.resolve('../../src/archive/open.js')}');
    const archive = await openArchive({ archive: '.' });
    await archive.with({ timeoutMs: 1100, tries: 1 }).get('pipe').finally(() => process.exit(0));`;
  const options = { cwd: t.testdirName, timeout: 60_000 };
  t.equal(
    spawnSync(process.execPath, ['--input-type=module', '-e', script], options).signal,
    'SIGKILL',
  );
  closeSync(openSync(pipe, 'w'));
  await t.resolves(archive.put(object), 'the mount is back');
});

t.test('a wrong URL is refused, and not quoted', async (t) => {
  for (const archive of ['', 's3://', 's3:/b', 'gs://b', 's3://id:secret@b', 's3://b/?k=secret'])
    await t.rejects(openArchive({ archive }), /^(?!.*secret)an archive is a folder or s3:/);
});

t.test('a bucket gets no checksum headers, and a silent download is repeated', async (t) => {
  let stored: Buffer = Buffer.of();
  let gets = 0;
  await serve(t, async (request, response) => {
    t.match(request.url, /^\/bucket\/a\/path\/v1\/a\/b\b/);
    t.notMatch(request.rawHeaders.join(), /checksum|trailer|aws-chunked/i);
    if (request.method === 'PUT') stored = await buffer(request);
    else gets += 1;
    if (gets === 1) response.write(stored.subarray(0, 5));
    else response.end(gets === 0 ? '' : stored);
  });
  const archive = await openBucket();
  await archive.put(object);
  const body = await archive.with({ timeoutMs: 300, tries: 10 }).get(object.name);
  t.equal(`${Buffer.from(body)}`, 'body');
});

t.test('an error of a bucket names cause and remedy, and no credential', async (t) => {
  for (const [status, code, message] of [
    [404, 'NoSuchBucket', /does not exist: create it/],
    [403, 'InvalidAccessKeyId', /refuses the credentials \(InvalidAccessKeyId, HTTP 403\): check/],
    [400, 'AuthorizationHeaderMalformed', /has failed .*AWS_REGION/],
  ] as const) {
    await serve(t, ({ headers }, response) => {
      const body = `<Error><Code>${code}</Code><Message>${headers.authorization}</Message></Error>`;
      response.writeHead(status).end(body);
    });
    const error = await (await openBucket()).with({ tries: 1 }).list('v1/').catch(String);
    t.match(error, message);
    t.notMatch(error, /test-key-id|test-secret/);
  }
});

t.test('credentials that expire are refreshed', async (t) => {
  const signers = new Set<string | undefined>();
  await serve(t, ({ headers }, response) => {
    signers.add(/Credential=(\w+)/.exec(headers.authorization ?? '')?.[1]);
    response.end();
  });
  const issued = {
    Version: 1,
    SecretAccessKey: 'test',
    Expiration: new Date(Date.now() + 240_000),
  };
  const file = join(t.testdirName, 'issued');
  const dir = t.testdir({ config: `[default]\ncredential_process = cat "${file}"\n` });
  Object.assign(process.env, { AWS_ACCESS_KEY_ID: '', AWS_CONFIG_FILE: join(dir, 'config') });
  const archive = await openBucket();
  for (const id of ['first', 'second']) {
    writeFileSync(file, JSON.stringify({ ...issued, AccessKeyId: id }));
    await until(`${id} signs`, () => archive.put(object).then(() => signers.has(id)));
  }
  t.strictSame([...signers], ['first', 'second']);
});
