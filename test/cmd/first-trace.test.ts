import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import t from 'tap';
import { firstTrace } from '../../src/cmd/demo/demo.js';

t.test('a first write that fails has no link to a trace', async (t) => {
  const proxy = createServer((_, response) => response.writeHead(503).end());
  await new Promise<void>((resolve) => proxy.listen(0, '127.0.0.1', resolve));
  t.teardown(() => proxy.close());
  const http = `127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  t.equal(await firstTrace([{ role: 'proxy', http }], { page: 'http://jaeger' }), '');
});
