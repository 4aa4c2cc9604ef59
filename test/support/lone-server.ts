/* One server of this program, on a data directory that the test brings. */
import { execFile } from 'node:child_process';
import { openSync } from 'node:fs';
import { promisify } from 'node:util';
import type { Test } from 'tap';
import { connect, type KeychainClient } from '../../src/client/client.js';
import { freeAddresses } from '../../src/net/socket/free-ports.js';
import { Lab, type LabProcess, main } from '../../tools/lab/processes/cluster.js';

const id = 'server-1';

export async function serverIn(dataDir: string): Promise<LabProcess> {
  const [grpc = '', peer = ''] = await freeAddresses(2);
  const place = ['--id', id, '--data-dir', dataDir, '--listen', grpc, '--peer-listen', peer];
  const argv = [process.execPath, main, 'server', ...place, '--initial-cluster', `${id}=${peer}`];
  return { role: 'server', id, grpc, http: grpc, peer, dataDir, argv, pid: 0 };
}

export async function restoreServer(backup: string, dataDir: string): Promise<LabProcess> {
  const server = await serverIn(dataDir);
  const place = ['--id', id, '--data-dir', dataDir, '--peer-listen', server.peer ?? ''];
  await promisify(execFile)(process.execPath, [main, 'snapshot', 'restore', backup, ...place]);
  return server;
}

/** Returns a function that connects as a user with the password `secret`. All ends with the test. */
export function startServer(t: Test, server: LabProcess): (user: string) => KeychainClient {
  const lab = Lab.around([server], server.dataDir);
  const clients: KeychainClient[] = [];
  lab.start(id, openSync(`${server.dataDir}.log`, 'a'));
  t.teardown(() => {
    for (const client of clients) client.close();
    return lab.stop();
  });
  return (user) => {
    const client = connect({
      endpoints: [server.grpc],
      timeoutMs: 60_000,
      user,
      password: 'secret',
    });
    clients.push(client);
    return client;
  };
}
