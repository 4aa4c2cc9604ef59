import { gunzipSync } from 'node:zlib';
import t from 'tap';
import { consoleRoutes } from '../../src/console/routes.js';
import { ask, startFake } from '../api/fake-gateway.js';

t.test('a page loads its own files only, and its files may be kept for ever', async (t) => {
  const fake = await startFake(t, undefined, undefined, consoleRoutes);
  const page = await ask(fake, 'GET', '/');
  t.match(page.headers['content-security-policy'], /^default-src 'self';/);
  t.equal(page.headers['cache-control'], 'no-cache');
  const files = [...String(page.body).matchAll(/(?:src|href)="([^"]*)"/g)].map(
    ([, file = '']) => file,
  );
  t.equal(files.length, 3);
  for (const file of files) {
    const plain = await ask(fake, 'GET', file);
    t.match(plain, { status: 200, headers: { 'cache-control': /immutable/ } }, file);
    const packed = await ask(fake, 'GET', file, { headers: { 'accept-encoding': 'gzip' } });
    t.equal(packed.headers['content-encoding'], 'gzip');
    t.same(gunzipSync(packed.raw), plain.raw);
  }
  t.match(await ask(fake, 'GET', '/console/../routes.js'), { status: 404 });
});

t.test('the page is at / alone: other paths are unknown as before', async (t) => {
  const fake = await startFake(t, undefined, undefined, consoleRoutes);
  t.match(await ask(fake, 'GET', '/nowhere'), { status: 404 });
  t.match(await ask(fake, 'POST', '/nowhere'), { status: 404 });
  t.match(await ask(fake, 'POST', '/'), { status: 405, headers: { allow: 'GET' } });
  const foreign = await ask(fake, 'GET', '/', {
    headers: { host: 'evil.com', 'user-agent': 'Mozilla/5.0' },
  });
  t.match(foreign, { status: 403 });
});
