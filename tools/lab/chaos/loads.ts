import { once } from 'node:events';
import { request } from 'node:http';
import { text } from 'node:stream/consumers';
import { atCleanup } from '../../bench/programs.js';
import { buildGoProgram, commands } from '../clients/commands.js';
import { contradictionsOf } from '../clients/contradictions.js';
import { Load as ClientLoad } from '../clients/load.js';
import { pause } from '../processes/faults.js';
import { Load, type Store } from '../processes/load.js';
import { LockContest } from '../processes/lock-contest.js';
import { RangesAmidWrites } from '../processes/ranges-amid-writes.js';
import type { Found } from '../processes/recorder.js';
import { flags } from './flags.js';
import { mixedLoad } from './mixed-load.js';
import type { Run, RunningLoad } from './run.js';

/** Of an open loop: requests a second, and the timeout of each. */
export interface Pace {
  readonly reads: number;
  readonly writes: number;
  readonly timeoutMs?: number;
}

export const loads = {
  mixed: mixedLoad,
  steady(run, pace) {
    run.clients.push(run.lab.client(pace), run.lab.client(pace));
    return openLoop(run, run.clients, pace);
  },
  http(run, pace) {
    const addresses = run.lab.of('proxy').map(({ http }) => http);
    return openLoop(run, [overHttp(addresses), overHttp(addresses.toReversed())], pace);
  },
  ranges,
  locks,
  clients,
} satisfies Record<string, (run: Run, pace: Pace) => Promise<RunningLoad>>;

/** No request may fail, and no read may be stale. */
async function openLoop(run: Run, clients: readonly Store[], pace: Pace): Promise<RunningLoad> {
  const load = new Load({
    clients,
    readsPerSecond: flags.reads ?? pace.reads,
    writesPerSecond: flags.writes ?? pace.writes,
    recorder: run.recorder,
  });
  await load.prepare();
  load.start();
  run.meter = load;
  return {
    work: () => pause(1_500),
    async stop() {
      const { reads, writes, staleReads, failedReads, failedWrites } = await load.stop();
      run.problems.push(...staleReads, ...failedReads, ...failedWrites);
      return `${reads} reads, ${writes} writes, ${load.failures} failed or stale, longest ${run.recorder.longestMs} ms`;
    },
  };
}

/** A client without retries, with a connection for each request. It tries the next address only if it has sent nothing. */
function overHttp(addresses: readonly string[]): Store {
  const headers = { 'content-type': 'application/octet-stream' };
  const send = async (method: string, key: string, body?: string): Promise<Found> => {
    for (const address of addresses) {
      const options = { method, headers, agent: false, signal: AbortSignal.timeout(10_000) };
      const sent = request(`http://${address}/v1/keys/${key}`, options).end(body);
      const [response] = await once(sent, 'response').catch((error: NodeJS.ErrnoException) => {
        if (error.code === 'ECONNREFUSED' || !sent.socket?.bytesWritten) return [];
        throw error;
      });
      if (response === undefined) continue;
      const json = await text(response);
      if (response.statusCode !== 200) throw new Error(`${response.statusCode} ${json}`);
      const { value = '', revision, served } = JSON.parse(json);
      return { value: Buffer.from(value, 'base64'), revision: Number(revision), served };
    }
    throw new Error('no proxy takes a connection');
  };
  return { get: (key) => send('GET', key), put: (key, value) => send('PUT', key, value) };
}

async function ranges(run: Run): Promise<RunningLoad> {
  const { lab, random, say } = run;
  const load = new RangesAmidWrites({ lab, random: random.fork(), say, sizes: flags.sizes });
  await load.start();
  return {
    work: () => load.pages(flags.between),
    async stop() {
      const report = await load.stop();
      for (const [size, count] of report.ranges) say(`${count} ranges of ${size} keys`);
      run.problems.push(...report.findings.map((finding) => JSON.stringify(finding)));
      run.expect(report.unbalanced === 0, `${report.unbalanced} ranges have a wrong sum`);
      return `${report.pages} pages, ${report.failedRanges} unfinished ranges, ${report.answeredWrites} transactions`;
    },
  };
}

async function locks(run: Run): Promise<RunningLoad> {
  const contest = new LockContest({
    lab: run.lab,
    say: run.say,
    processes: 5,
    clientsOfProcess: 4,
    ttlSeconds: flags.ttl,
  });
  atCleanup(() => contest.killAll());
  return {
    work: () => contest.round(flags.between),
    async stop() {
      for (let round = 0; round < (flags.rounds ?? 1); round += 1) {
        await run.step('a holder is killed', () => contest.killHolder());
        await run.step('a holder sleeps past its lease', () => contest.pauseHolder());
      }
      const { count, overlaps, reversals, guardedWrites, refusals } = await contest.end();
      run.problems.push(...overlaps, ...reversals);
      run.expect(refusals > 0, 'no write of a former holder was refused');
      return `${count} holders, ${guardedWrites} guarded writes, ${refusals} refused after the lock was lost`;
    },
  };
}

/** Leaves out the clients that are not installed. */
async function clients({ lab, say, problems }: Run): Promise<RunningLoad> {
  const names = flags.only ?? Object.keys(commands);
  if (names.includes('clientv3')) buildGoProgram();
  const endpoints = lab.of('proxy').map(({ grpc }) => grpc);
  const running: ClientLoad[] = [];
  for (const name of names) {
    const command = commands[name]?.() ?? 'there is no such client';
    if (typeof command === 'string') say(`without ${name}: ${command}`);
    else running.push(new ClientLoad(command, endpoints));
  }
  if (running.length === 0) throw new Error('no client runs');
  atCleanup(() => Promise.all(running.map((load) => load.stop())));
  return {
    work: () => Promise.all(running.map((load) => load.works(flags.between))),
    async stop() {
      await Promise.all(running.map((load) => load.rest()));
      problems.push(...(await contradictionsOf(running, lab.client({ timeoutMs: 30_000 }))));
      for (const { name, puts, events, holdings, errors } of running) {
        say(`${name}: ${puts.length} puts, ${events.length} events, ${holdings.length} locks held`);
        for (const [text, count] of errors) say(`  failed ${count} times: ${text}`);
      }
      return running.map(({ name }) => name).join(', ');
    },
  };
}
