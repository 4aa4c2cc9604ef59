import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import type { KeychainClient } from '../../../src/client/client.js';
import { openArchive } from '../../../src/copy/archive/open.js';
import { Timeline } from '../../../src/copy/archive/timeline.js';
import type { RangeEntry } from '../../../src/gen/keychaindb/v1/kv.js';
import { alternate, compare } from '../../bench/report.js';
import { until } from '../base/until.js';
import { Lab } from '../processes/cluster.js';
import { runVerb } from '../processes/restored.js';
import { residentMb } from '../processes/usage.js';
import { putsInSegment, writeBusyHour } from './busy-hour.js';
import { archived, loseAll, planArchived, restoreFirst } from './servers.js';

/* What an archive costs and saves, on three real servers beside three without one. */

export interface Store {
  readonly url: string;
  /** What the archive does in an outage. */
  readonly outage: string;
  /** Begins an outage. Returns the function that ends it. */
  interrupt(): () => void;
}

export interface TableOptions {
  /** A temporary folder. */
  readonly dir: string;
  readonly archiveKeyFile: string;
  readonly rounds: number;
  readonly roundMs: number;
  readonly keys: number;
  readonly segments: number;
}

export interface Row {
  readonly what: string;
  readonly goal: string;
  readonly measured: string;
  readonly isMet: boolean;
  /** It holds on any machine, however busy. */
  readonly isExact?: boolean;
}

/** An acknowledged put. Times are milliseconds. */
interface Put {
  readonly key: string;
  readonly revision: number;
  readonly at: number;
  readonly took: number;
}

const value = Buffer.alloc(500, 'v');
const manyWriters = 128;

export function bucketStore(pid: number): Store {
  const interrupt = (): (() => void) => {
    process.kill(pid, 'SIGSTOP');
    return () => process.kill(pid, 'SIGCONT');
  };
  return { url: 's3://bucket/table', outage: 'hung', interrupt };
}

export async function* measure(store: Store, options: TableOptions): AsyncIterable<Row> {
  const [lab, none] = [await planArchived(store.url), await Lab.plan()];
  try {
    await Promise.all([lab.launch(), none.launch()]);
    yield* costs([lab, none], store, options);
    await none.killAll();
    yield* delays(lab, store, options);
    yield* totalLoss(lab, store);
  } finally {
    await Promise.all([lab.stop(), none.stop()]);
  }
  yield* busyHour(store, options);
}

function atMost(what: string, goal: number, measured: number, unit: string): Row {
  return {
    what,
    goal: `${goal} ${unit}`,
    measured: `${measured.toFixed(2)} ${unit}`,
    isMet: measured <= goal,
  };
}

function exact(what: string, goal: string, isMet: boolean): Row {
  return { what, goal, measured: isMet ? goal : `not ${goal}`, isMet, isExact: true };
}

async function chainOf(lab: Lab): Promise<{ head: string; tail: string }> {
  const { members } = await lab.serving(lab.ids, 120_000);
  return { head: members[0]?.id ?? '', tail: members.at(-1)?.id ?? '' };
}

/** Each writer puts until `end` resolves. Only then may a put fail. */
async function write(
  client: KeychainClient,
  writers: number,
  end: Promise<unknown>,
): Promise<Put[]> {
  const puts: Put[] = [];
  let [count, isOver] = [0, false];
  const writer = async (): Promise<void> => {
    while (!isOver) {
      count += 1;
      const [key, sent] = [`load/${count % 1_000}`, performance.now()];
      const done = await client.put(key, value).catch((error: unknown) => {
        if (!isOver) throw error;
      });
      const at = performance.now();
      if (done) puts.push({ key, revision: done.revision, at, took: at - sent });
    }
  };
  const ended = end.finally(() => {
    isOver = true;
  });
  await Promise.all([ended, ...Array.from({ length: writers }, writer)]);
  return puts.sort((a, b) => a.revision - b.revision);
}

async function atHead(lab: Lab): Promise<KeychainClient> {
  return lab.client({ endpoints: [lab.named((await chainOf(lab)).head).grpc], timeoutMs: 60_000 });
}

async function* costs(
  [lab, none]: readonly [Lab, Lab],
  store: Store,
  { rounds, roundMs }: TableOptions,
): AsyncIterable<Row> {
  const clients = [await atHead(lab), await atHead(none)] as const;
  const figures = async (client: KeychainClient, writers: number) => {
    const times = (await write(client, writers, sleep(roundMs))).map(({ took }) => took);
    times.sort((a, b) => a - b);
    return { puts: times.length, p99: times[Math.floor(0.99 * times.length)] ?? Number.NaN };
  };
  const ratios = async function* (state: string): AsyncIterable<Row> {
    for (const writers of [1, manyWriters]) {
      const pairs = await alternate(clients, rounds, (client) => figures(client, writers));
      const [puts, p99] = [compare(pairs, 'puts'), compare(pairs, 'p99')];
      const how = `to none, archive ${state}, ${writers} writing`;
      yield { what: `puts/s ${how}`, goal: '0.9', measured: puts.spread, isMet: puts.ratio >= 0.9 };
      if (writers === 1)
        yield { what: `p99 ${how}`, goal: '1.5', measured: p99.spread, isMet: p99.ratio <= 1.5 };
    }
  };
  // The first rounds would measure the compiler.
  for (const writers of [manyWriters, 1])
    for (const client of clients) await figures(client, writers);
  yield* ratios('up');
  const atTail = async (each: Lab): Promise<number> =>
    residentMb({ processes: [each.named((await chainOf(each)).tail)] }, 'VmRSS');
  yield atMost('memory added at the tail', 60, (await atTail(lab)) - (await atTail(none)), 'MiB');
  const settled = async (): Promise<void> =>
    archived(lab, (await clients[0].put('mark', '')).revision);
  await settled();
  const resume = store.interrupt();
  try {
    yield* ratios(store.outage);
  } finally {
    resume();
  }
  await settled();
}

