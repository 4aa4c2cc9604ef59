/* R42: `compact --erase` on real servers with an archive. */
import { randomBytes } from 'node:crypto';
import { cpSync, existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { until } from '../../tools/lab/base/until.js';
import { runCommand } from '../support/commands.js';
import { patientFlags, planLab } from '../support/labs.js';

t.setTimeout(600_000);

const lab = await planLab(t, {});
const archive = join(lab.dir, 'archive');
for (const server of lab.processes)
  server.flags = [...patientFlags, `--archive=${archive}`, '--archive-plain'];
await lab.launch();
await lab.serving(lab.ids);
const client = lab.client({ timeoutMs: 60_000 });

const run = (...words: readonly string[]) =>
  runCommand(words, {
    cwd: lab.dir,
    env: { KEYCHAINDB_ENDPOINTS: lab.named('s1').grpc, KEYCHAINDB_TIMEOUT: '60s' },
  });

/** The directories with a file that has these bytes. Random bytes stay as they are in a compressed table. */
function holders(secret: Buffer): readonly string[] {
  const has = (file: string): boolean => {
    try {
      return readFileSync(file).includes(secret.subarray(0, 24));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return false;
      throw error;
    }
  };
  const dirs = {
    archive,
    ...Object.fromEntries(lab.processes.map(({ id, dataDir }) => [id, dataDir])),
  };
  return Object.entries(dirs).flatMap(([name, dir]) => {
    const files = readdirSync(dir, { recursive: true, withFileTypes: true }).filter(
      (each) => each.isFile() && each.name !== 'reserve',
    );
    return files.some((file) => has(join(file.parentPath, file.name))) ? name : [];
  });
}

async function stored(key: string, bytes: number): Promise<Buffer> {
  const secret = randomBytes(bytes);
  await client.put(key, secret);
  await until(
    'every directory has the secret',
    () => holders(secret).length === 1 + lab.ids.length,
  );
  return secret;
}

const timelines = (): string[] =>
  readdirSync(join(archive, 'v1')).filter((name) => name !== 'newest');

await t.test(
  'values that were replaced in the newest revision go, however they are stored',
  async (t) => {
    const sizes = { 'in its block': 30, 'in a table': 600, 'in a blob file': 100_000 };
    const secrets = await Promise.all(
      Object.entries(sizes).map(([key, bytes]) => stored(key, bytes)),
    );
    const kept = await stored('kept', 100_000);
    t.equal((await run('archive', 'snapshot')).code, 0);
    const { revision } = await client.txn({
      success: Object.keys(sizes).map((put) => ({ put, value: 'new' })),
    });
    t.match(await run('compact', `${revision}`, '--erase'), { code: 0, stdout: 'are erased' });
    t.same(secrets.flatMap(holders), []);
    t.equal(holders(kept).length, 4);
    t.same((await run('history', 'in its block', '-o', 'json')).stdout.match(/"value":"[^"]*"/g), [
      '"value":"bmV3"',
    ]);
    t.match(await run('archive', 'verify', archive, '--compare'), { code: 0 });
  },
);

await t.test('under writes, later history stays, and the archive goes on', async (t) => {
  let isOver = false;
  const writers = Array.from({ length: 16 }, async (_, at) => {
    while (!isOver) await client.put(`busy/${at}`, randomBytes(2_000));
  });
  const secret = randomBytes(30);
  // They share a block.
  const [, { revision }] = await Promise.all([
    client.put('secret', secret),
    client.delete('secret'),
    client.put('next', ''),
  ]);
  const later = await client.put('later', 'first');
  await client.put('later', 'second');
  const erased = await run('compact', `${revision}`, '--erase');
  isOver = true;
  await Promise.all(writers);
  t.match(erased, { code: 0 });
  t.same(holders(secret), []);
  t.equal(
    `${Buffer.from((await client.get('later', { revision: later.revision }))?.value ?? [])}`,
    'first',
  );
  t.match(await run('archive', 'verify', archive, '--compare'), { code: 0 });
  const report = await lab.status('s1', ({ archive }) => archive?.lagMs === 0);
  t.same(report.problems, []);
});

await t.test('it names a server that is down, and succeeds after its return', async (t) => {
  const secret = await stored('secret', 600);
  await lab.kill('s2');
  const { revision } = await client.delete('secret');
  t.match(await run('compact', `${revision}`, '--erase'), {
    code: 6,
    stdout: /may be left.*\ns2: .*\n$/,
  });
  t.same(holders(secret), ['s2']);
  await lab.launch('s2');
  await lab.serving(lab.ids);
  t.match(await run('compact', `${revision}`, '--erase'), { code: 0 });
  t.same(holders(secret), []);
});

await t.test(
  'a restored cluster deletes the timeline that it replaced, and names any other',
  async (t) => {
    const secret = await stored('secret', 600);
    const [former = ''] = timelines();
    for (const { id, dataDir } of lab.processes) {
      await lab.kill(id);
      rmSync(dataDir, { recursive: true });
    }
    const { dataDir } = lab.named('s1');
    t.match(
      await run(
        'archive',
        'restore',
        archive,
        '--id=s1',
        `--data-dir=${dataDir}`,
        `--peer-listen=${lab.peer('s1')}`,
      ),
      { code: 0 },
    );
    await lab.launch();
    const restored = lab.client({ timeoutMs: 60_000 });
    const { revision } = await restored.delete('secret');
    await until('the new timeline has begun', () => timelines().length === 2);
    await lab.status('s1', ({ healthy }) => healthy);
    const foreign = join(archive, 'v1/abcd-1');
    cpSync(join(archive, 'v1', former, 'log'), join(foreign, 'log'), { recursive: true });
    t.match(await run('compact', `${revision}`, '--erase'), {
      code: 6,
      stdout: 'timeline abcd-1 may belong to another cluster',
    });
    t.notOk(timelines().includes(former));
    t.ok(existsSync(join(foreign, 'log')));
    rmSync(foreign, { recursive: true });
    t.match(await run('compact', `${revision}`, '--erase'), { code: 0 });
    t.same(holders(secret), []);
  },
);
