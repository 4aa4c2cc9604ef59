/* The command lines of KeychainDB and of etcd, and the certificates that they name. */
import { execFile, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

/** The main.js of the present build. */
export const main = fileURLToPath(new URL('../../../src/cmd/main.js', import.meta.url));

const etcd = process.env['ETCD'] || 'etcd';

export type Product = 'keychaindb' | 'etcd';

interface Place {
  readonly id: string;
  readonly grpc: string;
  readonly peer: string;
  /** The address that the other servers dial. */
  readonly advertised: string;
}

export function serverCommand({ id, grpc, peer, advertised }: Place, program = main): string[] {
  const words = ['server', '--id', id, '--listen', grpc, '--peer-listen', peer];
  if (advertised !== peer) words.push('--advertise', advertised);
  return [process.execPath, program, ...words];
}

export function etcdCommand(place: Place, scheme: string, program = etcd): string[] {
  // etcd does not watch its parent, so the kernel kills it when the parent is gone.
  const tied = ['setpriv', '--pdeathsig', 'KILL', program];
  return [
    ...tied,
    `--name=${place.id}`,
    `--listen-client-urls=${scheme}${place.grpc}`,
    `--advertise-client-urls=${scheme}${place.grpc}`,
    `--listen-peer-urls=${scheme}${place.peer}`,
    `--initial-advertise-peer-urls=${scheme}${place.advertised}`,
    '--logger=zap',
    '--log-level=error',
    `--quota-backend-bytes=${16 * 2 ** 30}`,
  ];
}

/** Undefined if the program is missing. */
export function etcdVersion(program = etcd): string | undefined {
  const { stdout } = spawnSync(program, ['--version'], { encoding: 'utf8' });
  return /Version: (\S+)/.exec(stdout ?? '')?.[1];
}

/** @param holders as `keychaindb certs` takes them */
export async function makeCerts(
  holders: readonly string[],
  { dir, days }: { readonly dir: string; readonly days: number },
): Promise<void> {
  await promisify(execFile)(process.execPath, [
    main,
    'certs',
    `--dir=${dir}`,
    `--days=${days}`,
    ...holders,
  ]);
}

export interface TlsFiles {
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
}

/** @param name admin is an operator, app a client; each server has its id */
export function filesOf({ dir }: { readonly dir: string }, name: string): TlsFiles {
  const file = (base: string): string => join(dir, 'certs', base);
  return { ca: file('ca.crt'), cert: file(`${name}.crt`), key: file(`${name}.key`) };
}

/** Both products have these flags, for clients and, after `--peer-`, for other servers. */
export function tlsFlags(lab: { readonly dir: string }, id: string, prefix = '--'): string[] {
  const { ca, cert, key } = filesOf(lab, id);
  return [
    `${prefix}cert-file=${cert}`,
    `${prefix}key-file=${key}`,
    `${prefix}trusted-ca-file=${ca}`,
  ];
}
