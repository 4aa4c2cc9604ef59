import {
  type Transaction,
  type TxnStep,
  txnRequestOf,
} from '../../../src/model/operations/transaction.js';
import { check } from '../base/check.js';
import type { SeededRandom } from '../base/seeded-random.js';
import { SimClient } from './client.js';
import type { SimCluster } from './cluster.js';
import { EtcdCaller } from './etcd-calls.js';
import { type AskedRead, Recorder } from './recorder.js';
import { countedValueBytes } from './tiny-budget.js';

/** Of the keys that all clients share. */
const prefix = 'key-';
/** Revisions that lie behind the newest one when a client reads the past, or makes history begin. */
const pastMax = 20;
/** Every second value is so long that a node stores its block without it. */
const longValueBytes = 48;

/** Clients that read, write, run transactions and compact history through the proxies. The recorder checks the answers. */
export class Workload {
  readonly #cluster: SimCluster;
  readonly #random: SeededRandom;
  readonly keys: readonly string[];
  readonly recorder: Recorder;
  #isStopped = false;
  #running = 0;
  #values = 0;
  failure: unknown;

  constructor(cluster: SimCluster, random: SeededRandom, keys: number) {
    this.#cluster = cluster;
    this.#random = random;
    this.recorder = new Recorder(cluster);
    this.keys = Array.from({ length: keys }, (_, i) => `${prefix}${i}`);
  }

  /** @param speaksEtcd every second client uses etcd's API */
  start(clients: number, pauseMs: number, speaksEtcd = false): void {
    this.#isStopped = false;
    for (let i = 0; i < clients; i += 1) {
      const name = `client-${i + 1}`;
      const random = this.#random.fork();
      const client = new SimClient(name, this.#cluster, random);
      const etcd =
        speaksEtcd && i % 2 === 1
          ? new EtcdCaller(name, this.#cluster, this.recorder, random)
          : undefined;
      void this.#run(random, pauseMs, () => {
        if (etcd === undefined) return this.#next(client);
        const key = random.pick(this.keys);
        return etcd.next(key, prefix, this.#valueOf(key));
      });
    }
  }

  stop(): void {
    this.#isStopped = true;
  }

  get isIdle(): boolean {
    return this.#running === 0;
  }

  /** A client never dies or pauses: its time is the schedule's. */
  #pause(milliseconds: number): Promise<void> {
    return new Promise((resolve) => {
      this.#cluster.schedule.after(milliseconds, resolve);
    });
  }

