import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { request } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import t from 'tap';
import { authorText } from '../../src/base/author-text.js';
import { noBytes } from '../../src/base/bytes.js';
import { type KeychainClient, KeychainError } from '../../src/client/client.js';
import { credentials, Metadata } from '../../src/client/grpc.js';
import { makeCerts } from '../../src/cmd/verbs/certs.js';
import { LoginRequest, KVClient as OwnClient } from '../../src/gen/keychaindb/v1/kv.js';
import { until } from '../../tools/lab/base/until.js';
import { EtcdClient } from '../../tools/lab/etcd-api/client.js';
import { Attacker, attacksOn } from '../../tools/lab/processes/attacks.js';
import { filesOf } from '../../tools/lab/processes/command-lines.js';
import { credentialsOf } from '../../tools/lab/programs/secure-servers.js';
import { clientFor, enableUsers, startLab } from '../support/labs.js';
import { refusal } from '../support/refusal.js';

/* A certificate stands for a login: its common name is the name of the user. */

const lab = await startLab(t, {
  nodes: 1,
  coordinators: 1,
  proxies: 1,
  args: ['--secure', '--no-users'],
});
const dir = join(lab.dir, 'certs');
await makeCerts(['client/ann', 'client/nobody', 'client/root', 'node/thief'], { dir, days: 1 });
const address = lab.of('proxy')[0]?.grpc ?? '';

function as(name: string, at = address): KeychainClient {
  return clientFor(t, { endpoints: [at], tls: filesOf(lab, name), timeoutMs: 10_000 });
}

/** The reason of a refusal. */
function why(work: Promise<unknown>): Promise<string> {
  return work.then(
    () => '',
    (thrown: unknown) => (thrown instanceof KeychainError ? thrown.reason : String(thrown)),
  );
}

const [root, ann, nobody, admin] = [as('root'), as('ann'), as('nobody'), as('admin')];
await nobody.put('app/1', 'before users are needed');
const drainedWithoutUsers = await why(root.drainMember('no-node'));
await root.auth.addUser('ann');
await root.auth.addRole('app');
await root.auth.grantPermission('app', 'both', { prefix: 'app/' });
await root.auth.grantRole('ann', 'app');
await enableUsers(root);

t.test('a client acts as the user that its certificate names', async (t) => {
  t.match(await ann.get('app/1'), { revision: 2 });
  await ann.put('app/2', 'by ann');
  await t.rejects(ann.get('other'), refusal('NOT_PERMITTED'));
  await t.rejects(nobody.get('app/1'), refusal('LOGIN_NEEDED'));
  await t.rejects(nobody.get('app/1'), /certificate names nobody: there is no user nobody/);
  t.match(await root.auth.status(), { enabled: true, caller: 'root', users: { length: 2 } });
  t.match(await ann.auth.status(), { caller: 'ann', users: { length: 1 } });
  t.match(await nobody.auth.status(), { caller: '', users: { length: 0 } });
});

t.test('a write names its certificate, and the head believes the proxy', async (t) => {
  const historyOf = async (key: string) => (await root.history(key, { withAuthor: true })).versions;
  const versions = [...(await historyOf('app/2')), ...(await historyOf('app/1'))];
  t.same(
    versions.map(({ author }) => authorText(author)),
    ['ann at 127.0.0.1', 'nobody at 127.0.0.1'],
  );
  t.match(versions[0]?.author, { user: 'ann', certificate: 'ann', via: undefined });
});

t.test('the login of an operator is as good as the certificate of one', async (t) => {
  t.equal(drainedWithoutUsers, 'ROLE_NEEDED', 'but not while the cluster needs no users');
  t.equal(await why(root.drainMember('no-node')), 'MEMBER_NOT_FOUND');
  t.equal(await why(ann.drainMember('no-node')), 'NOT_PERMITTED');
  t.equal(await why(nobody.drainMember('no-node')), 'LOGIN_NEEDED');
  t.match(await http('root', '/v1/chain/members/no-node', 'DELETE'), /MEMBER_NOT_FOUND/);
  t.match(await http('ann', '/v1/chain/members/no-node', 'DELETE'), /NOT_PERMITTED/);
  const byPassword = clientFor(t, {
    endpoints: [address],
    tls: filesOf(lab, 'nobody'),
    user: 'root',
    password: 'secret',
  });
  t.equal(await why(byPassword.drainMember('no-node')), 'MEMBER_NOT_FOUND');
});

