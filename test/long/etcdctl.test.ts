import { type ChildProcess, execFile, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import t from 'tap';
import { Lab } from '../../tools/lab/processes/cluster.js';

/* etcdctl, the program in the variable ETCDCTL or in the PATH, works with three servers. */

const program = process.env['ETCDCTL'] || 'etcdctl';
const env = { ...process.env, ETCDCTL_API: '3' };
const version = /etcdctl version: (\S+)/.exec(
  spawnSync(program, ['version'], { env, encoding: 'utf8' }).stdout ?? '',
)?.[1];

if (version === undefined) {
  t.pass('etcdctl works with three servers', { skip: 'needs etcdctl' });
} else {
  const lab = await Lab.start({ servers: 3 });
  t.teardown(() => lab.stop());
  const addresses = lab.of('proxy').map(({ grpc }) => grpc);
  const endpoints = `--endpoints=${addresses.join()}`;

  /** Resolves with the output, and rejects with the error output. */
  const run = (args: readonly string[], input = ''): Promise<string> =>
    new Promise((resolve, reject) => {
      const child = execFile(program, [endpoints, ...args], { env }, (error, stdout, stderr) =>
        error === null ? resolve(stdout.trimEnd()) : reject(new Error(stderr)),
      );
      child.stdin?.end(input);
    });
  const words = async (line: string): Promise<string> => run(line.split(' '));

  /** Starts a command that goes on until it is interrupted, and gives its first lines. */
  const begin = async (args: readonly string[], count: number): Promise<Begun> => {
    const child = spawn(program, [endpoints, ...args], {
      env,
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    t.teardown(() => child.kill('SIGKILL'));
    const lines: string[] = [];
    if (count === 0) return { child, lines };
    for await (const line of createInterface({ input: child.stdout })) {
      if (lines.push(line) === count) break;
    }
    return { child, lines };
  };
  const interrupted = async ({ child }: Begun): Promise<void> => {
    const ended = once(child, 'exit');
    child.kill('SIGINT');
    await ended;
  };
  /** The revision of the data. */
  const newest = async (): Promise<number> =>
    JSON.parse(await words('get absent -w json')).header.revision;

  t.test(`etcdctl ${version} puts, gets and deletes keys`, async (t) => {
    t.equal(await words('put a/1 one'), 'OK');
    await words('put a/2 two');
    t.equal(await words('get a/1'), 'a/1\none');
    t.equal(await words('get --prefix a/ --keys-only --order DESCEND'), 'a/2\n\na/1');
    t.equal(await words('get a/1 a/2 --print-value-only'), 'one');
    t.equal(await words('del --prefix a/ --prev-kv'), '2\na/1\none\na/2\ntwo');
    t.equal(await words('get --prefix a/'), '');
  });

  t.test('a transaction', async (t) => {
    await words('put t 1');
    const request = 'value("t") = "1"\n\nput t 2\nget t\n\nget t\n\n';
    t.equal(await run(['txn'], request), 'SUCCESS\n\nOK\n\nt\n2');
    t.equal(await run(['txn'], request), 'FAILURE\n\nt\n2');
  });

  t.test('a watch from a past revision, and the end of that revision', async (t) => {
    const revision = (await newest()) + 1;
    await words('put w 1');
    await words('del w');
    const watch = await begin(['watch', 'w', '--rev', `${revision}`, '--prev-kv'], 7);
    t.same(watch.lines, ['PUT', 'w', '1', 'DELETE', 'w', '1', 'w']);
    await interrupted(watch);
    t.equal(await words(`get w --rev ${revision}`), 'w\n1');
    t.match(await words(`compact ${revision + 1}`), /^compacted revision/);
    await t.rejects(words(`get w --rev ${revision}`), /required revision has been compacted/);
  });

  t.test('a lease', async (t) => {
    const [, id = ''] =
      /^lease (\w+) granted with TTL\(60s\)/.exec(await words('lease grant 60')) ?? [];
    await words(`put leased 1 --lease ${id}`);
    t.match(await words('lease list'), id);
    t.match(await words(`lease timetolive ${id} --keys`), /remaining\(\d+s\), .*\[leased\]/);
    t.match(await words(`lease keep-alive --once ${id}`), /keepalived with TTL\(60\)/);
    t.match(await words(`lease revoke ${id}`), /revoked/);
    t.equal(await words('get leased'), '');
  });

  t.test('a lock, and an election', async (t) => {
    t.equal(await words('lock mutex echo held'), 'held');
    const leader = await begin(['elect', 'office', 'me'], 2);
    t.equal(leader.lines[1], 'me');
    const listener = await begin(['elect', '--listen', 'office'], 2);
    t.equal(listener.lines[1], 'me');
    await interrupted(listener);
    await interrupted(leader);
    t.equal(await words('get --prefix office'), '', 'the leader resigned');
  });

  t.test('a mirror gets old and new keys', async (t) => {
    await words('put m/old 1');
    const revision = (await newest()) + 1;
    const flags = ['--prefix', 'm/', '--dest-prefix', 'copy/'];
    const mirror = await begin(['make-mirror', ...flags, addresses[0] ?? ''], 0);
    const copies = ['watch', '--prefix', 'copy/', '--rev', `${revision}`];
    await interrupted(await begin(copies, 3));
    await words('put m/new 2');
    const { lines, ...copied } = await begin(copies, 6);
    t.same(lines, ['PUT', 'copy/old', '1', 'PUT', 'copy/new', '2']);
    await interrupted({ lines, ...copied });
    await interrupted(mirror);
  });

  t.test('the state of the servers', async (t) => {
    const status = JSON.parse(await words('endpoint status -w json')) as readonly {
      Status: { header: { member_id: number }; leader: number };
    }[];
    t.equal(status.length, 3);
    const leaders = status.filter(({ Status }) => Status.header.member_id === Status.leader);
    t.equal(leaders.length, 1, 'one server is the leader');
    await words('endpoint health');
    await words('endpoint hashkv');
    await words('defrag');
    t.equal(await words('alarm list'), '');
    t.match(await words('member list'), /, started, /);
  });
}

interface Begun {
  readonly child: ChildProcess;
  readonly lines: readonly string[];
}