/** From the acknowledgment of each put until a listing shows it. */
async function* delays(lab: Lab, { url }: Store, { roundMs }: TableOptions): AsyncIterable<Row> {
  const [timeline] = await Timeline.allIn(await openArchive({ archive: url }));
  const client = await atHead(lab);
  const longest = async (writers: number, end: Promise<unknown>): Promise<number> => {
    const seen: { revision: number; at: number }[] = [];
    let wanted = Infinity;
    const writing = write(client, writers, end).then((puts) => {
      wanted = puts.at(-1)?.revision ?? 0;
      return puts;
    });
    const listing = until('the archive has all puts', async () => {
      const revision = (await timeline?.lastSegment())?.last.revision ?? 0;
      seen.push({ revision, at: performance.now() });
      return revision >= wanted;
    });
    const [puts] = await Promise.all([writing, listing]);
    const delayOf = ({ revision, at }: Put): number =>
      (seen.find((each) => each.revision >= revision)?.at ?? Infinity) - at;
    return puts.reduce((most, put) => Math.max(most, delayOf(put)), 0) / 1_000;
  };
  const what = 'longest time from commit to archive';
  yield atMost(`${what}, 1 writing`, 1.5, await longest(1, sleep(2 * roundMs)), 's');
  yield atMost(
    `${what}, ${manyWriters} writing`,
    2,
    await longest(manyWriters, sleep(2 * roundMs)),
    's',
  );
  const { tail } = await chainOf(lab);
  const killed = sleep(roundMs).then(() => Promise.all([lab.kill(tail), sleep(roundMs)]));
  yield atMost(`${what}, tail killed`, 3, await longest(1, killed), 's');
  timeline?.archive.close();
  await lab.launch(tail);
}

async function contentOf(client: KeychainClient) {
  const keys = new Map<string, RangeEntry>();
  for await (const entry of client.entries()) keys.set(`${Buffer.from(entry.key)}`, entry);
  const leases = (await client.leases.list()).leases.map(({ id, ttlSeconds }) => ({
    id,
    ttlSeconds,
  }));
  return { keys, leases, users: (await client.auth.save()).saved };
}

async function* totalLoss(lab: Lab, { url }: Store): AsyncIterable<Row> {
  const client = await atHead(lab);
  await client.auth.addRole('reader');
  await client.auth.grantPermission('reader', 'read', { prefix: 'load/' });
  await client.auth.addUser('app', 'secret');
  await client.auth.grantRole('app', 'reader');
  const { id: lease } = await client.leases.grant(3_600);
  await archived(lab, (await client.put('leased', 'x', { lease })).revision);
  const wanted = await contentOf(client);
  const end = sleep(2_500);
  const writing = write(client, 1, end);
  await end;
  const killedAt = performance.now();
  await loseAll(lab);
  client.close();
  const puts = await writing;
  const restored = Number(/as of revision (\d+)/.exec((await restoreFirst(lab, url)).stderr)?.[1]);
  const lostFrom = puts.find(({ revision }) => revision > restored)?.at ?? killedAt;
  yield atMost(
    'lost when all servers are killed',
    1.5,
    Math.max(0, killedAt - lostFrom) / 1_000,
    's',
  );
  for (const { key, revision } of puts.filter((put) => put.revision <= restored)) {
    const { createRevision = revision, version = 0 } = wanted.keys.get(key) ?? {};
    wanted.keys.set(key, {
      key: Buffer.from(key),
      value,
      revision,
      createRevision,
      version: version + 1,
      lease: undefined,
      valueBytes: undefined,
    });
  }
  await lab.launch();
  const found = await contentOf(lab.client({ timeoutMs: 60_000 }));
  yield exact('restored keys, revisions, users, leases', 'equal', isDeepStrictEqual(found, wanted));
}

async function* busyHour(store: Store, options: TableOptions): AsyncIterable<Row> {
  const { keys, segments, archiveKeyFile } = options;
  const archive = await openArchive({ archive: `${store.url}-hour`, archiveKeyFile });
  const hour = await writeBusyHour(archive, keys, segments);
  const dataDir = join(options.dir, 'restored');
  const place = ['--data-dir', dataDir, '--id', 's1', '--peer-listen', '127.0.0.1:7100'];
  const began = performance.now();
  const { stderr } = await runVerb('archive', 'restore', archive.url, ...place);
  const seconds = (performance.now() - began) / 1_000;
  rmSync(dataDir, { recursive: true });
  yield atMost(`restore of ${keys} keys and ${segments} segments`, 30, seconds, 's');
  yield exact(
    'keys in that restore',
    'all',
    stderr.includes(` ${keys + segments * putsInSegment} keys`),
  );
  let deleted = 0;
  for await (const _ of archive.prefetch(await archive.list(hour), (name) => archive.delete(name)))
    deleted += 1;
  const isGone = deleted === segments && (await archive.list(hour)).length === 0;
  yield exact(`list and delete ${segments} objects in one folder`, 'all', isGone);
  archive.close();
}
