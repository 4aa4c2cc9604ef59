import { Agent } from 'node:http';
import { join } from 'node:path';
import { credentials } from '@grpc/grpc-js';
import t from 'tap';
import { authorText } from '../../src/base/author-text.js';
import type { KeyChange, KeychainClient, Watch } from '../../src/client/client.js';
import { KVClient } from '../../src/gen/keychaindb/v1/kv.js';
import { ask } from '../support/asking.js';
import { clientFor, enableUsers, patientFlags, startLab } from '../support/labs.js';
import { serverIn, startServer } from '../support/lone-server.js';
import { putOf } from '../support/operations.js';
import { testDir } from '../support/test-dir.js';

/* A1 to A4 with real servers. All of 127.0.0.0/8 is loopback, so clients can have addresses of their own. */

const lab = await startLab(t, { servers: 2, args: patientFlags });
const [head, tail] = (await lab.serving(['server-1', 'server-2'])).members.map(({ id }) =>
  lab.named(id),
);
const [atHead = '', atTail = ''] = [head?.grpc, tail?.grpc];
const as = (user: string): KeychainClient =>
  clientFor(t, { endpoints: [atHead], user, password: 'secret', timeoutMs: 60_000 });

async function post(server: string, from: string, path: string, body: object, headers = {}) {
  const agent = new Agent({ localAddress: from });
  return JSON.parse(
    (
      await ask(server, path, {
        method: 'POST',
        body: JSON.stringify(body),
        headers: { 'content-type': 'application/json', ...headers },
        agent,
      })
    ).text,
  );
}

async function authorsOf(client: KeychainClient, key: string): Promise<readonly string[]> {
  const { versions } = await client.history(key, { withAuthor: true });
  return versions.map(({ author }) => authorText(author));
}

async function nextOf(watch: Watch): Promise<KeyChange | undefined> {
  return (await watch[Symbol.asyncIterator]().next()).value.changes[0];
}

/** Sends a put that claims an author on a Session stream. */
async function claim(address: string, key: string): Promise<void> {
  const stub = new KVClient(address, credentials.createInsecure());
  const sender = { user: 'ann', address: '10.9.9.9', reason: 'copied from etcd' };
  const stream = stub.session();
  stream.end({ operations: [{ ...putOf(key, 'v', 60_000), sender }], cancelled: [] });
  for await (const _ of stream);
  stub.close();
}

t.test('without users everybody sees the address of each write', async (t) => {
  const client = lab.client();
  const put = { key: btoa('open'), value: btoa('v') };
  await post(atHead, '127.0.0.21', '/v3/kv/put', put, { 'x-forwarded-for': '10.9.9.9' });
  await post(atTail, '127.0.0.22', '/v1/keys', { key: 'open', valueText: 'v' });
  t.same(await authorsOf(client, 'open'), ['127.0.0.22 via 127.0.0.1', '127.0.0.21']);
  t.equal((await client.history('open', { withTime: true })).versions[0]?.author, undefined);
  const { versions } = JSON.parse((await ask(atTail, '/v1/history/open?withAuthor=true')).text);
  t.same(versions[1].author, { address: '127.0.0.21' });
  t.match(versions[1].time, /^20.*Z$/);
});

t.test('no client sets its author', async (t) => {
  await claim(atHead, 'claimed');
  await claim(head?.peer ?? '', 'claimed');
  t.same(await authorsOf(lab.client(), 'claimed'), ['10.9.9.9 via 127.0.0.1', '127.0.0.1']);
});

t.test('a deletion by a lease names the lease', async (t) => {
  const client = lab.client();
  const long = await client.leases.grant(600);
  const watch = client.watch({ key: 'leased', puts: false, withAuthor: true });
  await client.put('leased', 'v', { lease: long.id });
  await client.leases.revoke(long.id);
  t.match((await nextOf(watch))?.author, {
    reason: `lease ${long.id} revoked`,
    address: '127.0.0.1',
  });
  await client.put('leased', 'v', { ttlSeconds: 1 });
  t.match(authorText((await nextOf(watch))?.author), /^lease \d+ expired$/);
});

t.test('with users a write names its user, and only root sees that', async (t) => {
  const open = lab.client();
  await open.auth.addRole('all');
  await open.auth.grantPermission('all', 'both', {});
  for (const user of ['ann', 'bob']) {
    await open.auth.addUser(user, 'secret');
    await open.auth.grantRole(user, 'all');
  }
  await open.auth.grantRole('ann', 'root');
  await enableUsers(open);
  const [root, ann, bob] = [as('root'), as('ann'), as('bob')];
  const watches = [ann, bob].map((each) => each.watch({ key: 'mode', withAuthor: true }));
  for (const watch of watches) await watch.ready();
  const nextAuthors = async (): Promise<readonly string[]> =>
    (await Promise.all(watches.map(nextOf))).map((change) =>
      change?.time ? authorText(change.author) : 'no time',
    );

  const { token } = await post(atHead, '127.0.0.22', '/v3/auth/authenticate', {
    name: 'bob',
    password: 'secret',
  });
  await post(atHead, '127.0.0.22', '/v3/kv/put', { key: btoa('mode') }, { authorization: token });
  t.same(await nextAuthors(), ['bob at 127.0.0.22', '-']);
  await root.auth.revokeRole('ann', 'root');
  await ann.delete('mode');
  t.same(await nextAuthors(), ['-', '-'], 'an open watch loses the authors with the role');
  t.same(await authorsOf(root, 'mode'), ['ann at 127.0.0.1', 'bob at 127.0.0.22']);
  t.same(await authorsOf(bob, 'mode'), ['-', '-']);
});

t.test('--authors=false records none', async (t) => {
  const server = await serverIn(join(testDir(t), 'data'));
  const client = startServer(t, { ...server, argv: [...server.argv, '--authors=false'] })();
  await client.put('key', 'v');
  t.same(await authorsOf(client, 'key'), ['-']);
});
