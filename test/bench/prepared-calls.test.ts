import { once } from 'node:events';
import { createServer } from 'node:http2';
import type { AddressInfo } from 'node:net';
import t from 'tap';
import { preparedCalls } from '../../tools/bench/generators/prepared-calls.js';

t.test(
  "Node's own HTTP/2 understands every prepared call, and the generator counts each answer",
  async (t) => {
    const seen: string[] = [];
    const server = createServer(async (request, response) => {
      const body = Buffer.concat(await request.toArray());
      seen.push(`${request.url} ${body.byteLength}`);
      response.addTrailers({ 'grpc-status': '0' });
      response.end(body);
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    t.teardown(() => server.close());
    const { answered, failed } = await preparedCalls({
      addresses: [`127.0.0.1:${(server.address() as AddressInfo).port}`],
      path: '/a/B',
      messages: [Buffer.alloc(10_000)],
      ...{ connections: 2, streams: 16, seconds: 1 },
    });
    t.same({ answered, failed }, { answered: seen.length, failed: 0 });
    t.same(
      seen.filter((call) => call !== '/a/B 10005'),
      [],
    );
  },
);