t.test('a token counts more than a certificate', async (t) => {
  const client = clientFor(t, {
    endpoints: [address],
    tls: filesOf(lab, 'ann'),
    user: 'root',
    password: 'secret',
  });
  t.match(await client.auth.status(), { caller: 'root' });
});

function contentsOf(name: string) {
  const { ca = '', cert = '', key = '' } = filesOf(lab, name);
  return { ca: readFileSync(ca), cert: readFileSync(cert), key: readFileSync(key) };
}

async function http(name: string, path: string, method = 'GET'): Promise<string> {
  const asked = request(`https://${address}${path}`, { ...contentsOf(name), method }).end();
  return text((await once(asked, 'response'))[0]);
}

t.test('so it is over HTTP and in the API of etcd', async (t) => {
  t.match(await http('ann', '/v1/keys/app/1'), /"revision":"2"/);
  t.match(await http('ann', '/v1/keys/other'), /NOT_PERMITTED/);
  t.match(await http('nobody', '/v1/keys/app/1'), /LOGIN_NEEDED/);
  const range = async (name: string, key: string): Promise<unknown> => {
    const client = new EtcdClient(address, credentialsOf(filesOf(lab, name)));
    t.teardown(() => client.close());
    const { error, count } = await client.call('Range', { key: Buffer.from(key) });
    return error ?? `${count} found`;
  };
  t.equal(await range('ann', 'app/1'), '1 found');
  t.equal(await range('ann', 'other'), 'PERMISSION_DENIED: etcdserver: permission denied');
  t.equal(await range('nobody', 'app/1'), 'INVALID_ARGUMENT: etcdserver: user name is empty');
});

t.test('a watch ends with the rights of the user, and not with its token', async (t) => {
  const watch = ann.watch({ prefix: 'app/', progress: true })[Symbol.asyncIterator]();
  t.match(await watch.next(), { done: false }, 'it has begun');
  /** Resolves with the next revision that changed a key. */
  const change = async (): Promise<number> => {
    for (;;) {
      const { value } = await watch.next();
      if (value?.changes.length !== 0) return value?.revision ?? 0;
    }
  };
  const first = change();
  const { revision } = await ann.put('app/3', '1');
  t.equal(await first, revision);
  await root.auth.setPassword('ann', 'her token is void now');
  const next = change();
  t.equal((await ann.put('app/3', '2')).revision, await next);
  const ended = t.rejects(change(), refusal('NOT_PERMITTED'));
  await root.auth.revokeRole('ann', 'app');
  await ended;
  await root.auth.grantRole('ann', 'app');
});

t.test('spans do not show the key of a refused write, and the user is audited', async (t) => {
  await t.rejects(ann.put('hidden-key', '1'), /hidden-key/);
  await t.rejects(ann.auth.addUser('eve', 'a password'), refusal('NOT_PERMITTED'));
  const spans = await until('the refusal has a span', async () => {
    const found = await http('root', '/v1/traces');
    return found.includes('NOT_PERMITTED') && found;
  });
  t.notMatch(spans, /hidden-key/);
  t.match(auditOf('proxy-1'), /^put ann NOT_PERMITTED$/m);
  t.match(auditOf('proxy-1'), /^changeAuth ann NOT_PERMITTED$/m);
});

/** The audit log of a process, as lines `VERB USER REASON`. */
function auditOf(id: string): string {
  const lines = (lab.log(id).match(/^.*"audit".*}$/gm) ?? []).map((line) => JSON.parse(line));
  return lines.map(({ audit, user, reason }) => `${audit} ${user} ${reason}`.trim()).join('\n');
}

