/*
 * Saves a snapshot of many keys while clients write, restores it on other addresses, and compares every key. A shared machine changes
 * its speed during a whole save, so the effect on writes is taken in pairs: some seconds of a save, and as many without. Needs Linux.
 * node dist/tools/bench/backup-cost.js [--keys 1000000] [--bytes 100] [--writers 16] [--read-share PART] [--servers 3] [--pairs 15]
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { equalBytes } from '../../src/base/bytes.js';
import { type KeychainClient, KeychainError } from '../../src/client/client.js';
import { Lab, main } from '../lab/processes/cluster.js';
import { restoredLab, runVerb } from '../lab/processes/restored.js';
import { counted } from '../log/progress.js';
import { median } from './trials/median.js';

const { values } = parseArgs({
  options: {
    keys: { type: 'string', default: '1000000' },
    bytes: { type: 'string', default: '100' },
    writers: { type: 'string', default: '16' },
    'read-share': { type: 'string' },
    servers: { type: 'string', default: '3' },
    pairs: { type: 'string', default: '15' },
  },
});
const keys = Number(values.keys);
const writers = Number(values.writers);
const servers = Number(values.servers);
/** Milliseconds of each half of a pair. */
const pairMs = 3_000;
/** Milliseconds of a save that are not measured: V8 compiles at first, and a whole save takes minutes. */
const startMs = 5_000;
const value = Buffer.alloc(Number(values.bytes), 'v');

interface Rate {
  readonly seconds: number;
  /** Writes a second. */
  readonly rate: number;
}

interface Written {
  readonly created: number;
  newest: number;
  version: number;
  readonly isSure: boolean;
}

/** Clients that write one key after the other, all over the data. */
class Writes {
  /** The revision of each key before the first write. */
  readonly #first: readonly number[];
  readonly #made: { readonly key: number; readonly revision: number }[] = [];
  /** Keys with a write that nobody knows the outcome of. */
  readonly #unsure = new Set<number>();
  #count = 0;
  #isOver = false;
  readonly #all: Promise<unknown>;

  constructor(target: KeychainClient, first: readonly number[]) {
    this.#first = first;
    this.#all = Promise.all(Array.from({ length: writers }, (_, i) => this.#write(target, i)));
  }

  async #write(target: KeychainClient, writer: number): Promise<void> {
    // Steps that have no common factor with the number of keys meet each key once.
    for (let at = writer; !this.#isOver; at = (at + 7_919 * writers) % keys) {
      try {
        const { revision } = await target.put(nameOf(at), value);
        this.#made.push({ key: at, revision });
        this.#count += 1;
      } catch (error) {
        if (KeychainError.from(error).reason === 'SHUTTING_DOWN') return;
        this.#unsure.add(at);
      }
    }
  }

  async during(work: () => Promise<unknown>): Promise<Rate> {
    const count = this.#count;
    const began = performance.now();
    await work();
    const seconds = (performance.now() - began) / 1_000;
    return { seconds, rate: (this.#count - count) / seconds };
  }

  /** Each key as it was at a revision. */
  at(revision: number): readonly Written[] {
    const all = this.#first.map((created, key): Written => {
      return { created, newest: created, version: 1, isSure: !this.#unsure.has(key) };
    });
    for (const made of this.#made) {
      const written = all[made.key];
      if (written === undefined || made.revision > revision) continue;
      written.newest = Math.max(written.newest, made.revision);
      written.version += 1;
    }
    return all;
  }

  async end(): Promise<void> {
    this.#isOver = true;
    await this.#all;
  }
}

