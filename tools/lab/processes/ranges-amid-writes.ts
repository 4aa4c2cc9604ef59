import { setTimeout as pause } from 'node:timers/promises';
import { type KeychainClient, KeychainError } from '../../../src/client/client.js';
import type { Transaction } from '../../../src/model/operations/transaction.js';
import type { SeededRandom } from '../base/seeded-random.js';
import type { Finding } from '../revisions/check.js';
import type { ListedObject, WriteAnswer } from '../revisions/operation.js';
import { stepResults } from '../revisions/record.js';
import type { Lab } from './cluster.js';
import { Recorder } from './recorder.js';

export interface RangesOptions {
  readonly lab: Lab;
  readonly random: SeededRandom;
  /** Numbers of keys that a range has. */
  readonly sizes: readonly number[];
  readonly say: (text: string) => void;
}

export interface RangesReport {
  /** By size: the ranges that were read to their end. */
  readonly ranges: ReadonlyMap<number, number>;
  /** Of all ranges. */
  readonly pages: number;
  readonly failedRanges: number;
  readonly answeredWrites: number;
  readonly findings: readonly Finding[];
  /** Ranges in which the accounts have a sum, though transactions only move amounts. */
  readonly unbalanced: number;
}

const allKeys = 'ranges/';
const keysOfTxn = 128;
const loadersOfSize = 8;
const writersOfSize = 2;
const pageMax = 10_000;
const timeoutMs = 10_000;
/** Between two ranges of a reader, so that it does not take all of the processor. */
const restMs = 20;

/**
 * Reads ranges while other clients write, then compares each of them with the state at its revision.
 * Half of the keys are accounts: transactions move amounts between them.
 */
export class RangesAmidWrites {
  readonly #options: RangesOptions;
  readonly #recorder: Recorder;
  readonly #ranges = new Map<number, number>();
  #failedRanges = 0;
  #answeredWrites = 0;
  #unbalanced = 0;
  #values = 0;
  #isOver = false;
  #clients: Promise<unknown> | undefined;

  constructor(options: RangesOptions) {
    this.#options = options;
    this.#recorder = new Recorder(options.lab.client(), allKeys);
  }

