import t from 'tap';
import type { KeychainClient } from '../../src/client/client.js';
import { applyAccounts, declaredAccounts } from '../../src/copy/import/declared-accounts.js';
import { runCommand } from '../support/commands.js';
import { clientFor, startLab } from '../support/labs.js';
import { refusal } from '../support/refusal.js';

const lab = await startLab(t, { servers: 1 });

function as(user: string, password: string): KeychainClient {
  return clientFor(t, { endpoints: lab.addresses('proxy'), user, password, timeoutMs: 60_000 });
}

const admin = as('root', 'secret');
const root = { roles: ['root'], passwordFile: 'secret' };
const ann = { roles: ['app'], passwordFile: 'first' };
const roles = { app: [{ access: 'both', prefix: 'app/' }] };

/** The name of each password file is its content. */
async function apply(content: object, { prune = false, by = admin } = {}): Promise<void> {
  await applyAccounts(await declaredAccounts(content, async (file) => file), by.auth, {
    prune,
    hasCertificate: false,
  });
}

t.test('an error names the file and the cause', async (t) => {
  const dir = t.testdir({ 'users.yml': 'users: {}\nroles: {a: [{access: all}]}' });
  const at = `--endpoints=${lab.addresses('proxy')}`;
  t.match(await runCommand(['auth', 'apply', `${dir}/users.yml`, at]), {
    stderr: /users.yml: roles.a\[0\].access: it is not "read" or "write"/,
  });
  t.match(await runCommand(['auth', 'apply', '-', at]), { stderr: /stdin: it is empty/ });
});

t.test('a wrong file changes nothing', async (t) => {
  const withRole = (permission: object) => apply({ users: { root }, roles: { app: [permission] } });
  await t.rejects(apply({ users: { ann }, roles }), /add the user root/);
  await t.rejects(apply({ users: { root, ann } }), /users.ann: add the role app/);
  await t.rejects(withRole({ access: 'read' }), /needs one of key, prefix/);
  await t.rejects(withRole({ access: 'read', key: 'a', to: 'b' }), /needs one of key, prefix/);
  await t.rejects(withRole({ access: 'read', prefx: 'a' }), /prefx/);
  t.same((await admin.auth.status()).users, []);
});

t.test('a file turns authentication on, and a second run changes nothing', async (t) => {
  await apply({ users: { root, ann }, roles });
  const client = as('ann', 'first');
  await client.put('app/1', 'v');
  await t.rejects(client.get('other'), refusal('NOT_PERMITTED'));
  const { authRevision } = await admin.auth.status();
  await apply({ users: { root, ann }, roles }, { prune: true });
  t.match(await admin.auth.status(), { authRevision });
});

t.test('an edited file replaces rights and passwords', async (t) => {
  await apply({
    users: { root, ann: { ...ann, passwordFile: 'second' } },
    roles: { app: [{ access: 'read', key: 'other' }] },
  });
  const client = as('ann', 'second');
  t.equal(await client.get('other'), undefined);
  await t.rejects(client.get('app/1'), refusal('NOT_PERMITTED'));
});

t.test('other users and roles go only with prune, and never the caller', async (t) => {
  const names = async (): Promise<string[]> => {
    const status = await admin.auth.status();
    return [...status.users, ...status.roles].map(({ name }) => name).sort();
  };
  await apply({ users: { root, bob: root } });
  await t.rejects(
    apply({ users: { root } }, { prune: true, by: as('bob', 'secret') }),
    /bob would lose/,
  );
  t.same(await names(), ['ann', 'app', 'bob', 'root']);
  await apply({ users: { root } }, { prune: true });
  t.same(await names(), ['root']);
});
