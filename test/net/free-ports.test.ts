import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import t from 'tap';
import { freePorts } from '../../src/net/socket/free-ports.js';

/** Listens for a moment, and returns the port. */
async function listenOn(port: number): Promise<number> {
  const server = createServer().listen(port, '127.0.0.1');
  await once(server, 'listening');
  const taken = (server.address() as AddressInfo).port;
  await once(server.close(), 'close');
  return taken;
}

t.test('a free port goes to the server that names it, not to one that takes any', async (t) => {
  const ports = await freePorts(100);
  t.equal(new Set(ports).size, 100);
  const taken: number[] = [];
  // Linux draws from about 7,000 ports, so chance alone would hit ours some 14 times.
  for (let count = 0; count < 1_000; count += 1) taken.push(await listenOn(0));
  t.same(
    taken.filter((port) => ports.includes(port)),
    [],
  );
  t.same(await Promise.all(ports.map(listenOn)), ports);
});
