import t from 'tap';
import { until } from '../../tools/lab/base/until.js';
import { EtcdClient, type Fields } from '../../tools/lab/etcd-api/client.js';
import { succeed } from '../../tools/lab/etcd-api/snapshots.js';
import { filesOf } from '../../tools/lab/processes/command-lines.js';
import { credentialsOf } from '../../tools/lab/programs/secure-servers.js';
import { planLab } from '../support/labs.js';

/* The calls of `kubeadm join` and `kubeadm reset` in Kubernetes 1.34, with the errors by which kubeadm decides. */

t.setTimeout(400_000);

interface Member {
  readonly ID: string;
  readonly name: string;
  readonly peerURLs: readonly string[];
  readonly clientURLs: readonly string[];
  readonly isLearner: boolean;
}

t.test('kubeadm joins two servers, and resets one', async (t) => {
  const lab = await planLab(t, { count: 1, isSecure: true, founding: '--initial-cluster' });
  await lab.launch();
  const clientOf = (id: string, holder = 'admin'): EtcdClient => {
    const address = lab.named(id).grpc.replace('127.0.0.1', 'localhost');
    const client = new EtcdClient(address, credentialsOf(filesOf(lab, holder)));
    t.teardown(() => client.close());
    return client;
  };
  const membersOf = ({ members }: Fields) => members as readonly Member[];
  const listAt = async (id: string) =>
    membersOf(await succeed(clientOf(id), 'MemberList', { linearizable: true }));
  const first = clientOf('s1');

  for (const [name, other] of [
    ['s2', 's1'],
    ['s3', 's2'],
  ] as const) {
    const server = await lab.addServer(name);
    const peerUrl = `https://${lab.peer(name)}`;
    const request = { peerURLs: [peerUrl], isLearner: true };
    t.match(await clientOf('s1', 'app').call('MemberAdd', request), { error: /operator/ });
    const cluster = membersOf(
      await until('the addition', () => succeed(first, 'MemberAdd', request)),
    );
    t.match(await first.call('MemberAdd', request), {
      error: /^FAILED_PRECONDITION.*: Peer URLs already exists$/,
    });
    const learner = (await listAt(other)).find(({ peerURLs }) => peerURLs[0] === peerUrl);
    t.strictSame(
      { ...learner, ID: '' },
      { ID: '', name: '', peerURLs: [peerUrl], clientURLs: [], isLearner: true },
    );
    const ID = learner?.ID;
    t.match(await first.call('MemberPromote', { ID }), {
      error: /^FAILED_PRECONDITION.*in sync with leader$/,
    });

    const list = cluster.map((member) => `${member.name || name}=${member.peerURLs[0]}`);
    server.group = [`--initial-cluster=${list}`, '--initial-cluster-state=existing'];
    lab.start(name);
    const promoted = await until(
      'the promotion',
      () => succeed(first, 'MemberPromote', { ID }),
      120_000,
      200,
    );
    t.has(
      membersOf(promoted).find((member) => member.ID === ID),
      { name, isLearner: false },
    );
    await lab.serving(lab.ids);
    const own = clientOf(name);
    const isKnown = async () =>
      ((await succeed(own, 'Status', {}))['header'] as Fields)['member_id'] === ID;
    await until('the status has the number of the member', isKnown);
  }

  const ID = (await listAt('s3')).find(({ name }) => name === 's2')?.ID;
  const left = await until('the removal', () => succeed(first, 'MemberRemove', { ID }));
  t.same(
    membersOf(left).map(({ name }) => name),
    ['s1', 's3'],
  );
  t.match(await first.call('MemberRemove', { ID }), { error: /^NOT_FOUND.*: member not found$/ });

  // A join that has failed before its server started.
  const { member } = await succeed(first, 'MemberAdd', { peerURLs: ['https://127.0.0.1:1'] });
  await succeed(first, 'MemberRemove', { ID: (member as Member).ID });
  t.same(
    (await listAt('s3')).map(({ name }) => name),
    ['s1', 's3'],
  );
  t.match(await first.call('MemberAdd', { peerURLs: ['unix://a:1'] }), {
    error: /member URLs are invalid/,
  });
});

t.test('the promotion of a drained learner names the drain, and its remedy works', async (t) => {
  const lab = await planLab(t, { count: 1, founding: '--initial-cluster' });
  await lab.launch();
  const installer = new EtcdClient(lab.named('s1').grpc);
  t.teardown(() => installer.close());
  const server = await lab.addServer('s2');
  const request = { peerURLs: [`http://${lab.peer('s2')}`], isLearner: true };
  const { member } = await until('the addition', () => succeed(installer, 'MemberAdd', request));
  const { ID } = member as Member;
  const list = ['s1', 's2'].map((id) => `${id}=http://${lab.peer(id)}`);
  server.group = [`--initial-cluster=${list}`, '--initial-cluster-state=existing'];
  lab.start('s2');
  await lab.logs('s2', /until `etcdctl member promote` has run/);

  const operator = lab.client({ endpoints: [lab.named('s1').grpc] });
  await operator.drainMember('s2');
  const { error } = await installer.call('MemberPromote', { ID });
  t.match(error, 's2 is drained');
  t.match(error, `keychaindb chain add s2 ${lab.peer('s2')}`);

  await operator.addMember('s2', lab.peer('s2'));
  await until('the promotion', () => succeed(installer, 'MemberPromote', { ID }));
  await lab.serving(lab.ids);
});