const lab = await Lab.start({ servers });
let restored: Lab | undefined;
try {
  const client = lab.client({ timeoutMs: 60_000 });
  say(`writing ${counted(keys)} keys`);
  await fill(client);
  const first: number[] = [];
  for await (const entry of client.entries({ keysOnly: true, limit: 10_000 })) {
    first.push(entry.revision);
  }
  const writes = new Writes(lab.client({ timeoutMs: 60_000 }), first);
  const ratios = await writesInPairs(writes);
  const [least, most] = [Math.min(...ratios), Math.max(...ratios)].map((each) => each.toFixed(2));
  print(
    `writes during a save, to writes without: ${median(ratios).toFixed(2)} (${least} to ${most})`,
  );
  say('saving');
  const file = join(lab.dir, 'backup');
  let saved = '';
  const during = await writes.during(async () => {
    saved = (await runVerb(...saveTo(file))).stdout;
  });
  await writes.end();
  const { revision, keys: count } = JSON.parse(saved) as { revision: number; keys: number };
  const { size } = await stat(file);
  print(
    `saved ${counted(count)} keys in ${during.seconds.toFixed(1)} s: ${(size / 1e6).toFixed(0)} MB`,
  );
  print(`writes a second meanwhile: ${during.rate.toFixed(0)}`);
  say('restoring');
  const began = performance.now();
  restored = await restoredLab(file, join(lab.dir, 'elsewhere'), servers);
  print(`restored at ${servers} other addresses in ${secondsSince(began)} s`);
  const same = await compare(restored, revision, writes);
  print(`compared: ${counted(same)} keys are equal, with their revisions and versions`);
} catch (error) {
  // Writers fail when the cluster stops: this is the first error.
  say(`failed: ${error instanceof Error ? error.message : String(error)}`);
  process.exitCode = 1;
} finally {
  await restored?.stop();
  await lab.stop();
}

function saveTo(file: string): readonly string[] {
  const share = values['read-share'];
  const options = share === undefined ? [] : ['--read-share', share];
  const endpoints = lab.of('proxy').map(({ grpc }) => grpc);
  return ['snapshot', 'save', file, '-o', 'json', '--endpoints', endpoints.join(), ...options];
}

/** Rates of writes beside a save, each divided by the mean of the rates before and after that save. */
async function writesInPairs(writes: Writes): Promise<readonly number[]> {
  const rate = async (): Promise<number> => (await writes.during(() => sleep(pairMs))).rate;
  const ratios: number[] = [];
  // V8 compiles first.
  await sleep(3 * pairMs);
  let before = await rate();
  for (let pair = 0; pair < Number(values.pairs); pair += 1) {
    const args = [main, ...saveTo(join(lab.dir, `part-${pair}`))];
    const saver = spawn(process.execPath, args, { stdio: 'ignore' });
    const ended = once(saver, 'exit');
    await sleep(startMs);
    const during = await rate();
    if (!saver.kill('SIGKILL')) throw new Error('the save ended too early: take more --keys');
    await ended;
    const after = await rate();
    ratios.push((2 * during) / (before + after));
    before = after;
  }
  return ratios;
}

async function fill(target: KeychainClient): Promise<void> {
  let next = 0;
  const write = async (): Promise<void> => {
    while (next < keys) {
      const first = next;
      next = Math.min(next + 100, keys);
      const puts = Array.from({ length: next - first }, (_, i) => ({
        put: nameOf(first + i),
        value,
      }));
      await target.txn({ success: puts });
    }
  };
  await Promise.all(Array.from({ length: 16 }, write));
}

function nameOf(number: number): string {
  return `backup/${String(number).padStart(9, '0')}`;
}

/** Compares the restored data with the answers that clients have got. Throws at the first difference. */
async function compare(other: Lab, revision: number, writes: Writes): Promise<number> {
  let count = 0;
  const expected = writes.at(revision);
  for await (const found of other.client({ timeoutMs: 60_000 }).entries({ limit: 10_000 })) {
    const { created, newest, version, isSure = true } = expected[count] ?? {};
    const isSame =
      Buffer.from(found.key).toString() === nameOf(count) &&
      equalBytes(found.value, value) &&
      found.createRevision === created &&
      (!isSure || (found.revision === newest && found.version === version));
    if (!isSame) throw new Error(`${Buffer.from(found.key)} differs`);
    count += 1;
  }
  if (count !== keys) throw new Error(`the restored data has ${count} keys, not ${keys}`);
  return count;
}

function secondsSince(began: number): string {
  return ((performance.now() - began) / 1_000).toFixed(1);
}

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}

function say(line: string): void {
  process.stderr.write(`${line}\n`);
}
