import { once } from 'node:events';
import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import t, { type Test } from 'tap';
import { systemClock } from '../../src/base/clock.js';
import { KeychainError, type Reason } from '../../src/base/errors.js';
import { clusterVerbs } from '../../src/client/cluster-verbs.js';
import { freeAddresses } from '../../src/net/socket/free-ports.js';
import type { ClusterVerbs } from '../../src/rpc/retry/cluster-verbs.js';
import { until } from '../../tools/lab/base/until.js';
import {
  type Lab,
  type LabProcess,
  main,
  type NewServer,
  servingIds,
} from '../../tools/lab/processes/cluster.js';
import { Load } from '../../tools/lab/processes/load.js';
import { runCommand, runProgram } from '../support/commands.js';
import { planLab, startLab } from '../support/labs.js';
import { refusal } from '../support/refusal.js';

const timeoutMs = 15_000;

/** Starts one more coordinator. @param group the flags that name its cluster */
async function startCoordinator(
  lab: Lab,
  id: string,
  group: readonly string[],
  given: Pick<NewServer, 'grpc'> = {},
): Promise<LabProcess> {
  const added = await lab.addRole('coordinator', id, { ...given, group });
  lab.start(id);
  return added;
}

/** Resolves with the reason in the last message of a process, when it has exited. */
async function exitReason(lab: Lab, id: string): Promise<string | undefined> {
  await until(`${id} exits`, () => !lab.isRunning(id));
  return lab
    .log(id)
    .match(/(?<="reason":")\w+/g)
    ?.at(-1);
}

function emptyDirFlags(lab: Lab): readonly string[] {
  return ['--data-dir', mkdtempSync(join(lab.dir, 'empty-'))];
}

function verbsAt(t: Test, addresses: readonly string[]): ClusterVerbs {
  const verbs = clusterVerbs({ addresses, clock: systemClock });
  t.teardown(() => verbs.close());
  return verbs;
}

/** Asks again if the outcome is unknown, e.g. because the leader died: a change that was made already succeeds. */
async function asked<T>(change: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await change();
    } catch (error) {
      const isUnknown = error instanceof KeychainError && error.reason === 'OUTCOME_UNKNOWN';
      if (!isUnknown || attempt === 5) throw error;
    }
  }
}

/** Resolves when every coordinator says that the group is these, all of them with a vote. */
async function untilGroup(verbs: ClusterVerbs, ids: readonly string[]): Promise<void> {
  const wanted = [...ids].sort().join();
  await until(`the coordinators are ${wanted}`, async () => {
    const { coordinators } = await verbs.status(timeoutMs);
    const voting = coordinators.filter((c) => !c.learner && c.answered).map((c) => c.id);
    if (voting.sort().join() === wanted && coordinators.length === ids.length) return true;
    throw new Error(coordinators.map((c) => `${c.id}:${c.learner ? 'learner' : c.role}`).join());
  });
}

/** The serving nodes that a proxy names, after these coordinators have taken out node-1. */
async function servingWithoutNode1(lab: Lab, coordinators: readonly string[]): Promise<string> {
  const direct = lab.client({ endpoints: coordinators });
  await until('node-1 is out', async () => !servingIds(await direct.members()).includes('node-1'));
  // Any order will do, after a while: on a starved machine a node may lose its place, and comes back behind the other.
  const throughProxy = lab.client();
  const serving = async (): Promise<string> =>
    [...servingIds(await throughProxy.members())].sort().join();
  await until('the others serve', async () => (await serving()) === 'node-2,node-3');
  return serving();
}

