import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';

/**
 * Free ports, all different. Each is left with a connection in TIME_WAIT: for the next minute Linux gives it to nobody who asks for any
 * port, but a server that names it can listen there.
 */
export async function freePorts(count: number): Promise<number[]> {
  // The side that closes first gets TIME_WAIT.
  const servers = Array.from({ length: count }, () =>
    createServer((socket) => socket.destroy()).listen(0, '127.0.0.1'),
  );
  await Promise.all(servers.map((server) => once(server, 'listening')));
  const ports = servers.map((server) => (server.address() as AddressInfo).port);
  // A port whose connection fails is free all the same.
  await Promise.allSettled(ports.map((port) => once(connect(port, '127.0.0.1').resume(), 'close')));
  await Promise.all(servers.map((server) => new Promise((done) => server.close(done))));
  return ports;
}

export async function freeAddresses(count: number, host = '127.0.0.1'): Promise<readonly string[]> {
  return (await freePorts(count)).map((port) => `${host}:${port}`);
}
