import { randomBytes } from 'node:crypto';
import { access, mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { KeychainError } from '../../base/errors.js';
import { wrongId } from '../../coordinator/registry/member-name.js';
import { keyIn } from '../../net/tls/certificates.js';
import { type CertifiedRole, certifiedRoles, uriOf } from '../../rpc/identity.js';
import { Authority, type CertifiedKey, type Holder, lifetimeOf } from './authority.js';

export interface CertsFlags {
  readonly dir: string;
  readonly days: number;
}

/** Days for which the CA counts. */
const authorityDays = 3_650;
/** Every process also answers at these hosts, for clients on its own machine. */
const here = ['localhost', '127.0.0.1', '::1'];

/**
 * Makes a certificate for each holder, and a CA in the same folder if there is none.
 * @param holders `ROLE/NAME`, of a process with `=HOST,…` behind it; more names come after commas
 */
export async function makeCerts(
  holders: readonly string[],
  { dir, days }: CertsFlags,
): Promise<readonly string[]> {
  const wanted = holders.map(holderOf);
  await mkdir(dir, { recursive: true, mode: 0o700 });
  const authority = await authorityIn(dir);
  const lifetime = lifetimeOf(days);
  const files: string[] = [];
  for (const holder of wanted) {
    const pair = await authority.certify(holder, lifetime);
    files.push(await write(dir, holder.commonName, pair));
  }
  return files;
}

/** Throws BAD_REQUEST. */
function holderOf(text: string): Holder {
  const [names = '', hosts] = text.split('=');
  const roles = names.split(',').map((name) => nameIn(name, text));
  const isProcess = roles.some(({ role }) => role !== 'client' && role !== 'operator');
  return {
    commonName: roles[0]?.id ?? '',
    hosts: isProcess ? [...new Set([...(hosts?.split(',') ?? []), ...here])] : [],
    uris: roles.flatMap(({ role, id }) => (role === 'client' ? [] : [uriOf({ role, id })])),
  };
}

interface Name {
  readonly role: CertifiedRole | 'client';
  readonly id: string;
}

function nameIn(name: string, text: string): Name {
  const [asked, id = '', ...rest] = name.split('/');
  const role = [...certifiedRoles, 'client' as const].find((each) => each === asked);
  const wrong = id === 'ca' ? 'a name other than ca' : wrongId(id);
  if (role !== undefined && rest.length === 0 && wrong === '') return { role, id };
  const roles = [...certifiedRoles, 'client'].join(', ');
  const wanted = role === undefined ? `ROLE/NAME[=HOST,…] with one of the roles ${roles}` : wrong;
  throw new KeychainError('BAD_REQUEST', `${text}: wanted is ${wanted}`);
}

async function authorityIn(dir: string): Promise<Authority> {
  const files = { cert: join(dir, 'ca.crt'), key: join(dir, 'ca.key') };
  try {
    await access(files.cert);
  } catch {
    // Where two CAs have one name, programs can't tell which of them signed a certificate.
    const name = `KeychainDB ${randomBytes(4).toString('hex')}`;
    const made = await Authority.make(name, lifetimeOf(authorityDays));
    await write(dir, 'ca', made.own);
    return made;
  }
  const cert = await readFile(files.cert, 'utf8');
  const key = await readFile(files.key).catch((error: unknown) => {
    const message = `${files.key} can't be read, and ${files.cert} is of no use without it: ${String(error)}`;
    throw new KeychainError('BAD_REQUEST', message);
  });
  return Authority.of({
    cert,
    key: keyIn(key, files.key).export({ type: 'pkcs8', format: 'pem' }).toString(),
  });
}

/** Returns the file of the certificate. The key comes first: a process that reads both in between keeps its former pair. */
async function write(dir: string, name: string, { cert, key }: CertifiedKey): Promise<string> {
  await writeFile(join(dir, `${name}.key`), key, { mode: 0o600 });
  const file = join(dir, `${name}.crt`);
  await writeFile(file, cert);
  return file;
}
