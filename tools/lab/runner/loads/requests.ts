import { once } from 'node:events';
import { request } from 'node:http';
import { text } from 'node:stream/consumers';
import { setTimeout as pause } from 'node:timers/promises';
import { buildGoProgram, commands } from '../../clients/commands.js';
import { contradictionsOf } from '../../clients/contradictions.js';
import { Load as ClientLoad } from '../../clients/load.js';
import { Load, type Store } from '../../processes/load.js';
import { LockContest } from '../../processes/lock-contest.js';
import { RangesAmidWrites } from '../../processes/ranges-amid-writes.js';
import type { Found } from '../../processes/recorder.js';
import type { Run, RunningLoad } from '../run/run.js';

/** Of an open loop: requests a second, and the timeout of each. */
export interface Pace {
  readonly reads: number;
  readonly writes: number;
  readonly timeoutMs?: number;
}

/** Pages, lock holders or puts between two faults. */
const betweenOf = ({ settings }: Run): number => settings.between ?? 10;

export function steady(run: Run, pace: Pace): Promise<RunningLoad> {
  return openLoop(run, [run.lab.client(pace), run.lab.client(pace)], pace);
}

export function http(run: Run, pace: Pace): Promise<RunningLoad> {
  const addresses = run.lab.of('proxy').map((proxy) => proxy.http);
  return openLoop(run, [overHttp(addresses), overHttp(addresses.toReversed())], pace);
}

/** No read may be stale. No request may fail either, but that is a limit: a starved machine misses deadlines. */
async function openLoop(run: Run, clients: readonly Store[], pace: Pace): Promise<RunningLoad> {
  const recorder = run.record();
  const load = new Load({
    clients,
    readsPerSecond: run.settings.reads ?? pace.reads,
    writesPerSecond: run.settings.writes ?? pace.writes,
    recorder,
  });
  await load.prepare();
  load.start();
  run.meter = load;
  return {
    work: () => pause(1_500),
    async stop() {
      const { reads, writes, staleReads, failedReads, failedWrites } = await load.stop();
      run.report.add('stale reads', ...staleReads);
      run.report.expect(reads > 0 && writes > 0, 'no read or no write was answered');
      run.report.add('slow', ...failedReads, ...failedWrites);
      return `${reads} reads, ${writes} writes, ${load.failures} failed or stale, longest ${recorder.longestMs} ms`;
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
      const { value = '', revision, createRevision, version, served } = JSON.parse(json);
      return {
        value: Buffer.from(value, 'base64'),
        revision: Number(revision),
        createRevision: Number(createRevision),
        version: Number(version),
        served,
      };
    }
    throw new Error('no proxy takes a connection');
  };
  return { get: (key) => send('GET', key), put: (key, value) => send('PUT', key, value) };
}

export async function ranges(run: Run): Promise<RunningLoad> {
  const { lab, random, say } = run;
  const { sizes = [10, 1_000, 100_000] } = run.settings;
  const load = new RangesAmidWrites({ lab, random: random.fork(), say, sizes });
  await load.start();
  return {
    work: () => load.pages(betweenOf(run)),
    async stop() {
      const report = await load.stop();
      for (const [size, count] of report.ranges) say(`${count} ranges of ${size} keys`);
      run.report.add('wrong answer', ...report.findings.map((finding) => JSON.stringify(finding)));
      run.report.expect(
        report.unbalanced === 0,
        `${report.unbalanced} ranges have a wrong sum`,
        'wrong answer',
      );
      return `${report.pages} pages, ${report.failedRanges} unfinished ranges, ${report.answeredWrites} transactions`;
    },
  };
}

export async function locks(run: Run): Promise<RunningLoad> {
  const contest = new LockContest({
    lab: run.lab,
    say: run.say,
    processes: 5,
    clientsOfProcess: 4,
    ttlSeconds: run.settings.ttl ?? 2,
  });
  run.defer(() => contest.killAll());
  return {
    work: () => contest.round(betweenOf(run)),
    async stop() {
      for (let round = 0; round < (run.settings.rounds ?? 1); round += 1) {
        await run.step('a holder is killed', () => contest.killHolder());
        await run.step('a holder sleeps past its lease', () => contest.pauseHolder());
      }
      const { count, overlaps, reversals, guardedWrites, refusals } = await contest.end();
      run.report.add('wrong answer', ...overlaps, ...reversals);
      run.report.expect(refusals > 0, 'no write of a former holder was refused');
      return `${count} holders, ${guardedWrites} guarded writes, ${refusals} refused after the lock was lost`;
    },
  };
}

/** Leaves out the clients that are not installed. */
export async function clients(run: Run): Promise<RunningLoad> {
  const { lab, say } = run;
  const names = run.settings.only ?? Object.keys(commands);
  if (names.includes('clientv3')) buildGoProgram();
  const endpoints = lab.of('proxy').map(({ grpc }) => grpc);
  const running: ClientLoad[] = [];
  for (const name of names) {
    const command = commands[name]?.() ?? 'there is no such client';
    if (typeof command === 'string') say(`without ${name}: ${command}`);
    else running.push(new ClientLoad(command, endpoints));
  }
  if (running.length === 0) throw new Error('no client runs');
  run.defer(() => Promise.all(running.map((load) => load.stop())));
  return {
    work: () => Promise.all(running.map((load) => load.works(betweenOf(run)))),
    async stop() {
      await Promise.all(running.map((load) => load.rest()));
      run.report.add(
        'wrong answer',
        ...(await contradictionsOf(running, lab.client({ timeoutMs: 30_000 }))),
      );
      for (const { name, puts, events, holdings, errors } of running) {
        say(`${name}: ${puts.length} puts, ${events.length} events, ${holdings.length} locks held`);
        for (const [text, count] of errors) say(`  failed ${count} times: ${text}`);
      }
      return running.map(({ name }) => name).join(', ');
    },
  };
}