t.test('a removed user has no rights by its certificate', async (t) => {
  await ann.get('app/1');
  await root.auth.removeUser('ann');
  await t.rejects(ann.get('app/1'), /there is no user ann/);
});

t.test('nobody but a proxy can say what a certificate names', async (t) => {
  const login = (name: string, at: string): Promise<string> => {
    const { ca, cert, key } = contentsOf(name);
    const insecure = { checkServerIdentity: () => undefined };
    const client = new OwnClient(at, credentials.createSsl(ca, key, cert, insecure));
    const asked = { ...LoginRequest.decode(noBytes), user: 'root', certified: true };
    return new Promise((resolve) =>
      client.login(asked, new Metadata(), (error, answer) => {
        client.close();
        resolve(error?.details ?? `the token ${answer.token}`);
      }),
    );
  };
  t.match(await login('ann', address), /only a proxy can say/);
  const node = lab.of('node')[0]?.grpc ?? '';
  t.match(await login('admin', node), /only a proxy can say/);
  t.match(await login('proxy-1', node), /only a proxy can say/, 'its streams alone count');
});

t.test('forged messages are refused, also with the certificate of another node', async (t) => {
  const before = await admin.members();
  const [coordinator = { id: '', grpc: '' }] = lab.of('coordinator');
  const { id, grpc } = coordinator;
  const attacks = attacksOn({ view: before, coordinator: { id, address: grpc } });
  for (const [name, attacker] of [
    ['a stranger', new Attacker(undefined)],
    ['a client', new Attacker(filesOf(lab, 'ann'))],
    ['another node', new Attacker(filesOf(lab, 'thief'))],
  ] as const) {
    const answers = await Promise.all(attacks.map((attack) => attacker.run(attack)));
    attacker.close();
    for (const [i, answer] of answers.entries()) {
      t.match(
        answer,
        /TLS only|refused by server|with the certificate of/,
        `${name}: ${attacks[i]?.name}`,
      );
    }
  }
  t.equal((await admin.members()).epoch, before.epoch);
});

t.test('the audit log has the refusals of every port, and the work of operators', async (t) => {
  await root.auth.save();
  await why(as('admin', lab.named('coordinator-1').grpc).drainMember('no-node'));
  const { ca } = contentsOf('root');
  for (const headers of [{}, { origin: 'https://example.com' }]) {
    await new Promise((resolve) => {
      request(`https://${address}/v1/keys`, { ca, headers }, (got) => resolve(text(got))).end();
    });
  }
  for (const [id, line] of [
    ['proxy-1', /DrainMember root ROLE_NEEDED$/m],
    ['proxy-1', /DrainMember root$/m],
    ['proxy-1', /^backup root$/m],
    ['proxy-1', /^watch ann NOT_PERMITTED$/m],
    ['proxy-1', /keys +CERTIFICATE_NEEDED$/m],
    ['proxy-1', /keys +FOREIGN_PAGE$/m],
    ['node-1', /Peer ann ROLE_NEEDED$/m],
    ['node-1', /Peer thief ROLE_NEEDED$/m],
    ['coordinator-1', /DrainMember admin$/m],
  ] as const) {
    t.match(auditOf(id), line, `${id}: ${line.source}`);
  }
  const refusals = (lab.log('proxy-1') + lab.log('node-1')).match(/^.*"audit: refused".*$/gm);
  t.same(
    refusals?.filter((each) => !each.includes('"address":"127.0.0.1"')),
    [],
  );
});

t.test('rights are given and taken while no coordinator runs', async (t) => {
  await lab.kill('coordinator-1');
  await root.auth.addUser('ann');
  await root.auth.grantRole('ann', 'app');
  t.match(await ann.get('app/1'), { revision: 2 });
  await root.auth.revokeRole('ann', 'app');
  await t.rejects(ann.get('app/1'), refusal('NOT_PERMITTED'));
});
