import { execFileSync, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import {
  closeSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { stat } from 'node:fs/promises';
import { createServer, type RequestListener, type Server } from 'node:http';
import { createServer as createSecureServer } from 'node:https';
import { type AddressInfo, connect } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import t, { type Test } from 'tap';
import type { Archive } from '../../../src/copy/archive/archive.js';
import { openArchive } from '../../../src/copy/archive/open.js';
import { proxyFor } from '../../../src/copy/archive/s3-client.js';
import { until } from '../../../tools/lab/base/until.js';
import { runVerb } from '../../../tools/lab/processes/restored.js';
import { useLoopbackS3 } from '../../../tools/lab/programs/s3-server.js';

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
    const { openArchive } = await import('${import.meta.resolve('../../../src/copy/archive/open.js')}');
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

t.test(
  'a bucket gets Content-MD5 and no newer checksum, and a silent download is repeated',
  async (t) => {
    let stored: Buffer = Buffer.of();
    let gets = 0;
    await serve(t, async (request, response) => {
      t.match(request.url, /^\/bucket\/a\/path\/v1\/a\/b\b/);
      t.notMatch(request.rawHeaders.join(), /checksum|trailer|aws-chunked/i);
      if (request.method === 'PUT') stored = await buffer(request);
      else gets += 1;
      if (gets === 0)
        t.equal(request.headers['content-md5'], createHash('md5').update(stored).digest('base64'));
      if (gets === 1) response.write(stored.subarray(0, 5));
      else response.end(gets === 0 ? '' : stored);
    });
    const archive = await openBucket();
    await archive.put(object);
    const body = await archive.with({ timeoutMs: 300, tries: 10 }).get(object.name);
    t.equal(`${Buffer.from(body)}`, 'body');
  },
);

t.test('an error of a bucket names cause and remedy, and no credential', async (t) => {
  for (const [status, code, message] of [
    [404, 'NoSuchBucket', /does not exist: create it/],
    [403, 'InvalidAccessKeyId', /refuses the credentials \(InvalidAccessKeyId, HTTP 403\): check/],
    [403, 'AccessDenied', /denies s3:ListBucket.*policies/],
    [403, 'RequestTimeTooSkewed', /set its clock/],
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

t.test('a listing that is cut without a new token fails', async (t) => {
  for (const token of ['', '<NextContinuationToken>same</NextContinuationToken>']) {
    await serve(t, (_, response) => {
      const names = '<Contents><Key>a/path/v1/a</Key></Contents>';
      response.end(
        `<ListBucketResult><IsTruncated>true</IsTruncated>${token}${names}</ListBucketResult>`,
      );
    });
    await t.rejects((await openBucket()).list('v1/'), /cut a listing after 1 names.*ListObjectsV2/);
  }
});

t.test('data that a store refuses to read is damage, but a refused marker is not', async (t) => {
  await serve(t, (_, response) => {
    response.writeHead(403).end('<Error><Code>InvalidObjectState</Code></Error>');
  });
  // Even root can't read a folder as a file.
  const folder = await openArchive({ archive: t.testdir({ a: { log: { b: {} }, marker: {} } }) });
  for (const archive of [folder, await openBucket()]) {
    const errorOf = (name: string) =>
      archive
        .with({ tries: 1 })
        .get(name)
        .catch((error: unknown) => error);
    t.match(await errorOf('a/log/b'), { reason: 'CORRUPT', metadata: { object: 'a/log/b' } });
    t.match(await errorOf('a/marker'), { reason: /^NOT_/ });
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

t.test('nothing is written or missed beneath a missing mount', async (t) => {
  const mount = join(t.testdir(), 'mount');
  const archive = await openArchive({ archive: mount });
  await archive.put(object);
  const guarded = archive.with({ marker: object.name, tries: 1 });
  renameSync(mount, `${mount}-away`);
  await t.rejects(guarded.put({ ...object, name: 'v1/a/log/c' }), /check its mount/);
  await t.rejects(guarded.list('v1/a/log/'), /check its mount/);
  t.strictSame(readdirSync(t.testdirName), ['mount-away']);
});

t.test('a renewed credentials file is read at the first refusal', async (t) => {
  let valid = '';
  await serve(t, ({ headers }, response) => {
    if (headers.authorization?.includes(`=${valid}/`)) response.end();
    else response.writeHead(403).end('<Error><Code>InvalidAccessKeyId</Code></Error>');
  });
  const file = join(t.testdir(), 'credentials');
  Object.assign(process.env, { AWS_ACCESS_KEY_ID: '', AWS_SHARED_CREDENTIALS_FILE: file });
  const archive = await openBucket();
  for (valid of ['first', 'second']) {
    writeFileSync(file, `[default]\naws_access_key_id = ${valid}\naws_secret_access_key = test\n`);
    await t.resolves(archive.put(object));
  }
});

t.test('a slow download outlasts the timeout, and a reader outlasts SlowDown', async (t) => {
  let stored: Buffer = Buffer.of();
  let refusals = 4;
  await serve(t, async (request, response) => {
    if (request.method === 'PUT') stored = await buffer(request);
    else if (refusals-- > 0) response.writeHead(503).write('<Error><Code>SlowDown</Code></Error>');
    else
      for (let at = 0; at < stored.length; at += 10_000)
        await new Promise((next) =>
          response.write(stored.subarray(at, at + 10_000), () => setTimeout(next, 50)),
        );
    response.end();
  });
  const [archive, body] = [await openBucket(), Buffer.alloc(300_000, 'large')];
  const reader = archive.with({ timeoutMs: 1_000, tries: 1, outageMs: 20_000 });
  await reader.put({ ...object, body });
  t.ok(body.equals(await reader.get(object.name)));
});

for (const scheme of ['http', 'https']) {
  t.test(
    `a bucket is reached through an ${scheme} proxy, with a password and a private CA`,
    async (t) => {
      const dir = t.testdir();
      await runVerb('certs', 'server/s3=bucket.s3.localhost,127.0.0.1', '--dir', dir);
      const [cert, key] = ['s3.crt', 's3.key'].map((name) => readFileSync(join(dir, name)));
      const urls: string[] = [];
      const bucket = createSecureServer({ cert, key }, ({ headers, url }, response) => {
        urls.push(`${headers.host}${url}`);
        response.end();
      });
      const login = `Basic ${btoa('ann:p@ss')}`;
      const proxy: Server = scheme === 'http' ? createServer() : createSecureServer({ cert, key });
      proxy.on('request', ({ headers, url = '' }, response) => {
        if (headers['proxy-authorization'] === login) urls.push(url);
        response.end();
      });
      // The proxy leads every name to the bucket on loopback.
      proxy.on('connect', ({ headers }, socket) => {
        if (headers['proxy-authorization'] !== login)
          return socket.end('HTTP/1.1 407 Who?\r\n\r\n');
        const onward = connect((bucket.address() as AddressInfo).port, '127.0.0.1');
        socket.write('HTTP/1.1 200 OK\r\n\r\n');
        return pipeline(socket, onward, socket, () => undefined);
      });
      for (const server of [bucket, proxy]) {
        await once(server.listen(0, '127.0.0.1'), 'listening');
        t.teardown(() => server.close().closeAllConnections());
      }
      const { port } = proxy.address() as AddressInfo;
      const url = `${scheme}://ann:p%40ss@127.0.0.1:${port}`;
      useLoopbackS3(port);
      Object.assign(process.env, {
        http_proxy: url,
        https_proxy: url,
        no_proxy: 'other.test',
        AWS_ENDPOINT_URL: 'https://s3.localhost',
        AWS_S3_ADDRESSING_STYLE: 'virtual',
      });
      const archive = await openBucket();
      await t.rejects(archive.put(object), /is not trusted.*AWS_CA_BUNDLE/);
      process.env['AWS_CA_BUNDLE'] = join(dir, 'ca.crt');
      await archive.put(object);
      process.env['https_proxy'] = url.replace('ann', 'bob');
      await t.rejects(archive.put(object), /a proxy before it, refuses.*HTTP 407/);
      process.env['AWS_ENDPOINT_URL'] = 'http://s3.localhost';
      await (await openBucket()).put(object);
      t.match(urls, [
        /^bucket\.s3\.localhost\/a\/path\/v1\/a\/b/,
        /^http:\/\/bucket\.s3\.localhost\/a\/path\/v1\/a\/b/,
      ]);
    },
  );
}

t.test('a proxy without the scheme https speaks plain HTTP', async (t) => {
  for (const HTTPS_PROXY of ['proxy:3128', 'HTTP://proxy:3128', 'socks5://proxy:3128'])
    t.equal(
      proxyFor({ isSecure: true, host: 'a.test', port: 443 }, { HTTPS_PROXY }),
      'http://proxy:3128',
    );
});

t.test('NO_PROXY names domains, ports and networks', async (t) => {
  const env = { HTTPS_PROXY: 'proxy:3128', NO_PROXY: '.a.test, b.test:443,192.0.2.0/24' };
  const isDirect = (host: string): boolean => !proxyFor({ isSecure: true, host, port: 443 }, env);
  const direct = ['a.test', 's3.a.test', 'b.test', '192.0.2.7', '127.0.0.1', 'localhost'];
  t.strictSame([...direct, 'aa.test', '198.51.100.1'].filter(isDirect), direct);
});
