import { readFileSync } from 'node:fs';
import t from 'tap';
import { EtcdClient } from '../../tools/lab/etcd-api/client.js';
import { Conversation } from '../api/etcd/conversations/converse.js';
import { ranges, revisions, writes } from '../api/etcd/conversations/keys.js';
import { leases } from '../api/etcd/conversations/leases.js';
import { locks } from '../api/etcd/conversations/locks.js';
import { others } from '../api/etcd/conversations/others.js';
import { transactions } from '../api/etcd/conversations/transactions.js';
import { watches } from '../api/etcd/conversations/watches.js';
import { startLab } from '../support/labs.js';

/* Clients of etcd get the answers of etcd 3.6.17, which recorded them in the same conversations. */

const file = new URL('../../../test/fixtures/etcd/answers.json', import.meta.url);
const recorded = JSON.parse(readFileSync(file, 'utf8')) as Record<string, readonly unknown[]>;
const lab = await startLab(t, { servers: 1 });
const [server] = lab.of('proxy');
const client = new EtcdClient(server?.grpc ?? '');
t.teardown(() => client.close());

for (const each of [
  ...revisions,
  ...ranges,
  ...writes,
  ...transactions,
  ...leases,
  ...watches,
  ...locks,
  ...others,
]) {
  t.test(each.title, async (t) => {
    const answers = recorded[each.title] ?? [];
    t.same(await new Conversation(client).hold(each, answers), answers);
  });
}
