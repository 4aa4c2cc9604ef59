import { dirname, join } from 'node:path';
import { connect } from '../../client/client.js';
import type { DemoTls } from './tls.js';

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

/** The files of the reader, which lie beside those of the administrator. */
export function readerOf({ ca }: DemoTls): DemoTls {
  return { ca, cert: join(dirname(ca), 'reader.crt'), key: join(dirname(ca), 'reader.key') };
}
