/*
 * The members change while one server copies the data over a slow link. A majority has the data all the time, and must take writes
 * without waiting for the copy. These events use KeychainDB's commands, so no day of etcd has them.
 */

import { setTimeout } from 'node:timers/promises';
import { MemberState } from '../../../../src/gen/keychaindb/v1/coordinator.js';
import { everyoneIn } from '../../../../src/model/view.js';
import { until } from '../../base/until.js';
import { servingIds } from '../../processes/cluster.js';
import type { Run } from '../run/run.js';
import type { DayEvent } from './days.js';
import { settle } from './forgetful-disks.js';
import { command } from './mistakes.js';

/** A copy of these 16 MiB takes over two minutes. */
const values: readonly number[] = Array(256).fill(64 << 10);
const megabits = 1;
/** Milliseconds in which a step must succeed beside the copy. */
const stepMs = 30_000;
/** Milliseconds for which the name of a restarted server still points to its old address. */
const undialledMs = 8_000;
/** A node copies while it waits, and one of an older release in the place behind the tail. */
const copying: readonly MemberState[] = [MemberState.WAITING, MemberState.SYNCING];

export const slowCopies: Readonly<Record<string, DayEvent>> = {
  // A server that has never had the data must not raise the number of copies that a write needs.
  'kill-during-first-copy': async ({ run, minority }) => {
    await fill(run);
    const copier = await run.addServer();
    await duringCopy(run, copier, async () => {
      await run.stop(minority, 'SIGKILL');
      await expectWrites(run, copier);
      await run.start(minority);
    });
  },
  // The server that copies has kept its store, and has missed the writes.
  'restart-during-copy': async ({ run, order, random }) => {
    const [copier = '', restarted = ''] = order;
    const dialers = order.flatMap((id) => (id === restarted ? [] : [[id, restarted] as const]));
    await settle(run);
    await run.stop([copier], 'SIGTERM');
    await run.witness.putMany(restarted, values, run.healMs);
    await duringCopy(run, copier, async () => {
      await setTimeout(random.between(2_000, 5_000));
      await run.stop([restarted], 'SIGKILL');
      await run.network.drop(dialers, { toPort: Number(run.lab.peer(restarted).split(':')[1]) });
      await run.start([restarted]);
      await setTimeout(undialledMs);
      await run.network.drop([]);
      await expectWrites(run, copier);
    });
  },
  'add-during-copy': ({ run, order: [copier = ''] }) =>
    duringNewCopy(run, copier, () => addBeside(run, copier)),
  // The cluster grows first, so that it keeps its size. The removed server may be the one that copies.
  'remove-during-copy': async ({ run, order: [copier = '', other = ''], random }) => {
    const removed = random.pick([copier, other]);
    await settle(run);
    await run.start([await run.addServer()]);
    await duringNewCopy(run, copier, async () => {
      await remove(run, removed);
      await expectWrites(run, copier);
    });
  },
  'replace-during-copy': ({ run, order: [copier = '', replaced = ''] }) =>
    duringNewCopy(run, copier, async () => {
      if (!(await addBeside(run, copier))) return;
      await remove(run, replaced);
      await expectWrites(run, copier);
    }),
};

async function fill(run: Run): Promise<void> {
  await settle(run);
  if (run.report.counts.has('large stores')) return;
  await run.witness.putMany(run.entrances[0] ?? '', values, run.healMs);
  run.report.count('large stores');
}

async function duringNewCopy(
  run: Run,
  copier: string,
  work: () => Promise<unknown>,
): Promise<void> {
  await fill(run);
  await run.replaceDisk(copier);
  await duringCopy(run, copier, work);
}

/** Starts a server that lacks the data, and does the work while it copies. */
async function duringCopy(run: Run, copier: string, work: () => Promise<unknown>): Promise<void> {
  await run.network.limit(copier, megabits);
  await run.start([copier]);
  await run.lab.until(`${copier} copies`, (view) =>
    everyoneIn(view).some(({ id, state }) => id === copier && copying.includes(state)),
  );
  await expectWrites(run, copier);
  await work();
  await run.network.unlimit();
  await settle(run);
}

/** False: it has not happened in time, which fails the run. Rejects if the copy has ended, since the step then shows nothing. */
async function expectBeside(
  run: Run,
  copier: string,
  what: string,
  poll: () => Promise<unknown>,
): Promise<boolean> {
  const isSo = await until(what, poll, stepMs, 250).then(
    () => true,
    () => false,
  );
  run.report.expect(isSo, `not within ${stepMs} ms beside the copy of ${copier}: ${what}`);
  if (isSo) run.say(`beside the copy of ${copier}: ${what}`);
  else await run.sayProblems(run.entrances.filter((id) => id !== copier).slice(0, 1));
  if (await isServing(run, copier)) throw new Error(`the copy of ${copier} has ended too early`);
  return isSo;
}

async function isServing({ lab }: Run, id: string): Promise<boolean> {
  return servingIds(await lab.until('a view', () => true)).includes(id);
}

function expectWrites(run: Run, copier: string): Promise<boolean> {
  const others = run.entrances.filter((id) => id !== copier);
  const write = (): Promise<unknown> => Promise.all(others.map((id) => run.witness.put(id)));
  return expectBeside(run, copier, `${others} take writes`, write);
}

/** False: the new server, whose link is fast, does not serve in time. */
async function addBeside(run: Run, copier: string): Promise<boolean> {
  const id = await run.addServer();
  await run.start([id]);
  await expectWrites(run, copier);
  return expectBeside(run, copier, `${id} serves`, () => isServing(run, id));
}

async function remove(run: Run, id: string): Promise<void> {
  const { lab } = run;
  run.ignored.add(id);
  const endpoints = run.entrances.map((each) => lab.named(each).grpc).join();
  await run.eventually(`${id} is removed`, () =>
    command(run, 'member', 'remove', id, '--endpoints', endpoints),
  );
  await run.stop([id], 'SIGTERM');
  lab.forget(id);
  lab.list();
}
