/* One server of this program, on a data directory that the test brings. */

import { openSync } from 'node:fs';
import type { Test } from 'tap';
import type { KeychainClient } from '../../src/client/client.js';
import { freeAddresses } from '../../src/net/socket/free-ports.js';
import { Lab, type LabProcess, main } from '../../tools/lab/processes/cluster.js';
import { runVerb } from '../../tools/lab/processes/restored.js';
import { clientFor } from './labs.js';

const id = 'server-1';

export async function serverIn(dataDir: string): Promise<LabProcess> {
  const [grpc = '', peer = ''] = await freeAddresses(2);
  const place = ['--id', id, '--data-dir', dataDir, '--listen', grpc, '--peer-listen', peer];
  const argv = [process.execPath, main, 'server', ...place];
  return { role: 'server', id, grpc, http: grpc, peer, dataDir, argv, pid: 0 };
}

export async function restoreServer(backup: string, dataDir: string): Promise<LabProcess> {
  const server = await serverIn(dataDir);
  const place = ['--id', id, '--data-dir', dataDir, '--peer-listen', server.peer ?? ''];
  await runVerb('snapshot', 'restore', backup, ...place);
  return server;
}

/** Returns a function that connects as a user with the password `secret`, or as nobody. All ends with the test. */
export function startServer(t: Test, server: LabProcess): (user?: string) => KeychainClient {
  const lab = Lab.around([server], server.dataDir);
  lab.start(id, openSync(`${server.dataDir}.log`, 'a'));
  t.teardown(() => lab.stop());
  const options = { endpoints: [server.grpc], timeoutMs: 60_000 };
  return (user) =>
    clientFor(t, user === undefined ? options : { ...options, user, password: 'secret' });
}
