import { once } from 'node:events';
import { type AddressInfo, createServer, type Server } from 'node:net';
import t, { type Test } from 'tap';
import { until } from '../../tools/lab/base/until.js';
import { runCommand } from '../support/commands.js';
import { startLab } from '../support/labs.js';

/** A port that counts connections, and closes them. */
async function startCounter(t: Test): Promise<{ url: string; connections: number }> {
  const counter = { url: '', connections: 0 };
  const server: Server = createServer((socket) => {
    counter.connections += 1;
    socket.destroy();
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void server.close());
  counter.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return counter;
}

t.test(
  'servers, their exporter and commands use an HTTP proxy only if grpc_proxy asks',
  async (t) => {
    const [proxy, collector] = [await startCounter(t), await startCounter(t)];
    const env = { http_proxy: proxy.url, https_proxy: proxy.url, no_proxy: '', no_grpc_proxy: '' };
    const exporting = { KEYCHAINDB_OTLP: collector.url, KEYCHAINDB_OTLP_PROTOCOL: 'grpc' };
    const lab = await startLab(t, { servers: 2, env: { ...env, ...exporting } });
    const endpoints = ['--endpoints', lab.of('proxy')[0]?.grpc ?? ''];
    const run = (more: NodeJS.ProcessEnv, ...words: string[]) =>
      runCommand([...words, ...endpoints], { env: { ...env, ...more } });
    t.match(await run({}, 'put', 'a', 'b', '--trace', '--timeout', '60s'), { code: 0 });
    t.match(await run({}, 'status', '--timeout', '60s'), { stdout: /server-2/ });
    await until('the exporter dials', () => collector.connections + proxy.connections > 0);
    t.equal(proxy.connections, 0);
    const asked = run({ grpc_proxy: proxy.url }, 'get', 'a');
    await until('the command dials the proxy', () => proxy.connections > 0);
    t.not((await asked).code, 0);
  },
);
