import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { Lab } from '../../tools/lab/processes/cluster.js';
import { needs, programPath } from '../support/programs.js';

/*
 * etcd's Go client keeps 50 watches on one stream through cuts, kills, pauses and compactions (R29, R30). KEYCHAINDB_WATCH_SECONDS sets
 * the duration. With KEYCHAINDB_WATCH_FAULTS=0 the servers are left alone, and their memory must stay flat: give this half an hour.
 */

const seconds = Number(process.env['KEYCHAINDB_WATCH_SECONDS'] ?? 300);
const hasFaults = process.env['KEYCHAINDB_WATCH_FAULTS'] !== '0';
const source = fileURLToPath(new URL('../../../tools/lab/clients/clientv3/', import.meta.url));
const timeout = (seconds + 300) * 1_000;
t.setTimeout(timeout);

/** Pauses a server in even rounds, and kills one in odd rounds. */
async function injectFault(lab: Lab, round: number): Promise<void> {
  const ids = lab.of('proxy').map(({ id }) => id);
  const id = ids[round % ids.length] ?? '';
  if (round % 2 === 0) {
    lab.signal(id, 'SIGSTOP');
    await sleep(2_000);
    lab.signal(id, 'SIGCONT');
  } else {
    await lab.kill(id);
    lab.start(id);
  }
  await lab.serving(ids, 60_000);
}

function residentKib(lab: Lab): readonly number[] {
  const pids = lab.of('proxy').map(({ pid }) => pid);
  return String(execFileSync('ps', ['-o', 'rss=', '-p', pids.join()]))
    .trim()
    .split(/\s+/)
    .map(Number);
}

/** The median of one server in a quarter of the samples. */
function medianIn(
  samples: readonly (readonly number[])[],
  server: number,
  quarter: number,
): number {
  const part = samples.slice((quarter * samples.length) / 4, ((quarter + 1) * samples.length) / 4);
  return part.map((sample) => sample[server] ?? 0).sort((a, b) => a - b)[part.length >> 1] ?? 0;
}

t.test('no event is lost or repeated', { ...needs('go'), timeout }, async (t) => {
  const lab = await Lab.start({ servers: 3, env: { KEYCHAINDB_AUTH_TOKEN_TTL: '10s' } });
  t.teardown(() => lab.stop());
  const program = join(lab.dir, 'watches');
  execFileSync(programPath('go'), ['build', '-o', program, './watches'], { cwd: source });
  const endpoints = lab.of('proxy').map(({ grpc }) => grpc);
  const client = spawn(program, [`${seconds}`, ...endpoints]);
  t.teardown(() => void client.kill());
  let output = '';
  for (const stream of [client.stdout, client.stderr]) {
    stream.on('data', (chunk) => {
      output += chunk;
    });
  }
  const closed = once(client, 'close');
  await Promise.race([once(client.stdout, 'data'), closed]);
  const samples: (readonly number[])[] = [];
  const until = performance.now() + seconds * 1_000 - 8_000;
  for (
    let round = 0;
    performance.now() < until && (client.exitCode ?? client.signalCode) === null;
    round += 1
  ) {
    await Promise.race([sleep(4_000), closed]);
    if (hasFaults) await injectFault(lab, round);
    else samples.push(residentKib(lab));
  }
  const [code] = await closed;
  t.equal(code, 0, output.replaceAll('\n', '; '));
  t.match(output, /^[1-9]\d+ events, [1-9]\d+ compactions$/m);
  for (const server of samples[0]?.keys() ?? []) {
    const quarters = [0, 1, 2, 3].map((quarter) => medianIn(samples, server, quarter));
    // The first quarter warms the server up.
    const [, second = 0, , last = 0] = quarters;
    t.ok(last < 1.1 * second, `resident KiB by quarter: ${quarters.join(' ')}`);
  }
});