  async #run(random: SeededRandom, pauseMs: number, next: () => Promise<unknown>): Promise<void> {
    this.#running += 1;
    try {
      while (!this.#isStopped) {
        await this.#pause(random.between(0, 2 * pauseMs));
        await next();
      }
    } catch (error) {
      this.failure ??= error;
    }
    this.#running -= 1;
  }

  async #next(client: SimClient): Promise<void> {
    const { random } = client;
    const { recorder } = this;
    const key = random.pick(this.keys);
    if (random.chance(0.1)) return this.#increment(client);
    if (random.chance(0.005)) return recorder.compact(client, this.#pastRevision(random, -2));
    if (random.chance(0.06)) return recorder.range(client, prefix, this.#nodeToAsk(random));
    if (random.chance(0.03)) return this.#readPast(client, key);
    if (random.chance(0.1)) return this.#readTogether(client);
    if (random.chance(0.5)) await recorder.get(client, key, this.#nodeToAsk(random));
    else if (random.chance(0.25)) await this.#transact(client, this.#transaction(key, random));
    else await this.#write(client, key);
  }

  /** R21: such gets share their wait. */
  async #readTogether(client: SimClient): Promise<void> {
    const get = (): Promise<boolean> =>
      this.recorder.get(client, client.random.pick(this.keys), { withRevision: true });
    await Promise.all([get(), get(), get()]);
  }

  /** A proxy passes over far spares, so some reads name a replica that takes itself for current. */
  #nodeToAsk(random: SeededRandom): AskedRead {
    if (!this.#cluster.hasSpares || !random.chance(0.3)) return {};
    const current = this.#cluster.of('node').filter(({ node }) => node?.state.replica.isCurrent);
    return current.length === 0 ? {} : { node: random.pick(current).id };
  }

  #pastRevision(random: SeededRandom, least: number): number {
    return Math.max(1, this.#cluster.answers.newest - Math.floor(random.between(least, pastMax)));
  }

  async #readPast(client: SimClient, key: string): Promise<void> {
    if (client.random.chance(0.2)) {
      return this.recorder.history(client, key, client.random.chance(0.3));
    }
    const asked = client.random.chance(0.3)
      ? { local: true }
      : { revision: this.#pastRevision(client.random, 0) };
    if (client.random.chance(0.5)) await this.recorder.get(client, key, asked);
    else await this.recorder.range(client, prefix, asked);
  }

  #valueOf(key: string): string {
    this.#values += 1;
    const bytes = this.#cluster.hasTinyBudget ? countedValueBytes : longValueBytes;
    return `${key}=${this.#values}`.padEnd(this.#values % 2 === 0 ? bytes : 0, '.');
  }

  #write(client: SimClient, key: string): Promise<boolean> {
    const bytes = Buffer.from(key);
    if (client.random.chance(0.2)) {
      return this.recorder.write(client, { success: [{ delete: key }] }, (request) => {
        return { $case: 'delete', value: { key: bytes, request } };
      });
    }
    const value = this.#valueOf(key);
    return this.recorder.write(client, { success: [{ put: key, value }] }, (request) => {
      return { $case: 'put', value: { key: bytes, value: Buffer.from(value), request } };
    });
  }

  /** One key that all clients increment. Several increments at once often share a block. */
  async #increment(client: SimClient): Promise<void> {
    const count = client.random.between(1, 3);
    const increment = { success: [{ increment: 'counter' }] };
    await Promise.all(Array.from({ length: count }, () => this.#transact(client, increment)));
  }

  /** Writes several keys together if nobody has written the first one since a client last heard of it; else it reads them. */
  #transaction(key: string, random: SeededRandom): Transaction {
    const other = random.pick(this.keys);
    const value = this.#valueOf(key);
    const append = { append: other, value: '+' } as const;
    const nested = { compare: [{ key: other, version: 3, is: '<' }], success: [append] } as const;
    const second = random.pick<TxnStep>([
      append,
      { delete: other },
      { deleteRange: { from: other, to: `${prefix}${this.keys.length / 2}` } },
      { txn: { ...nested, failure: [{ delete: other }] } },
    ]);
    return {
      compare: [{ key, revision: this.#cluster.answers.floorOf(key) }],
      success: [...(other === key ? [] : [second]), { put: key, value }, { range: { prefix } }],
      failure: [{ get: key }, { get: other }],
    };
  }

  async #transact(client: SimClient, transaction: Transaction): Promise<void> {
    const asked = txnRequestOf(transaction);
    await this.recorder.write(client, transaction, (request) => {
      return { $case: 'txn', value: { ...asked, request } };
    });
  }

  /** One write of a key that no other client writes; true: its outcome is known. */
  writeAlone(): Promise<boolean> {
    return this.#write(new SimClient('lonely', this.#cluster, this.#random.fork()), 'lonely');
  }

  /** At the end: reads every key at every node, until answered. */
  async readAll(nodes: readonly string[]): Promise<void> {
    const client = new SimClient('reader', this.#cluster, this.#random.fork());
    for (const node of nodes) {
      for (const key of this.keys) {
        let answered = false;
        for (let attempt = 0; attempt < 10 && !answered; attempt += 1) {
          answered = await this.recorder.get(client, key, { node });
          if (!answered) await this.#pause(200);
        }
        const { now } = this.#cluster.schedule;
        const isRotten = this.#cluster.of('node').find(({ id }) => id === node)?.rotten === true;
        check(answered || isRotten, 'liveness', 'a healthy node answers', { node, key, now });
      }
    }
  }
}
