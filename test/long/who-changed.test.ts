import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { Agent } from 'node:http';
import { basename, join } from 'node:path';
import { createInterface } from 'node:readline';
import t from 'tap';
import { until } from '../../tools/lab/base/until.js';
import { main } from '../../tools/lab/processes/cluster.js';
import { lines } from '../log-tools/support.js';
import { ask } from '../support/asking.js';
import { type Ran, runCommand } from '../support/commands.js';
import { startLab } from '../support/labs.js';

/* The commands that name authors, on the log of a real server with large entries, and on its archive. */

const lab = await startLab(t, { servers: 1, hasArchive: true });
const client = lab.client();
const { grpc: address, dataDir } = lab.named('server-1');
const [node, archive] = [join(dataDir, 'node'), join(lab.dir, 'archive')];
const asClient = ['--endpoints', address, '--timeout', '60s'];
const run = (words: string): Promise<Ran> =>
  runCommand([...words.split(' '), ...(words.startsWith('log') ? [] : asClient)]);
const other = '127.0.0.22';

async function txnOfOther(...success: readonly object[]): Promise<number> {
  const request = {
    method: 'POST',
    body: JSON.stringify({ success }),
    headers: { 'content-type': 'application/json' },
  };
  const { text } = await ask(address, '/v1/txn', {
    ...request,
    agent: new Agent({ localAddress: other }),
  });
  return Number(JSON.parse(text).revision);
}

// The archived log has nothing from before the first snapshot.
await lab.status('server-1', (status) => Number(status.archive?.revision) >= 1);
const { id: lease } = await client.leases.grant(600);
for (let part = 0; part < 12; part += 1) {
  const keys = Array.from({ length: 100 }, (_, at) => `big/${1_000 + 100 * part + at}`);
  await client.txn({ success: keys.map((put) => ({ put, value: put })) });
}
await client.put('app/leased', 'held', { lease });
const { revision: good } = await client.put('app/mode', 'first');
const time = new Date().toISOString();
await until('the clock goes on', async () => Date.now() > Date.parse(time));
await client.put('app/mode', 'second');
const bad = await txnOfOther(
  { delete: { key: 'app/absent' } },
  { put: { key: 'app/mode', valueText: 'bad' } },
);
const dropped = await txnOfOther({ deleteRange: { prefix: 'big/' } });
const { revision: revoked } = await client.leases.revoke(lease);
const { revision: newest } = await client.put('big/1000', 'again');
await lab.status('server-1', (status) => Number(status.archive?.revision) >= newest);
await until(
  'the node has stored its commits',
  async () => (await run(`log replay ${node} --revision ${newest}`)).code === 0,
  60_000,
);

for (const source of [node, archive]) {
  const revisionsOf = async (words: string) =>
    lines((await run(`log ${words} -o json`)).stdout).map(({ revision }) => revision);

  t.test(
    `the log tools select by writes, authors and revisions: ${basename(source)}`,
    async (t) => {
      t.same(await revisionsOf(`dump ${source} --type delete`), [dropped, revoked]);
      t.same(await revisionsOf(`dump ${source} --type put --by ${other}`), [bad]);
      const both = `--by nobody --by ${other} --key app/mode --prefix big/2`;
      t.same(await revisionsOf(`dump ${source} ${both}`), [bad, dropped]);
      t.same(await revisionsOf(`dump ${source} --from-revision ${bad} --to-revision ${dropped}`), [
        bad,
        dropped,
      ]);
      t.match(
        (await run(`log dump ${source} --revision ${dropped}`)).stdout,
        / \[big\/ big0\) +deletes 1,200 keys +127\.0\.0\.22 /,
      );
      t.match(
        (await run(`log dump ${source} --revision 2`)).stdout,
        / big\/1000 … big\/1099 +puts 100 keys /,
      );
      const each = lines(
        (await run(`log dump ${source} --type delete --prefix big/21 --writes -o json`)).stdout,
      );
      t.equal(each.length, 100);
      t.match(each[0], {
        revision: dropped,
        type: 'delete',
        key: 'big/2100',
        author: { address: other },
      });
      t.same(await revisionsOf(`history ${source} big/1001`), [2, dropped]);
      t.equal(
        (await run(`log history ${source} big/never`)).code,
        3,
        'a range deletes no absent key',
      );
    },
  );

  t.test(`a replay ends at a revision or a time: ${basename(source)}`, async (t) => {
    t.match(
      (await run(`log replay ${source} --to-time ${time} --key app/mode`)).stdout,
      new RegExp(`revision ${good},.*\nfirst `),
    );
    const { stdout } = await run(`log replay ${source} --to-revision ${bad} --key app/mode --step`);
    t.match(stdout, /second \(version 2\) {2}⇒ {2}bad \(version 3\)\n.*\nbad /);
    t.match(await run(`log replay ${source} --to-revision 999`), {
      code: 3,
      stderr: /revision 999 is/,
    });
  });
}

