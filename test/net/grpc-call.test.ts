import { createServer } from 'node:http2';
import { ChannelCredentials, Client, connectivityState } from '@grpc/grpc-js';
import t from 'tap';
import { clientOptions, isReady } from '../../src/net/dial/grpc-call.js';

t.test('an idle connection is pinged, so that no balancer forgets it', async (t) => {
  const server = createServer();
  const pinged = new Promise<void>((resolve) => {
    server.on('session', (session) => session.on('ping', () => resolve()));
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.teardown(() => server.close());
  const address = server.address();
  const port = typeof address === 'object' ? address?.port : 0;
  const soon = { ...clientOptions, 'grpc.keepalive_time_ms': 10 };
  const client = new Client(`127.0.0.1:${port}`, ChannelCredentials.createInsecure(), soon);
  t.teardown(() => client.close());
  t.equal(await isReady(client, new Date(Date.now() + 10_000)), true);
  await pinged;
  t.ok(clientOptions['grpc.keepalive_time_ms'] < 60_000);
});

t.test('a client that is closed while it connects is not connected again', async (t) => {
  const asked: boolean[] = [];
  const channel = {
    getConnectivityState: (connects: boolean) => {
      asked.push(connects);
      return connectivityState.SHUTDOWN;
    },
  };
  const client = { getChannel: () => channel } as unknown as Client;
  t.equal(await isReady(client, new Date(Date.now() + 10_000)), false);
  t.notOk(asked.includes(true));
});
