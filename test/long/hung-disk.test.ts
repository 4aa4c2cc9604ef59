import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { Lab } from '../../tools/lab/processes/cluster.js';
import { needs } from '../support/programs.js';

const timeout = 180_000;
t.setTimeout(timeout);

t.test(
  'a process whose sync hangs for a minute exits',
  { ...needs('strace'), timeout },
  async (t) => {
    const lab = await Lab.start({ nodes: 1, coordinators: 1 });
    t.teardown(() => lab.stop());
    const inject = 'inject=fsync,fdatasync:delay_enter=90s';
    const traced = ['-f', '-o/dev/null', '-etrace=fsync,fdatasync', '-e', inject];
    const strace = spawn('strace', [...traced, '-p', `${lab.named('node-1').pid}`]);
    t.teardown(() => void strace.kill('SIGKILL'));
    // strace says when it has attached.
    await once(strace.stderr, 'data');

    const failure = await lab
      .client()
      .put('key', 'value')
      .catch((error: unknown) => error);
    t.has(failure, { reason: 'OUTCOME_UNKNOWN' });
    await lab.gone('node-1');
    t.match(readFileSync(join(lab.dir, 'node-1.log'), 'utf8'), /has not ended for a minute/);

    lab.start('node-1');
    await t.resolves(lab.client({ timeoutMs: 30_000 }).put('key', 'value'), 'a restart serves');
  },
);