t.test('bisect searches between revisions, and a coordinator has none', async (t) => {
  const check = ['--check', '! grep -q bad', '--prefix', 'app/mode', '-o', 'json'];
  const between = ['--from-revision', `${good}`, '--to-revision', `${dropped}`];
  const { stdout } = await runCommand(['log', 'bisect', node, ...check, ...between]);
  t.match(JSON.parse(stdout), {
    revision: bad,
    author: { address: other },
    before: { value: 'second' },
  });
  t.match(await run(`log dump ${join(dataDir, 'coordinator')} --by bob`), {
    stderr: /--by: this is a coordinator's log/,
  });
});

t.test('watch --authors is an audit feed', async (t) => {
  const words = ['watch', 'app/mode', '--revision', `${bad}`, '--authors', ...asClient];
  for (const [format, line] of [
    ['table', /^\d+ +20\S+Z {2}127\.0\.0\.22 +app\/mode {2}bad$/],
    ['json', /"time":"20\S+Z","author":{"address":"127.0.0.22"}/],
  ] as const) {
    const watch = spawn(process.execPath, [main, ...words, '-o', format]);
    t.teardown(() => void watch.kill('SIGKILL'));
    t.match((await once(createInterface({ input: watch.stdout }), 'line'))[0], line);
  }
});

t.test('undo --by gives the same plan from history and from the archive', async (t) => {
  const undo = `undo --prefix= --by ${other} --to-revision ${good}`;
  const before = await run(`${undo} -o json`);
  const steps = lines(before.stdout);
  t.match(steps[0], {
    action: 'change',
    value: btoa('second'),
    revision: `${bad}`,
    author: { address: other },
  });
  t.match(steps.at(-1), {
    action: 'keep',
    key: btoa('big/1000'),
    author: { address: '127.0.0.1' },
  });
  t.match(
    before.stderr,
    /by 127\.0\.0\.22 \(1,200\)\n.*1,199 to create, 1 to change, 0 to delete; 1 kept/,
  );
  t.match(await run('undo --prefix app/ --by bbo'), {
    code: 3,
    stdout: /^$/,
    stderr: /no change since revision 1 is by bbo; the last changes are by .*127\.0\.0\.22 \(1\)/,
  });

  await client.compact(dropped);
  t.match(await run(`${undo} -o json`), {
    stdout: before.stdout,
    stderr: `reading the archive ${archive}`,
  });
  const { stdout } = await run('history big/1000');
  t.match(
    stdout,
    new RegExp(
      `\n${newest} .* again\n${dropped} .* ${other} +deleted\n2 .* 127.0.0.1 +big/1000\n$`,
    ),
  );
  t.match(await run(`${undo} --archive ${archive} --apply`), { code: 0, stderr: /1,200 restored/ });
  t.equal(`${(await client.get('app/mode'))?.value}`, 'second');
  t.equal(`${(await client.get('big/1000'))?.value}`, 'again');
});

t.test('a transaction that only reads takes no log entry', async (t) => {
  const lastIndex = async (): Promise<number> => {
    const { revision } = await client.put('mark', '');
    let index = 0;
    await until('the entry is stored', async () => {
      index = Number(
        lines((await run(`log dump ${node} --revision ${revision} -o json`)).stdout)[0]?.['index'],
      );
      return index > 0;
    });
    return index;
  };
  const from = await lastIndex();
  const { results } = await client.txn({ success: [{ get: 'app/mode' }, { get: 'big/1000' }] });
  t.same(
    results.map(({ object }) => `${object?.value}`),
    ['second', 'again'],
  );
  await txnOfOther({ get: { key: 'app/mode' } });
  const between = `--from ${from} --until ${await lastIndex()}`;
  t.equal((await run(`log dump ${node} --type txn ${between} -o json`)).stdout, '');

  for (const key of ['large/a', 'large/b', 'large/c']) await client.put(key, 'x'.repeat(1_200_000));
  const large = await client.txn({ success: [{ range: { prefix: 'large/' } }] });
  t.equal(large.results[0]?.range?.entries.length, 3, 'also one that a node would defer is whole');
});