t.test(
  'the coordinators become five, move to new addresses and folders, and are three again',
  async (t) => {
    const lab = await startLab(t);
    const load = new Load({ clients: [lab.client()], readsPerSecond: 200, writesPerSecond: 50 });
    await load.prepare();
    load.start();
    t.teardown(() => load.stop());
    const first = ['--join', lab.addresses('coordinator').join()];
    const verbs = verbsAt(t, lab.addresses('proxy'));
    const [fourth, fifth] = [
      await startCoordinator(lab, 'coordinator-4', first),
      await startCoordinator(lab, 'coordinator-5', first),
    ];
    const old = ['coordinator-1', 'coordinator-2', 'coordinator-3'];
    await untilGroup(verbs, [...old, fourth.id, fifth.id]);

    // The leader is removed first, and still answers the request.
    const { leader } = await verbs.status(timeoutMs);
    const named = old.includes(leader) ? leader : (old[0] ?? '');
    await asked(() => verbs.transferLeadership(named, timeoutMs));
    await asked(() => verbs.removeFromCluster(named, timeoutMs));
    await asked(() => verbs.removeFromCluster(named, timeoutMs));
    const [second = '', third = ''] = old.filter((id) => id !== named);
    await asked(() => verbs.removeFromCluster(second, timeoutMs));
    await untilGroup(verbs, [third, fourth.id, fifth.id]);
    const sixth = await startCoordinator(lab, 'coordinator-6', ['--join', fourth.grpc]);
    await untilGroup(verbs, [third, fourth.id, fifth.id, sixth.id]);
    await asked(() => verbs.removeFromCluster(third, timeoutMs));
    await untilGroup(verbs, [fourth.id, fifth.id, sixth.id]);

    const refuses = (change: () => Promise<unknown>, reason: Reason) =>
      t.rejects(asked(change), refusal(reason));
    const [unused = ''] = await freeAddresses(1);
    const joinAs = (id: string, address = unused) => verbs.joinCluster(id, address, timeoutMs);
    await refuses(() => joinAs(second), 'MEMBER_REMOVED');
    await refuses(() => joinAs(fifth.id), 'MEMBER_EXISTS');
    await refuses(() => joinAs('coordinator-7', sixth.grpc), 'ADDRESS_IN_USE');
    await refuses(() => verbs.removeFromCluster('nobody', timeoutMs), 'MEMBER_NOT_FOUND');
    await refuses(() => verbs.transferLeadership('nobody', timeoutMs), 'MEMBER_NOT_FOUND');

    // Nodes and proxies have followed the group: the chain changes without any of the old coordinators.
    await lab.kill('node-1');
    const present = [fourth.grpc, fifth.grpc, sixth.grpc];
    t.equal(await servingWithoutNode1(lab, present), 'node-2,node-3');

    // One of three may go, not two.
    await lab.kill(sixth.id);
    await refuses(() => verbs.removeFromCluster(fifth.id, 3_000), 'LAST_MAJORITY');
    await asked(() => verbs.removeFromCluster(sixth.id, timeoutMs));
    await untilGroup(verbs, [fourth.id, fifth.id]);
    const report = await load.stop();
    t.same(report.failedReads, []);
    t.same(report.failedWrites, []);
    t.same(report.staleReads, []);
  },
);

t.test('a coordinator that is removed while it is down says so when it comes back', async (t) => {
  const lab = await startLab(t, { nodes: 1 });
  const verbs = verbsAt(t, lab.addresses('proxy'));
  const fourth = await startCoordinator(lab, 'coordinator-4', ['--join', lab.peer('proxy-1')]);
  await untilGroup(
    verbs,
    lab.of('coordinator').map(({ id }) => id),
  );
  lab.signal(fourth.id, 'SIGSTOP');
  await asked(() => verbs.removeFromCluster(fourth.id, timeoutMs));
  lab.signal(fourth.id, 'SIGCONT');
  t.equal(await exitReason(lab, fourth.id), 'MEMBER_REMOVED');
});

t.test('a coordinator whose folder is gone does not vote again under its old id', async (t) => {
  const lab = await startLab(t, { nodes: 1 });
  const verbs = verbsAt(t, lab.addresses('proxy'));
  const ids = lab.of('coordinator').map(({ id }) => id);
  const fourth = await startCoordinator(lab, 'coordinator-4', ['--join', lab.peer('proxy-1')]);
  await untilGroup(verbs, [...ids, fourth.id]);
  // Take the leader: the next leader has nothing from this coordinator, and would feed it as a new one.
  const { leader } = await verbs.status(timeoutMs);
  const lost = lab.named(ids.includes(leader) ? leader : 'coordinator-1');
  await lab.kill(lost.id);
  await lab.kill(fourth.id);
  for (const { id, argv, group = [] } of [lost, fourth]) {
    const again = await runProgram([...argv, ...group, ...emptyDirFlags(lab)]);
    t.equal(again.code, 1, id);
    t.match(again.stderr, /MEMBER_EXISTS: .*cluster remove/, id);
  }
});

