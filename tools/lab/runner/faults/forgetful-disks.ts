/*
 * Disks forget what they have synced. Such disks and the absent servers are a minority together, so each event begins and ends with
 * a complete chain.
 */
import { cp, rm } from 'node:fs/promises';
import { setTimeout } from 'node:timers/promises';
import type { Run } from '../run/run.js';
import type { DayEvent, Scene } from './days.js';

/** Writes that a disk forgets. */
const forgottenWrites = 20;
/** A store with so many keys takes seconds to open, and its server's coordinator votes meanwhile. */
const bulk = { transactions: 800, keysEach: 128 };
const preload = `--import=${new URL('shifted-clock.js', import.meta.url)}`;

export const forgetfulDisks: Readonly<Record<string, DayEvent>> = {
  'forgetful-disk': async (scene) => {
    const { run, minority } = scene;
    const [forgetful, absent] = await prepare(scene);
    await run.stop(minority, 'SIGKILL');
    await rollBack(run, forgetful);
    await run.start(forgetful);
    await recover(run, absent);
  },
  // The forgetful servers boot first.
  'forgetful-power-cut': async (scene) => {
    const { run, order, minority, random } = scene;
    await writeBulk(run, order.at(-1) ?? '');
    const [forgetful, absent] = await prepare(scene);
    run.signal(order, 'SIGSTOP');
    await run.stop(order, 'SIGKILL');
    await rollBack(run, forgetful);
    await run.start(forgetful);
    await setTimeout(random.between(2_000, 10_000));
    await run.start(order.slice(minority.length));
    await recover(run, absent);
  },
  // A second revert starts the server from the same disk at the same time of its clock.
  reverted: async ({ run, order: [id = ''], random }) => {
    await settle(run);
    const server = run.lab.named(id);
    const savedAt = Date.now() - Number(server.env?.['LAB_CLOCK_BEHIND_MS'] ?? 0);
    await save(run, [id]);
    for (let reverts = 1 + random.int(2); reverts > 0; reverts -= 1) {
      await writeMore(run, id);
      await run.stop([id], 'SIGKILL');
      await rollBack(run, [id]);
      const behindMs = Date.now() - savedAt;
      run.say(`the clock of ${id} is ${behindMs} ms behind`);
      server.env = { NODE_OPTIONS: preload, LAB_CLOCK_BEHIND_MS: String(behindMs) };
      await run.start([id]);
      await settle(run);
    }
  },
};

export async function settle(run: Run): Promise<void> {
  await run.healthy();
  await run.chain();
}

/** Divides the minority into those that will forget the latest writes, and those that will be absent. */
async function prepare({ run, minority, random }: Scene): Promise<[string[], string[]]> {
  const count = 1 + random.int(minority.length);
  const forgetful = minority.slice(0, count);
  await settle(run);
  await save(run, forgetful);
  await writeMore(run, forgetful[0] ?? '');
  return [forgetful, minority.slice(count)];
}

/** The majority must have all writes before the absent servers return. */
async function recover(run: Run, absent: readonly string[]): Promise<void> {
  await run.witness.writeEverywhere();
  for (const id of run.entrances) await run.witness.verifyAt(id);
  if (absent.length > 0) await run.start(absent);
  await settle(run);
}

const copyOf = ({ lab }: Run, id: string): string => `${lab.named(id).dataDir}.earlier`;

/** A frozen server's files are those that a power cut would leave. */
async function save(run: Run, ids: readonly string[]): Promise<void> {
  for (const id of ids) {
    await rm(copyOf(run, id), { recursive: true, force: true });
    run.signal([id], 'SIGSTOP');
    await cp(run.lab.named(id).dataDir, copyOf(run, id), { recursive: true });
    run.signal([id], 'SIGCONT');
  }
  await run.chain();
}

async function rollBack(run: Run, ids: readonly string[]): Promise<void> {
  for (const id of ids) {
    run.say(`the disk of ${id} is rolled back`);
    await run.lab.wipe(id);
    await cp(copyOf(run, id), run.lab.named(id).dataDir, { recursive: true });
  }
}

async function writeMore(run: Run, id: string): Promise<void> {
  for (let count = 0; count < forgottenWrites; count += 1)
    await run.eventually(`${id} takes a write`, () => run.witness.put(id));
}

async function writeBulk(run: Run, id: string): Promise<void> {
  for (let at = 0; at < bulk.transactions; at += 1) {
    const success = Array.from({ length: bulk.keysEach }, (_, key) => ({
      request_put: { key: btoa(`bulk/${at}/${key}`) },
    }));
    await run.eventually(`${id} takes a write`, () => run.witness.call(id, 'kv/txn', { success }));
  }
}
