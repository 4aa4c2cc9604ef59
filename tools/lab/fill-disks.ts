/*
 * Fills and empties three servers on file systems of 150 MB, again and again, once while one is down. Then another program fills the disks, while the servers
 * run and while they are down. No process may exit, and no acknowledged write may be lost:
 * unshare -Urm node dist/tools/lab/fill-disks.js [--rounds 10] [--writers 8]
 */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { appendFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { storeBytes } from '../../src/log/engine/disk-space.js';
import { until } from './base/until.js';
import { Lab, type LabProcess } from './processes/cluster.js';
import { pause } from './processes/faults.js';
import { call, membersOf } from './processes/members.js';

const { values } = parseArgs({
  options: { rounds: { type: 'string', default: '10' }, writers: { type: 'string', default: '8' } },
});
const valueBytes = 256 << 10;
const all = { key: btoa('data/'), range_end: btoa('data0') };
const hashOf = (value: string): string => createHash('sha256').update(value).digest('hex');

/** By key, in base64: the hash of its value. */
const acknowledged = new Map<string, string>();
let keys = 0;

/** False: the write was refused for lack of space. */
async function put(server: LabProcess): Promise<boolean> {
  keys += 1;
  const pair = { key: btoa(`data/${keys}`), value: randomBytes(valueBytes).toString('base64') };
  try {
    await call(server, 'kv/put', pair);
  } catch (error) {
    assert.match(String(error), /database space exceeded/);
    return false;
  }
  acknowledged.set(pair.key, hashOf(pair.value));
  return true;
}

async function readAll(server: LabProcess): Promise<void> {
  type Range = { kvs?: { key: string; value: string }[] };
  const { kvs = [] } = await call<Range>(server, 'kv/range', { ...all, keys_only: true });
  assert.deepEqual(kvs.map(({ key }) => key).sort(), [...acknowledged.keys()].sort());
  for (const [key, hash] of acknowledged) {
    const { kvs: [found] = [] } = await call<Range>(server, 'kv/range', { key });
    assert.equal(hashOf(found?.value ?? ''), hash);
  }
}

async function empty(server: LabProcess): Promise<void> {
  const { header } = await call<{ header: { revision: string } }>(server, 'kv/deleterange', all);
  acknowledged.clear();
  await call(server, 'kv/compaction', { revision: header.revision });
}

/** Takes every free byte of each disk, as a runaway log does. */
function fillAsOther({ processes: servers }: Lab): void {
  for (const { dataDir } of servers) {
    assert.throws(() => {
      for (const zeros = Buffer.alloc(16 << 20); ; ) appendFileSync(join(dataDir, 'other'), zeros);
    }, /ENOSPC/);
  }
}

/** No deletion reaches a member that the chain does not admit for lack of room. */
async function emptyWithout(absent: LabProcess, cluster: Lab, server: LabProcess): Promise<void> {
  while (await put(server));
  await cluster.kill(absent.id);
  await until('the others go on', async () => (await membersOf(cluster)).length === 2);
  await empty(server);
  await until('writes resume', () => put(server));
  await cluster.launch(absent.id);
  await readAll(absent);
  console.log('a member that was down while the disks were emptied has returned');
}

async function run(cluster: Lab, server: LabProcess): Promise<void> {
  for (let round = 1; round <= Number(values.rounds); round += 1) {
    const writers = Array.from({ length: Number(values.writers) }, async () => {
      while (await put(server));
    });
    await Promise.all(writers);
    await cluster.status(server.id, ({ noSpace }) => noSpace !== '');
    await readAll(server);
    const mebibytes = (acknowledged.size * valueBytes) >> 20;
    await empty(server);
    const emptiedAt = performance.now();
    // A compaction ends the alarm at once if one more write fits. The space comes back a moment later.
    const isFreed = ({ dataDir }: LabProcess): boolean =>
      storeBytes(join(dataDir, 'node')) < 20 << 20;
    await until('the space is back', async () => cluster.processes.every(isFreed));
    await cluster.status(server.id, ({ healthy }) => healthy);
    const afterMs = Math.round(performance.now() - emptiedAt);
    console.log(
      `round ${round}: refused after ${mebibytes} MiB; healthy ${afterMs} ms after the compaction`,
    );
    assert.deepEqual(cluster.exited, []);
  }
  await emptyWithout(cluster.named('s3'), cluster, server);
  for (const isDown of [false, true]) {
    for (let i = 0; i < 20; i += 1) await until('writes resume', () => put(server));
    // The reserves grow once a second.
    await pause(3_000);
    if (isDown) await cluster.killAll();
    fillAsOther(cluster);
    if (isDown) await cluster.launch();
    await cluster.status(server.id, ({ noSpace }) => noSpace !== '');
    assert.equal(await put(server), false);
    await readAll(server);
    await empty(server);
    await pause(2_000);
    assert.deepEqual(cluster.exited, []);
    for (const { dataDir } of cluster.processes) rmSync(join(dataDir, 'other'));
    console.log(
      `another program filled the disks while the servers ${isDown ? 'were down' : 'ran'}: reads and deletions went on`,
    );
  }
  await until('writes resume', () => put(server));
}

const dir = mkdtempSync(join(tmpdir(), 'keychaindb-fill-'));
const mounts = ['s1', 's2', 's3'].map((id) => join(dir, id));
for (const mount of mounts) {
  mkdirSync(mount);
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=150m,mode=700', 'tmpfs', mount]);
}
const cluster = await Lab.found({ dir, flags: ['--compare-interval=5s'] });
try {
  assert(cluster.processes[0] !== undefined);
  await run(cluster, cluster.processes[0]);
} catch (error) {
  for (const mount of mounts) console.log(readFileSync(`${mount}.log`, 'utf8').slice(-1_500));
  throw error;
} finally {
  await cluster.stop();
  execFileSync('umount', mounts);
  rmSync(dir, { recursive: true, force: true });
}
