/* Processes are killed, stopped and restarted. */
import { spawn } from 'node:child_process';
import { availableParallelism } from 'node:os';
import { freeAddresses } from '../../../src/net/socket/free-ports.js';
import { atCleanup } from '../../bench/programs.js';
import { until } from '../base/until.js';
import { servingIds } from '../processes/cluster.js';
import { pause } from '../processes/faults.js';
import { memberAt } from '../processes/kill-in-turn.js';
import type { Run } from './run.js';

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
}

/** Stops each node for a moment, beside processes that take all of the CPU. Each node must keep its place. */
export async function stall(run: Run): Promise<void> {
  const { lab } = run;
  const before = await lab.client().members();
  const spinners = Array.from({ length: 2 * availableParallelism() }, () =>
    spawn(process.execPath, ['-e', 'for (;;);'], { stdio: 'ignore' }),
  );
  const endSpinners = (): unknown => spinners.map((spinner) => spinner.kill('SIGKILL'));
  atCleanup(endSpinners);
  for (const id of servingIds(before)) {
    await run.step(`${id} is stopped`, async () => {
      lab.signal(id, 'SIGSTOP');
      await pause(stallMs);
      lab.signal(id, 'SIGCONT');
    });
  }
  endSpinners();
  const { epoch } = await lab.until('a view', () => true);
  run.expect(epoch === before.epoch, `${epoch - before.epoch} changes of the chain`);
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
