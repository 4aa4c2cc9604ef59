import { setTimeout } from 'node:timers/promises';
import type { SeededRandom } from '../base/seeded-random.js';
import type { EtcdClient, Fields } from '../etcd-api/client.js';
import { revisionOf } from './pair.js';

const leasesMax = 5;

/** Sends random puts, deletions, transactions, leases and compactions to the stores that are open to it, whether they take them or not. */
export class RandomWrites {
  open: readonly EtcdClient[] = [];
  /** Compactions stay below this revision. */
  compactsBelow = 0;
  newest = 0;
  /** The keys below `once/` that a store has acknowledged. Nothing deletes them. */
  readonly acknowledged: string[] = [];
  readonly #random: SeededRandom;
  readonly #ttlSeconds: readonly number[];
  readonly #leases: string[] = [];
  #count = 0;
  #running: Promise<unknown> | undefined;

  constructor(random: SeededRandom, ttlSeconds: readonly number[]) {
    this.#random = random;
    this.#ttlSeconds = ttlSeconds;
  }

  start(...open: readonly EtcdClient[]): void {
    this.open = open;
    const write = async (): Promise<void> => {
      while (this.open.length > 0) {
        await this.#send(this.#pick(this.open));
        await setTimeout(this.#random.int(240));
      }
    };
    this.#running = Promise.all([write(), write(), write()]);
  }

  async stop(): Promise<void> {
    this.open = [];
    await this.#running;
  }

  async #send(client: EtcdClient): Promise<void> {
    this.#count += 1;
    const once = this.#random.chance(0.3) ? `once/${this.#count}` : undefined;
    const [method, request] = once ? ['Put', { key: Buffer.from(once) }] : this.#request();
    const answer = await client.call(method, request);
    if (answer['error']) return;
    this.newest = Math.max(this.newest, revisionOf(answer));
    if (once) this.acknowledged.push(once);
    if (method === 'LeaseGrant') this.#leases.push(String(answer['ID']));
  }

  #request(): readonly [string, Fields] {
    const random = this.#random;
    const key = (): Buffer => Buffer.from(`k/${random.int(40)}`);
    const put = (): Fields => ({
      key: key(),
      value: Buffer.from(random.bytes(random.int(200))),
      lease: random.chance(0.5) ? this.#pick(['0', ...this.#leases]) : '0',
    });
    const range = (): Fields => {
      const from = key();
      return { key: from, range_end: Buffer.from(`${from}~`) };
    };
    const success = [
      { request_put: put() },
      { request_delete_range: range() },
      { request_put: put() },
    ];
    if (random.chance(0.04))
      return ['Compact', { revision: Math.min(this.newest, this.compactsBelow - 1) }];
    if (random.chance(0.2)) {
      return this.#leases.length < leasesMax
        ? ['LeaseGrant', { TTL: this.#pick(this.#ttlSeconds) }]
        : ['LeaseRevoke', { ID: this.#leases.splice(random.int(leasesMax), 1)[0] }];
    }
    return this.#pick<readonly [string, Fields]>([
      ['Put', put()],
      ['Put', put()],
      ['Put', put()],
      ['Put', put()],
      ['Txn', { success }],
      ['DeleteRange', range()],
    ]);
  }

  #pick<Item>(items: readonly Item[]): Item {
    return items[this.#random.int(items.length)] as Item;
  }
}
