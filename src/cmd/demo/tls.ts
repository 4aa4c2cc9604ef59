import { readFileSync } from 'node:fs';
import { type IncomingHttpHeaders, request as requestPlain } from 'node:http';
import { request as requestSecure } from 'node:https';
import { join } from 'node:path';

/** The files of an operator of the demo. */
export interface DemoTls {
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
}

/** Milliseconds that a proxy may take to answer. */
const answerMs = 5_000;

const folderOf = (dir: string): string => join(dir, 'certs');

export function tlsArgs(id: string, dir: string): readonly string[] {
  const certs = folderOf(dir);
  return [
    ...['--cert-file', join(certs, `${id}.crt`), '--key-file', join(certs, `${id}.key`)],
    ...['--trusted-ca-file', join(certs, 'ca.crt'), '--client-cert-auth'],
  ];
}

/** Makes a certificate for each process, and those of an operator and two clients. Returns that of the operator. */
export async function makeDemoCerts(
  processes: readonly { readonly role: string; readonly id: string }[],
  dir: string,
): Promise<DemoTls> {
  // Only a secure demo loads the modules that make certificates.
  const { makeCerts } = await import('../verbs/certs.js');
  const certs = folderOf(dir);
  const holders = processes.map(({ role, id }) => {
    if (role !== 'server') return `${role}/${id}`;
    // The folders of separate processes, which a server takes over, keep their names.
    const number = id.replace('server-', '');
    return `server/${id},node/node-${number},coordinator/coordinator-${number}`;
  });
  await makeCerts([...holders, 'operator/admin', 'client/app', 'client/reader'], {
    dir: certs,
    days: 365,
  });
  return {
    ...{ ca: join(certs, 'ca.crt') },
    ...{ cert: join(certs, 'admin.crt'), key: join(certs, 'admin.key') },
  };
}

interface Asked {
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string;
}

interface Answered {
  readonly status: number | undefined;
  readonly headers: IncomingHttpHeaders;
}

/** Sends an HTTP request to a process of the demo. Resolves with undefined if no answer comes. */
export function ask(
  at: string,
  path: string,
  { body, ...asked }: Asked,
  tls: DemoTls | undefined,
): Promise<Answered | undefined> {
  const options = { ...asked, signal: AbortSignal.timeout(answerMs) };
  return new Promise((resolve) => {
    const request =
      tls === undefined
        ? requestPlain(`http://${at}${path}`, options)
        : requestSecure(`https://${at}${path}`, { ...options, ...contentsOf(tls) });
    request.on('response', (response) => {
      const { statusCode: status, headers } = response;
      response.resume().on('close', () => resolve({ status, headers }));
    });
    request.on('error', () => resolve(undefined));
    request.end(body);
  });
}

function contentsOf({ ca, cert, key }: DemoTls) {
  return { ca: readFileSync(ca), cert: readFileSync(cert), key: readFileSync(key) };
}

export async function isReady(at: string, tls: DemoTls | undefined): Promise<boolean> {
  return (await ask(at, '/readyz?node', {}, tls))?.status === 200;
}
