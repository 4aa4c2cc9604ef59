/* Processes are killed, stopped and restarted. */
import { spawn } from 'node:child_process';
import { availableParallelism } from 'node:os';
import { setTimeout as pause } from 'node:timers/promises';
import { freeAddresses } from '../../../../src/net/socket/free-ports.js';
import { until } from '../../base/until.js';
import { memberAt } from '../../processes/kill-in-turn.js';
import type { Run } from '../run/run.js';

const stallMs = 600;

async function killAt(run: Run, place: string): Promise<string> {
  const chain = await run.chain();
  const victim = memberAt(place, chain);
  const { leader } = await run.lab.client().status();
  const name = `${victim} of ${chain.join(' ')}${victim === leader ? ', the leader,' : ''}`;
  await run.step(`${name} is killed and evicted`, async () => {
    await run.lab.kill(victim);
    await run.chain();
  });
  return victim;
}

function bringBack(run: Run, ids: readonly string[]): Promise<void> {
  for (const id of ids) run.lab.start(id);
  return run.step(`${ids.join(' ')} back`, () => run.chain());
}

export async function kill(run: Run, place: string): Promise<void> {
  await bringBack(run, [await killAt(run, place)]);
}

export async function killToLast(run: Run): Promise<void> {
  const victims: string[] = [];
  while (victims.length < run.lab.of('node').length - 1) victims.push(await killAt(run, 'tail'));
  await bringBack(run, victims);
}

/** Measures the time from the death of the Raft leader until another coordinator has changed the membership. */
export async function killLeader(run: Run): Promise<void> {
  const { lab } = run;
  const { leader } = await lab.client().status();
  const rest = lab.of('coordinator').filter(({ id }) => id !== leader);
  const client = lab.client({ endpoints: rest.map(({ grpc }) => grpc), timeoutMs: 10_000 });
  const { epoch } = await client.members();
  const [address = ''] = await freeAddresses(1);
  await lab.kill(leader);
  await run.step(`a change without ${leader}`, () => client.addMember(`absent-${epoch}`, address));
  await bringBack(run, [leader]);
  await lab.client({ endpoints: [lab.peer(leader)], timeoutMs: 60_000 }).status();
  await lab.client({ timeoutMs: run.healMs }).removeMember(`absent-${epoch}`);
}

/** Stops each node for a moment, beside processes that take all of the CPU. */
export async function stall(run: Run): Promise<void> {
  const { lab } = run;
  const spinners = Array.from({ length: 2 * availableParallelism() }, () =>
    spawn(process.execPath, ['-e', 'for (;;);'], { stdio: 'ignore' }),
  );
  const endSpinners = (): unknown => spinners.map((spinner) => spinner.kill('SIGKILL'));
  run.defer(endSpinners);
  for (const id of await run.chain()) {
    await run.step(`${id} is stopped`, async () => {
      lab.signal(id, 'SIGSTOP');
      await pause(stallMs);
      lab.signal(id, 'SIGCONT');
    });
  }
  endSpinners();
}

export function wait({ settings }: Run): Promise<void> {
  return pause(1_000 * (settings.seconds ?? 15));
}

/** Restarts the last server whenever it has been ready for 45 s, or for a third of a short run. */
export async function restartOften(run: Run): Promise<void> {
  const { lab, random, settings } = run;
  const durationMs = 1_000 * (settings.seconds ?? 60);
  const [endsAt, readyMs] = [performance.now() + durationMs, Math.min(45_000, durationMs / 3)];
  const id = lab.ids.at(-1) ?? '';
  do {
    await pause(readyMs);
    await run.stop([id], random.pick(['SIGKILL', 'SIGTERM'] as const));
    await lab.launch(id);
    run.report.count('restarts');
  } while (performance.now() + readyMs < endsAt);
  await pause(Math.max(0, endsAt - performance.now()));
}

export async function rollingRestart(run: Run): Promise<void> {
  const { lab } = run;
  for (const id of lab.ids) {
    await run.step(`${id} is restarted`, async () => {
      await lab.kill(id, 'SIGTERM');
      lab.start(id);
      await until(`${id} is ready`, async () => (await lab.fetch(id, '/readyz')).ok);
      await run.chain();
      await lab.status(lab.of('proxy')[0]?.id ?? '', ({ healthy }) => healthy);
    });
  }
}
