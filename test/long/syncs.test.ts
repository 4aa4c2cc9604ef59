import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { Lab } from '../../tools/lab/processes/cluster.js';
import { needs, programPath } from '../support/programs.js';

t.test('a sync lies between each write and its acknowledgment', needs('strace'), async (t) => {
  const lab = await Lab.start({ nodes: 1, coordinators: 1 });
  t.teardown(() => lab.stop());
  const client = lab.client();
  await client.put('warm', 'up');
  const { pid } = lab.named('node-1');
  const output = join(lab.dir, 'strace');
  const args = ['-f', '-ttt', '-T', '-e', 'trace=fdatasync,fsync', '-o', output, '-p', `${pid}`];
  const strace = spawn(programPath('strace'), args, { stdio: ['ignore', 'ignore', 'pipe'] });
  await once(strace.stderr, 'data');
  const times: { readonly sent: number; readonly answered: number }[] = [];
  for (let i = 0; i < 20; i += 1) {
    const sent = Date.now() / 1_000;
    await client.put(`synced/${i}`, 'value');
    times.push({ sent, answered: Date.now() / 1_000 });
  }
  strace.kill('SIGINT');
  await once(strace, 'exit');
  const syncs = syncsOf(await readFile(output, 'utf8'));
  for (const { sent, answered } of times) {
    // Clocks are read in whole milliseconds here, and in microseconds by strace.
    t.ok(syncs.some(({ began, ended }) => began >= sent - 0.001 && ended <= answered + 0.001));
  }
});

interface Sync {
  readonly began: number;
  readonly ended: number;
}

/** "PID SECONDS fdatasync(5) = 0 <0.000123>", or in two parts, unfinished and resumed. */
function syncsOf(text: string): readonly Sync[] {
  const open = new Map<string, number>();
  const syncs: Sync[] = [];
  for (const line of text.split('\n')) {
    const [, thread = '', at = '', rest = ''] = /^(\d+)\s+([\d.]+)\s+(.*)$/.exec(line) ?? [];
    const took = Number(/<([\d.]+)>$/.exec(rest)?.[1] ?? 'NaN');
    if (rest.includes('unfinished')) open.set(thread, Number(at));
    else if (rest.includes('resumed') && / = 0 /.test(rest)) {
      const began = open.get(thread);
      if (began !== undefined) syncs.push({ began, ended: Number(at) });
    } else if (/ = 0 /.test(rest)) syncs.push({ began: Number(at), ended: Number(at) + took });
  }
  return syncs;
}
