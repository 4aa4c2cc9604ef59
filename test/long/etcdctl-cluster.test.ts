import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import t from 'tap';
import { statusOf } from '../../src/backup/snapshot-file.js';
import { Lab } from '../../tools/lab/processes/cluster.js';
import { needs, programPath } from '../support/programs.js';

t.test('etcdctl finds all servers from one endpoint', needs('etcdctl'), async (t) => {
  const lab = await Lab.start({ servers: 3 });
  t.teardown(() => lab.stop());
  const [first, second, third] = lab.of('proxy');
  if (!first || !second || !third) throw new Error('three servers were expected');
  /** The output as rows of fields. */
  const etcdctl = async (line: string, at = first.grpc): Promise<readonly string[][]> => {
    const args = [`--endpoints=${at}`, ...line.split(' ')];
    const { stdout } = await promisify(execFile)(programPath('etcdctl'), args);
    return stdout
      .trimEnd()
      .split('\n')
      .map((row) => row.split(', '));
  };
  const urls = [first, second, third].map(({ grpc }) => `http://${grpc}`);
  const members = await etcdctl('member list');
  t.same(members.map((row) => row[4]).sort(), urls.toSorted());
  t.same(await etcdctl('member list', third.grpc), members, 'each server has the same list');

  const empty = await etcdctl('endpoint hashkv');
  await etcdctl('put a b');
  const hashes = await etcdctl('endpoint hashkv --cluster');
  t.equal(hashes.length, 3);
  t.equal(new Set(hashes.map(([, hash]) => hash)).size, 1, 'equal data has equal hashes');
  t.not(hashes[0]?.[1], empty[0]?.[1]);
  t.equal((await etcdctl('defrag --cluster')).length, 3);

  const leaders = async (): Promise<readonly string[][]> =>
    (await etcdctl('endpoint status --cluster')).filter((row) => row[8] === 'true');
  const [[headUrl, headId] = []] = await leaders();
  const target = members.find(([id]) => id !== headId)?.[0];
  await etcdctl(`move-leader ${target}`, headUrl);
  t.same(
    (await leaders()).map(([, id]) => id),
    [target],
  );

  const file = join(lab.dir, 'backup.db');
  await etcdctl(`snapshot save ${file}`);
  t.match(await statusOf(file), { keys: 1, revision: 2 }, 'etcdctl has saved a backup');
  t.match(await metricsOf(first.grpc), /^etcd_server_has_leader\{.*\} 1$/m);

  await lab.kill(third.id);
  const unhealthy = new RegExp(`${third.grpc} is unhealthy`);
  await t.rejects(etcdctl('endpoint health --cluster --command-timeout=2s'), unhealthy);
  await lab.kill(second.id);
  t.same(await etcdctl('member list'), members, 'the list needs no majority');
  t.equal((await etcdctl('endpoint hashkv'))[0]?.[1], hashes[0]?.[1], 'nor does the hash');
  // The last server believes in the head until its read lease expires.
  const until = performance.now() + 20_000;
  let status = '';
  while (!status.includes('no leader') && performance.now() < until) {
    status = (await etcdctl('endpoint status')).join();
  }
  t.match(status, /etcdserver: no leader/);
  t.match(await metricsOf(first.grpc), /^etcd_server_has_leader\{.*\} 0$/m);
});

async function metricsOf(address: string): Promise<string> {
  return (await fetch(`http://${address}/metrics`)).text();
}
