import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import t, { type Test } from 'tap';
import { connect } from '../../src/client/client.js';
import { until } from '../../tools/lab/base/until.js';
import { Lab, main } from '../../tools/lab/processes/cluster.js';
import { filesOf } from '../../tools/lab/processes/command-lines.js';
import { needsHistory, previousMain } from '../support/release-builds.js';

/* R35 on real processes. */

const timeoutMs = 30_000;

async function allVote(t: Test, lab: Lab, what: string): Promise<void> {
  const client = lab.clientOf('s1');
  await until(what, async () => {
    const { coordinators } = await client.status();
    const voters = coordinators.flatMap((c) => (c.answered && !c.learner ? c.id : `no ${c.id}`));
    if (voters.sort().join() === 's1,s2,s3') return true;
    throw new Error(voters.join());
  });
  await t.resolves(lab.ready(), what);
}

async function isAliveAndUnready(t: Test, lab: Lab, id: string, why: RegExp): Promise<void> {
  await lab.logs(id, why);
  await until(`${id} is alive`, async () => (await lab.fetch(id, '/livez')).ok);
  for (const path of ['/readyz', '/v1/kv/key']) {
    const response = await lab.fetch(id, path);
    t.match([response.status, await response.text()], [503, why], path);
  }
}

async function removeMember(lab: Lab, id: string): Promise<void> {
  const { ca, cert, key } = filesOf(lab, 'root');
  const access = [`--cacert=${ca}`, `--cert=${cert}`, `--key=${key}`];
  const flags = [`--endpoints=${lab.named('s1').grpc}`, '--timeout=30s', ...access];
  await promisify(execFile)(process.execPath, [main, 'member', 'remove', id, ...flags]);
}

t.test('one command line serves a whole life, with TLS and users', async (t) => {
  const lab = await Lab.plan({ isSecure: true });
  t.teardown(() => lab.stop());
  lab.named('s3').flags = ['--workers=2'];
  lab.start('s1');
  await isAliveAndUnready(t, lab, 's1', /s1 waits: .*s3 at \S+ does not answer/);
  await lab.kill('s1', 'SIGTERM');
  await lab.launch();

  const { auth } = lab.client({ timeoutMs });
  await auth.addUser('root', 'a password');
  await auth.grantRole('root', 'root');
  await auth.enable();
  const tls = filesOf(lab, 'root');
  lab.tls = tls;
  const endpoints = lab.processes.map(({ grpc }) => grpc);
  const client = connect({ endpoints, tls, timeoutMs, user: 'root', password: 'a password' });
  t.teardown(() => client.close());
  const written: string[] = [];
  const write = async (key: string): Promise<void> => {
    await client.put(key, key);
    written.push(key);
  };

  await write('founded');
  await lab.wipe('s2');
  lab.start('s2');
  await write('one is empty');
  await allVote(t, lab, 'a lost disk');

  const [s2, s3] = [lab.named('s2'), lab.named('s3')];
  const [peer2, peer3] = [lab.peer('s2'), lab.peer('s3')];
  await Promise.all([lab.kill('s2'), lab.kill('s3', 'SIGINT')]);
  await lab.addServer('s2', { grpc: s2.grpc, peer: peer3 });
  await lab.addServer('s3', { grpc: s3.grpc, peer: peer2, flags: ['--workers=2'] });
  lab.list();
  await lab.launch('s2', 's3');
  await allVote(t, lab, 'swapped addresses');
  await write('swapped');

  await removeMember(lab, 's3');
  await isAliveAndUnready(t, lab, 's3', /s3: it was removed from the cluster/);
  await write('removed');
  await lab.kill('s3', 'SIGTERM');
  lab.start('s3');
  await client.addMember('s3', lab.peer('s3'));
  await allVote(t, lab, 'a removed server returns with its data');

  await lab.killAll();
  for (const { id, grpc } of [...lab.processes]) await lab.addServer(id, { grpc });
  await lab.addServer('r1', { flags: ['--spare'] });
  lab.list(['s1', 's2', 's3']);
  await lab.launch();
  await allVote(t, lab, 'new addresses, and a replica');
  await write('moved');
  for (const id of lab.ids) {
    const reader = lab.clientOf(id);
    const values = await Promise.all(written.map((key) => reader.get(key, { timeoutMs })));
    t.same(
      values.map((each) => Buffer.from(each?.value ?? []).toString()),
      written,
      id,
    );
  }
});

t.test(
  'a cluster of the previous release changes to --cluster, server by server',
  needsHistory,
  async (t) => {
    const old = previousMain();
    const lab = await Lab.plan({ program: old });
    t.teardown(() => lab.stop());
    const founders = lab.ids.map((id) => `${id}=${lab.peer(id)}`);
    for (const server of lab.processes) server.group = [`--initial-cluster=${founders}`];
    await lab.launch();
    await lab.client().put('key', 'value', { timeoutMs });
    lab.list();
    // An empty server is admitted only when no server of the previous release runs.
    for (const id of ['s3', 's2', 's1']) {
      await (id === 's1' ? lab.wipe(id) : lab.kill(id, 'SIGTERM'));
      lab.named(id).argv = lab.named(id).argv.map((word) => (word === old ? main : word));
      await lab.launch(id);
      await allVote(t, lab, `${id} has the new flag`);
    }
    t.ok(await lab.clientOf('s3').get('key', { local: true }));
  },
);

t.test('a list that cannot work is a usage error', async (t) => {
  const lab = await Lab.plan({ count: 1 });
  t.teardown(() => lab.stop());
  const own = lab.peer('s1');
  for (const [flags, stderr] of [
    [[`--cluster=s1=${own},s2=${own}`], /twice: each server needs an address of its own/],
    [['--cluster=s1=127.0.0.1:0'], /nobody can dial s1/],
    [[`--cluster=s1=${own}`, `--initial-cluster=s1=${own}`], /leave one of them out/],
  ] as const) {
    const args = [...lab.named('s1').argv.slice(1), ...flags];
    await t.rejects(promisify(execFile)(process.execPath, args), { code: 2, stderr });
  }
});
