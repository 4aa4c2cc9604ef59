import { KeychainError } from '../../../src/base/errors.js';
import type { ChangeQuotaRequest } from '../../../src/gen/keychaindb/v1/kv.js';
import {
  type Transaction,
  type TxnStep,
  txnRequestOf,
} from '../../../src/model/operations/transaction.js';
import type { SeededRandom } from '../base/seeded-random.js';
import { SimClient } from './client.js';
import type { SimCluster } from './cluster.js';
import { QuotaChecks } from './quota-checks.js';
import { tenantPrefix } from './quota-model.js';
import type { Recorder } from './recorder.js';

const folders = ['a/', 'a/x/', 'b/', 'c/', ''].map((folder) => tenantPrefix + folder);
const keys = folders.flatMap((folder) => [0, 1, 2, 3].map((number) => `${folder}${number}`));
/** With a slash at its end, a prefix may get a quota for each folder. */
const quotaPrefixes = [tenantPrefix, tenantPrefix, ...folders, `${tenantPrefix}a`];
const writers = 2;
/** Mean milliseconds between two bursts of a writer, and between two commands of the operator. */
const pauseMs = { writer: 200, operator: 700 };
/** Values lie on both sides of 128 bytes, where their length takes another byte. */
const valueBytesMax = 160;

/** Clients that fill and empty a few folders, and an operator who changes their quotas meanwhile. */
export class Tenants {
  readonly #cluster: SimCluster;
  readonly #recorder: Recorder;
  readonly #checks: QuotaChecks;
  #isStopped = false;
  #running = 0;
  failure: unknown;

  constructor(cluster: SimCluster, recorder: Recorder) {
    this.#cluster = cluster;
    this.#recorder = recorder;
    this.#checks = new QuotaChecks(cluster);
  }

  start(random: SeededRandom): void {
    const clientNamed = (name: string): SimClient =>
      new SimClient(name, this.#cluster, random.fork());
    void this.#run(clientNamed('landlord'), pauseMs.operator, (client) => this.#operate(client));
    for (let number = 1; number <= writers; number += 1)
      void this.#run(clientNamed(`tenant-${number}`), pauseMs.writer, (client) =>
        this.#burst(client),
      );
  }

  /** Call this after every step. */
  look(): void {
    this.#checks.checkCommits();
  }

  stop(): void {
    this.#isStopped = true;
  }

  get isIdle(): boolean {
    return this.#running === 0;
  }

  async #run(
    client: SimClient,
    meanMs: number,
    next: (client: SimClient) => Promise<void>,
  ): Promise<void> {
    this.#running += 1;
    try {
      while (!this.#isStopped) {
        await next(client);
        await new Promise<void>((resolve) => {
          this.#cluster.schedule.after(client.random.between(0, 2 * meanMs), resolve);
        });
      }
    } catch (error) {
      this.failure ??= error;
    }
    this.#running -= 1;
  }

  /** Several writes at once often share a block, or meet staged ones. */
  async #burst(client: SimClient): Promise<void> {
    if (client.random.chance(0.1)) return this.#measure(client);
    const count = 1 + client.random.int(4);
    await Promise.all(Array.from({ length: count }, () => this.#write(client)));
  }

  async #write(client: SimClient): Promise<void> {
    const transaction = transactionOf(client.random);
    const asked = txnRequestOf(transaction);
    const beginning = this.#checks.begin();
    await this.#recorder.write(
      client,
      transaction,
      (request) => ({ $case: 'txn', value: { ...asked, request } }),
      ({ reason }) => {
        if (reason !== 'QUOTA_EXCEEDED') return;
        this.#cluster.coverage.count('refused by a quota');
        this.#checks.checkRefusal(transaction, beginning);
      },
    );
  }

  async #measure(client: SimClient): Promise<void> {
    const value = { prefix: Buffer.from(tenantPrefix), limit: 0, node: '', local: false };
    const beginning = this.#checks.begin();
    const answer = await client.read({ $case: 'usage', value }).catch(ignoreRefusal);
    if (answer?.$case !== 'usage') return;
    this.#cluster.coverage.count('usage measured');
    this.#checks.checkUsage(answer.value, beginning);
  }

  async #operate(client: SimClient): Promise<void> {
    const change = quotaChangeOf(client.random);
    await client
      .write(
        (request) => ({ $case: 'changeQuota', value: { change, request } }),
        () => undefined,
      )
      .catch(ignoreRefusal);
  }
}

function ignoreRefusal(error: unknown): undefined {
  if (!(error instanceof KeychainError)) throw error;
}

function quotaChangeOf(random: SeededRandom): ChangeQuotaRequest['change'] {
  const name = random.pick(quotaPrefixes);
  const prefix = Buffer.from(name);
  if (random.chance(0.2)) return { $case: 'remove', value: prefix };
  const each = name.endsWith('/') && random.chance(name === tenantPrefix ? 0.7 : 0.2);
  const share = name === tenantPrefix && !each ? 3 : 1;
  const [maxKeys, maxBytes] = [share * (1 + random.int(6)), share * (100 + random.int(500))];
  const limits = random.pick([{ maxKeys }, { maxBytes }, { maxKeys, maxBytes }]);
  return { $case: 'set', value: { prefix, each, ...limits } };
}

function transactionOf(random: SeededRandom): Transaction {
  const [key, other] = [random.pick(keys), random.pick(keys)];
  const put = (name: string): TxnStep => ({
    put: name,
    value: 'v'.repeat(random.int(valueBytesMax)),
  });
  const deleteFolder = { deleteRange: { prefix: random.pick(folders.slice(0, -1)) } };
  if (random.chance(0.55) || key === other) return { success: [put(key)] };
  return random.pick<Transaction>([
    { success: [{ delete: key }] },
    { success: [{ delete: key }] },
    { success: [deleteFolder] },
    { success: [deleteFolder, put(key)] },
    { success: [{ delete: other }, put(key)] },
    { success: [put(key), put(other)] },
    { success: [{ append: key, value: '+'.repeat(20) }] },
    { compare: [{ key, version: 0 }], success: [put(other)], failure: [{ delete: key }] },
  ]);
}
