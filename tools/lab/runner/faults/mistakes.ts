/* An operator errs, and then follows the manual. These events use KeychainDB's commands, so no day of etcd has them. */

import { execFile } from 'node:child_process';
import { cp, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { promisify } from 'node:util';
import type { StatusReport } from '../../../../src/api/status/report.js';
import { main } from '../../processes/cluster.js';
import type { Run } from '../run/run.js';
import type { DayEvent } from './days.js';

/** Milliseconds in which an empty server would found a cluster. */
const foundingMs = 5_000;

export const mistakes: Readonly<Record<string, DayEvent>> = {
  'restore-everywhere': async ({ run, order }) => {
    const { lab } = run;
    const file = join(lab.dir, 'backup');
    await run.healthy();
    // A later write would be lost by the operator's own command.
    await run.witness.stop();
    await command(run, 'snapshot', 'save', file, '--endpoints', lab.addresses('server').join());
    await run.stop(order, 'SIGKILL');
    for (const id of order) {
      await lab.wipe(id);
      await command(
        run,
        'snapshot',
        'restore',
        file,
        '--data-dir',
        lab.named(id).dataDir,
        '--id',
        id,
        '--peer-listen',
        lab.peer(id),
      );
      await run.start([id]);
    }
    await run.healthy();
  },
  'recover-wrong-side': async ({ run, order: [one = '', ...others], random }) => {
    await run.healthy();
    // Its client stops: the operator will give up this side.
    run.ignored.add(one);
    await whileCutOff(run, one, async () => {
      await recover(run, one);
      const before = run.witness.acknowledged.size + run.lab.ids.length;
      await run.eventually(
        'the others take writes',
        async () => run.witness.acknowledged.size > before,
      );
    });
    const restarted = others.slice(random.int(others.length));
    await run.stop(restarted, 'SIGTERM');
    await run.start(restarted);
    for (const id of run.lab.ids) {
      await run.eventually(`${id} reports the split`, async () => {
        const { healthy, problems } = await run.lab.json<StatusReport>(id, '/v1/status');
        return !healthy && problems.some(({ kind }) => kind === 'cluster-split');
      });
    }
    await run.replaceDisk(one);
    await run.start([one]);
    await run.healthy();
  },
  'outdated-list': async ({ run, order: [one = ''] }) => {
    const server = run.lab.named(one);
    const { argv } = server;
    await run.healthy();
    await run.replaceDisk(one);
    server.argv = [...argv, `--cluster=${one}=${run.lab.peer(one)}`];
    await run.start([one]);
    await setTimeout(foundingMs);
    await whileCutOff(run, one, () => setTimeout(foundingMs));
    await run.stop([one], 'SIGTERM');
    server.argv = argv;
    await run.start([one]);
    await run.healthy();
  },
  'forgotten-mounts': async ({ run, order: [one = '', ...others] }) => {
    const unmounted = others.slice(0, 2);
    await run.healthy();
    for (const id of unmounted) {
      await run.stop([id], 'SIGTERM');
      await rename(run.lab.named(id).dataDir, savedDisk(run, id));
      await run.start([id]);
      await run.healthy();
    }
    await returnToSavedDisks(run, unmounted);
    if (2 * unmounted.length > run.lab.ids.length) await recover(run, one);
    await run.healthy();
  },
  'rolled-back': async ({ run, order: [one = ''] }) => {
    await run.healthy();
    await run.stop([one], 'SIGKILL');
    await cp(run.lab.named(one).dataDir, savedDisk(run, one), { recursive: true });
    await run.start([one]);
    await run.healthy();
    await returnToSavedDisks(run, [one]);
    await run.healthy();
  },
};

function savedDisk({ lab }: Run, id: string): string {
  return `${lab.named(id).dataDir}.saved`;
}

async function returnToSavedDisks(run: Run, ids: readonly string[]): Promise<void> {
  await run.stop(ids, 'SIGKILL');
  for (const id of ids) {
    await run.lab.wipe(id);
    await rename(savedDisk(run, id), run.lab.named(id).dataDir);
  }
  await run.start(ids);
}

async function whileCutOff(
  { lab, network }: Run,
  one: string,
  work: () => Promise<void>,
): Promise<void> {
  const others = lab.ids.filter((id) => id !== one);
  for (const id of others) await Promise.all([network.cut(one, id), network.cut(id, one)]);
  await work();
  for (const id of others) await Promise.all([network.heal(one, id), network.heal(id, one)]);
}

function recover(run: Run, id: string): Promise<void> {
  return command(run, 'recover', '--yes', '--no-backup', '--endpoints', run.lab.named(id).grpc);
}

export async function command(run: Run, ...words: readonly string[]): Promise<void> {
  run.say(`keychaindb ${words.join(' ')}`);
  await promisify(execFile)(process.execPath, [main, ...words]);
}