  async #fill(): Promise<void> {
    const { lab, sizes, say } = this.#options;
    const client = lab.client({ timeoutMs });
    for (const size of sizes) {
      const places = Array.from({ length: Math.ceil(size / keysOfTxn) }, (_, i) => i * keysOfTxn);
      const loaders = Array.from({ length: loadersOfSize }, async (_, loader) => {
        for (let first = places.shift(); first !== undefined; first = places.shift()) {
          const length = Math.min(keysOfTxn, size - first);
          const keys = Array.from({ length }, (_, i) => keyOf(size, (first ?? 0) + i));
          const success = keys.map((key) => ({ put: key, value: '0' }));
          await this.#txn(`loader-${size}-${loader}`, client, { success });
        }
      });
      await Promise.all(loaders);
      say(`${size} keys are written`);
    }
  }

  async start(): Promise<void> {
    await this.#fill();
    const { sizes } = this.#options;
    this.#clients = Promise.all(
      sizes.flatMap((size) => [
        ...Array.from({ length: writersOfSize }, (_, i) =>
          this.#write(size, `writer-${size}-${i}`),
        ),
        this.#read(size),
      ]),
    );
    // `stop` rejects with the error of a client.
    this.#clients.catch(() => {
      this.#isOver = true;
    });
  }

  /** Resolves when so many more pages of each size have been read. */
  async pages(more: number): Promise<void> {
    const { sizes } = this.#options;
    const { pages } = this.#recorder;
    const countOf = (size: number): number => pages.get(readerOf(size)) ?? 0;
    const wanted = sizes.map((size) => [size, countOf(size) + more] as const);
    while (!this.#isOver && wanted.some(([size, count]) => countOf(size) < count)) {
      await pause(20);
    }
  }

  async #write(size: number, name: string): Promise<void> {
    const { lab } = this.#options;
    const random = this.#options.random.fork();
    const client = lab.client({ timeoutMs });
    while (!this.#isOver) {
      this.#values += 1;
      const value = `${name}.${this.#values}`;
      const [account, other] = [accountOf(size, random), accountOf(size, random)];
      const [note, second] = [noteOf(size, random), noteOf(size, random)];
      const by = Math.floor(random.between(1, 100));
      const kind = random.pick(['move', 'move', 'pair', 'put', 'delete'] as const);
      if (kind === 'move' && account !== other) {
        const success = [
          { increment: account, by },
          { increment: other, by: -by },
        ];
        await this.#txn(name, client, { success });
      } else if (kind === 'pair' && note !== second) {
        const success = [note, second].map((key) => ({ put: key, value }));
        await this.#txn(name, client, { success });
      } else if (kind === 'delete') {
        await this.#recorder.delete(name, note, () => client.delete(note)).catch(tolerate);
      } else {
        await this.#recorder.put(name, note, value, () => client.put(note, value)).catch(tolerate);
      }
      await pause(random.between(0, 10));
    }
  }

  async #txn(name: string, client: KeychainClient, transaction: Transaction): Promise<void> {
    const ask = async (): Promise<WriteAnswer> => {
      const { revision, succeeded, results } = await client.txn(transaction);
      this.#answeredWrites += 1;
      return { revision, succeeded, results: stepResults(results) };
    };
    await this.#recorder.write(name, transaction, ask).catch(tolerate);
  }

  /** Reads through the proxies, and at each node by name. */
  async #read(size: number): Promise<void> {
    const { lab } = this.#options;
    const client = lab.client({ timeoutMs });
    const nodes = [undefined, ...lab.of('node').map(({ id }) => id)];
    const limit = Math.min(pageMax, Math.ceil(size / 3));
    for (let turn = 0; !this.#isOver; turn += 1) {
      const node = nodes[turn % nodes.length];
      if (node !== undefined && !lab.isRunning(node)) continue;
      const named = node === undefined ? {} : { node };
      const asked = { prefix: prefixOf(size), limit, ...named };
      try {
        const entries = await this.#recorder.range(readerOf(size), client, asked);
        this.#ranges.set(size, (this.#ranges.get(size) ?? 0) + 1);
        if (sumOfAccounts(entries) !== 0) this.#unbalanced += 1;
      } catch (error) {
        tolerate(error);
        // The node is dead, or left the chain between two pages.
        this.#failedRanges += 1;
      }
      await pause(restMs);
    }
  }

  async stop(): Promise<RangesReport> {
    this.#isOver = true;
    await this.#clients;
    return {
      ranges: this.#ranges,
      pages: [...this.#recorder.pages.values()].reduce((sum, count) => sum + count, 0),
      failedRanges: this.#failedRanges,
      answeredWrites: this.#answeredWrites,
      findings: await this.#recorder.check(),
      unbalanced: this.#unbalanced,
    };
  }
}

/** A request may fail during a fault. Any other error is a defect of the load. */
function tolerate(error: unknown): void {
  if (!(error instanceof KeychainError)) throw error;
}

const readerOf = (size: number): string => `reader-${size}`;
const prefixOf = (size: number): string => `${allKeys}${size}/`;

function keyOf(size: number, place: number): string {
  return `${prefixOf(size)}${String(place).padStart(6, '0')}`;
}

/** Accounts have even numbers, and are never deleted. Notes have odd ones. */
function accountOf(size: number, random: SeededRandom): string {
  return keyOf(size, 2 * Math.floor(random.between(0, size / 2)));
}

function noteOf(size: number, random: SeededRandom): string {
  return keyOf(size, 2 * Math.floor(random.between(0, size / 2)) + 1);
}

function sumOfAccounts(entries: readonly ListedObject[]): number {
  return entries.reduce((sum, { key, value }) => {
    return Number(key.at(-1)) % 2 === 0 ? sum + Number(value) : sum;
  }, 0);
}