t.test('a coordinator that lost its folder in a power cut of all takes no part', async (t) => {
  const lab = await startLab(t, { nodes: 1 });
  const ids = lab.of('coordinator').map(({ id }) => id);
  for (const id of ids) await lab.kill(id);
  const [lost = '', ...others] = ids;
  // No coordinator answers, so this one waits. The others know it by their logs: they have not heard of it since they started.
  const flags = emptyDirFlags(lab);
  lab.named(lost).flags = flags;
  await once(lab.start(lost), 'message');
  for (const id of others) lab.start(id);
  t.equal(await exitReason(lab, lost), 'MEMBER_EXISTS');
  const verbs = verbsAt(t, lab.addresses('proxy'));
  await until('the coordinators have caught up', async () => {
    const { leader } = await verbs.status(timeoutMs);
    return others.includes(leader);
  });
  // If it is started again while the others run, it does not begin at all.
  const again = await runProgram([...lab.named(lost).argv, ...flags]);
  t.match(again, { code: 1, stderr: /MEMBER_EXISTS: .*cluster remove/ });
});

t.test('a new group begins without one of its three founders, which comes later', async (t) => {
  const lab = await planLab(t, { count: 0 });
  for (const id of ['c1', 'c2', 'c3']) await lab.addRole('coordinator', id, {});
  const group = ['--initial-cluster', lab.ids.map((id) => `${id}=${lab.peer(id)}`).join()];
  for (const founder of lab.processes) founder.group = group;
  for (const id of ['c1', 'c2']) lab.start(id);
  const verbs = verbsAt(t, [lab.peer('c1'), lab.peer('c2')]);
  await until('a leader', async () => (await verbs.status(timeoutMs)).leader !== '');
  const child = lab.start('c3');
  await untilGroup(verbs, ['c1', 'c2', 'c3']);
  t.equal(child.exitCode, null);
});

t.test('a coordinator that was down past the kept log comes back by a snapshot', async (t) => {
  process.env['KEYCHAINDB_SNAPSHOT_ENTRIES'] = '20';
  process.env['KEYCHAINDB_KEPT_ENTRIES'] = '2';
  const lab = await startLab(t, { nodes: 1 });
  const verbs = verbsAt(t, lab.addresses('proxy'));
  const { leader } = await verbs.status(timeoutMs);
  const down = lab.of('coordinator').find(({ id }) => id !== leader);
  t.ok(down);
  const id = down?.id ?? '';
  const before = (await verbs.status(timeoutMs)).coordinators.find((c) => c.id === id);
  await lab.kill(id);
  for (let i = 0; i < 40; i += 1) {
    const spare = { id: 'spare', address: '127.0.0.1:1', spare: true, expectedEpoch: 0 };
    await verbs.addMember(spare, timeoutMs);
    await verbs.removeMember({ id: 'spare', expectedEpoch: 0 }, timeoutMs);
  }
  lab.start(id);
  await untilGroup(
    verbs,
    lab.of('coordinator').map((c) => c.id),
  );
  await until(`${id} has a newer snapshot`, async () => {
    const own = (await verbs.status(timeoutMs)).coordinators.find((c) => c.id === id);
    return own?.answered === true && own.lag === 0 && own.snapshot > (before?.last ?? 0);
  });
  // The new coordinator shows the same as the others, once it has heard the nodes.
  const [own, others] = [lab.client({ endpoints: [down?.grpc ?? ''] }), lab.client()];
  await until('the coordinators have caught up', async () =>
    isDeepStrictEqual(await own.members(), await others.members()),
  );
});

