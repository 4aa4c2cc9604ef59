import { readFileSync } from 'node:fs';
import { type IncomingMessage, request as requestPlain } from 'node:http';
import { request as requestSecure } from 'node:https';
import { dirname, join } from 'node:path';
import { connect } from '../../client/client.js';

/** The files of an operator of the demo. */
export interface DemoTls {
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
}

/** Milliseconds that a proxy may take to answer. */
const answerMs = 5_000;

/** The files of a process or a user. */
function filesOf(name: string, certs: string): DemoTls {
  const file = join(certs, name);
  return { ca: join(certs, 'ca.crt'), cert: `${file}.crt`, key: `${file}.key` };
}

export function tlsArgs(id: string, dir: string): readonly string[] {
  const { ca, cert, key } = filesOf(id, join(dir, 'certs'));
  return ['--cert-file', cert, '--key-file', key, '--trusted-ca-file', ca, '--client-cert-auth'];
}

/** The files of the reader, which lie beside those of the administrator. */
export function readerOf({ ca }: DemoTls): DemoTls {
  return filesOf('reader', dirname(ca));
}

/** Makes a certificate for each process, and those of an operator and two clients. Returns that of the operator. */
export async function makeDemoCerts(
  processes: readonly { readonly role: string; readonly id: string }[],
  dir: string,
): Promise<DemoTls> {
  // Only a secure demo loads the modules that make certificates.
  const { makeCerts } = await import('../verbs/certs.js');
  const certs = join(dir, 'certs');
  const holders = processes.map(({ role, id }) => {
    if (role !== 'server') return `${role}/${id}`;
    // The folders of separate processes, which a server takes over, keep their names.
    const number = id.replace('server-', '');
    return `server/${id},node/node-${number},coordinator/coordinator-${number}`;
  });
  const users = ['operator/admin', 'client/app', 'client/reader'];
  await makeCerts([...holders, ...users], { dir: certs, days: 365 });
  return filesOf('admin', certs);
}

/** The role of each user. The common name of a certificate names the user, so no user has a password. */
const roleOf = { root: 'root', admin: 'root', reader: 'reader' } as const;

/** Makes the cluster need users, and adds an administrator and a reader. An earlier start may have done a part of this. */
export async function addDemoUsers(
  endpoint: string,
  tls: DemoTls,
  timeoutMs: number,
): Promise<void> {
  const client = connect({ endpoints: [endpoint], tls, timeoutMs });
  try {
    const { auth } = client;
    const { enabled, users, roles } = await auth.status();
    if (enabled) return;
    if (!roles.some(({ name }) => name === 'reader')) await auth.addRole('reader');
    await auth.grantPermission('reader', 'read', { prefix: '' });
    for (const [user, role] of Object.entries(roleOf)) {
      if (!users.some(({ name }) => name === user)) await auth.addUser(user);
      await auth.grantRole(user, role);
    }
    await auth.enable();
  } finally {
    await client.close();
  }
}

interface Asked {
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string;
}

/** Sends an HTTP request to a process of the demo. Resolves with undefined if no answer comes. */
export function ask(
  at: string,
  path: string,
  { body, ...asked }: Asked,
  tls: DemoTls | undefined,
): Promise<IncomingMessage | undefined> {
  const options = { ...asked, signal: AbortSignal.timeout(answerMs) };
  return new Promise((resolve) => {
    const request =
      tls === undefined
        ? requestPlain(`http://${at}${path}`, options)
        : requestSecure(`https://${at}${path}`, { ...options, ...contentsOf(tls) });
    request.on('response', (response) => response.resume().on('close', () => resolve(response)));
    request.on('error', () => resolve(undefined));
    request.end(body);
  });
}

function contentsOf({ ca, cert, key }: DemoTls) {
  return { ca: readFileSync(ca), cert: readFileSync(cert), key: readFileSync(key) };
}

export async function isReady(at: string, tls: DemoTls | undefined): Promise<boolean> {
  return (await ask(at, '/readyz?node', {}, tls))?.statusCode === 200;
}
