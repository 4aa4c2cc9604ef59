import { join } from 'node:path';
import { Lab, type LabOptions } from '../processes/cluster.js';
import { startLogged } from '../processes/faults.js';

export interface TlsFiles {
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
}

/** Three servers with TLS, which want a certificate of every client. */
export async function startSecureServers(options: LabOptions = {}): Promise<Lab> {
  const args = ['--secure', '--no-users', ...(options.args ?? [])];
  const lab = await Lab.start({ servers: 3, ...options, args });
  lab.tls = filesOf(lab, 'admin');
  return lab;
}

/** @param name admin is an operator, app a client; each server has its id */
export function filesOf({ dir }: Pick<Lab, 'dir'>, name: string): TlsFiles {
  const file = (base: string): string => join(dir, 'certs', base);
  return { ca: file('ca.crt'), cert: file(`${name}.crt`), key: file(`${name}.key`) };
}

export function urlsOf(lab: Lab): readonly string[] {
  return lab.processes.map(({ grpc }) => `https://${grpc}`);
}

/** Stops each server with SIGTERM, and waits until it serves again. */
export async function restartInTurn(lab: Lab): Promise<void> {
  const ids = lab.processes.map(({ id }) => id);
  for (const id of ids) {
    lab.signal(id, 'SIGTERM');
    await lab.gone(id);
    startLogged(lab, id);
    await lab.serving(ids, 300_000);
  }
}