t.test(
  'after a majority is lost for ever one coordinator begins anew from a snapshot',
  async (t) => {
    const lab = await startLab(t);
    const anew = await planLab(t, { count: 0 });
    const { dir } = anew;
    const client = lab.client();
    await client.put('key', 'value');
    const saved = join(dir, 'saved');
    const run = (...args: readonly string[]) => runCommand(['cluster', ...args]);
    const save = () => run('snapshot', saved, '--endpoints', lab.peer('proxy-1'));
    t.equal((await save()).code, 0);
    t.match(await save(), { code: 2, stderr: /exist/ });
    const [first] = lab.of('coordinator');
    for (const { id } of lab.of('coordinator')) await lab.kill(id);
    const listen = first?.grpc ?? '';
    const restore = (from: string, id: string, ...more: readonly string[]) => {
      const to = ['--id', id, '--listen', listen, '--data-dir', join(dir, id)];
      return run('restore', '--from', from, ...to, ...more);
    };
    t.match(await restore(saved, 'c9'), { code: 2, stderr: /--lossy/ });
    t.match(await restore(saved, 'coordinator-2', '--lossy'), {
      code: 1,
      stderr: /MEMBER_REMOVED/,
    });
    t.match(await restore(main, 'c9', '--lossy'), {
      code: 2,
      stderr: /no snapshot of coordinators/,
    });
    const [node] = lab.of('node');
    t.match(await restore(node?.dataDir ?? '', 'c7', '--lossy'), { code: 0, stderr: /Start it/ });
    t.match(await restore(dir, 'c9', '--lossy'), { code: 2, stderr: /it has no store/ });
    // The folder of a remaining coordinator gives the same state as the saved snapshot.
    t.match(await restore(first?.dataDir ?? '', 'c8', '--lossy'), { code: 0, stderr: /Start it/ });
    t.match(await restore(saved, 'c9', '--lossy'), { code: 0, stderr: /Start it/ });
    t.match(await restore(saved, 'c9', '--lossy'), { code: 2, stderr: /not empty/ });
    await startCoordinator(anew, 'c9', ['--initial-cluster', `c9=${listen}`], { grpc: listen });
    // Nodes and proxy find the new coordinator at the old address; the chain changes again, and has lost nothing.
    const direct = lab.client({ endpoints: [listen] });
    await until('all nodes serve', async () => servingIds(await direct.members()).length === 3);
    await lab.kill('node-2');
    await until(
      'node-2 is out',
      async () => !servingIds(await direct.members()).includes('node-2'),
    );
    t.equal(Buffer.from((await client.get('key'))?.value ?? []).toString(), 'value');
    await client.put('key', 'newer');
  },
);

t.test(
  'what is asked through a proxy is not done by another cluster that got an address of its own',
  async (t) => {
    const lab = await startLab(t, { nodes: 1 });
    const [{ grpc = '', http = '' } = {}] = lab.of('proxy');
    const own = verbsAt(t, [grpc]);
    const { members } = await own.status(timeoutMs);
    const ids = lab.of('coordinator').map(({ id }) => id);
    for (const id of ids) await lab.kill(id);
    // Another cluster gets the address of the last coordinator.
    const [first = '', second = '', last = ''] = ids;
    const { grpc: address } = lab.named(last);
    const group = ['--initial-cluster', `other=${address}`];
    await startCoordinator(lab, 'other', group, { grpc: address });
    const theirs = verbsAt(t, [address]);
    await until('it answers', async () => (await theirs.members(timeoutMs)).epoch >= 0);

    const stray = { id: 'stray', address: '127.0.0.1:1', spare: true, expectedEpoch: 0 };
    const change = (path: string, body: object) =>
      fetch(`http://${http}${path}`, {
        method: 'POST',
        headers: { 'content-type': 'application/json', 'x-keychaindb-timeout': '1s' },
        body: JSON.stringify(body),
      });
    for (const answer of [
      await change('/v1/chain/members', stray),
      await change('/v1/cluster/members', { id: 'c9', address: '127.0.0.1:1' }),
    ]) {
      t.equal(answer.status, 503);
      t.match(await answer.text(), /NO_LEADER/);
    }
    await t.rejects(own.addMember(stray, 2_000), { name: 'KeychainError' });
    await t.rejects(own.status(1_000), refusal('NO_LEADER'));

    // With two of its own coordinators the proxy's cluster obeys the proxy, and no other cluster does.
    for (const id of [first, second]) lab.start(id);
    await until('a leader', async () => (await own.status(timeoutMs)).leader !== '');
    await asked(() => own.addMember(stray, timeoutMs));
    t.match((await own.members(timeoutMs)).others, [{ id: 'stray' }]);
    t.same((await own.status(timeoutMs)).members, members);
    t.same((await theirs.members(timeoutMs)).others, []);
    t.same(Object.keys((await theirs.status(timeoutMs)).members), ['other']);
  },
);
