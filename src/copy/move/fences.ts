import { KeychainError } from '../../base/errors.js';
import type { EtcdStore, MoveOptions } from './stores.js';

/*
 * etcd's fence is its alarm CORRUPT: etcd takes no write while the alarm is raised for any member id. Disarming has no condition, so
 * a late or concurrent run could lift the fence on which another run relies. Therefore each run raises its own fence, for an invented
 * id that names our cluster and a term of our standby.
 *
 * A run first raises the term, and opens the standby only in that term. So a fence of an earlier term protects no opening that can
 * still succeed, and whoever has raised the term of a standby may lift it (M3).
 *
 * A listed alarm is no proof. etcd 3.4 and 3.5 forget its effect whenever the alarm NOSPACE is raised or disarmed, and give effect only
 * to the first alarm of a kind. So only a refused write proves the fence, and a fence that has fallen is cleared before it is raised.
 */

/** An id has 16 bits of this mark, 24 of the cluster's id, and 24 of the term. */
const mark = 0x4b43n;
const termBits = 24n;

export class Fences {
  readonly #etcd: EtcdStore;
  readonly #prefix: bigint;

  static async of({ ours, etcd }: MoveOptions): Promise<Fences> {
    return new Fences(etcd, await ours.clusterId());
  }

  private constructor(etcd: EtcdStore, clusterId: Uint8Array) {
    this.#etcd = etcd;
    this.#prefix = (mark << 24n) | BigInt(Buffer.from(clusterId).readUIntBE(0, 3));
  }

  /** The terms of the fences that stand. Rejects if etcd has another alarm CORRUPT. */
  async terms(): Promise<readonly number[]> {
    const ids = (await this.#etcd.alarms()).map(BigInt);
    const foreign = ids.find((id) => id >> termBits !== this.#prefix);
    if (foreign === undefined) return ids.map((id) => Number(BigInt.asUintN(Number(termBits), id)));
    const message =
      foreign >> 48n === mark
        ? 'another cluster of KeychainDB has fenced this etcd, and may take its writes: check --endpoints. If that cluster is gone, run `etcdctl alarm disarm`'
        : `etcd has raised the alarm CORRUPT for its member ${foreign.toString(16)}: repair etcd first`;
    throw new KeychainError('BAD_REQUEST', message);
  }

  /** Rejects with CONDITION_FAILED if etcd still takes writes. */
  async raise(term: number): Promise<void> {
    const isProven = async (): Promise<boolean> => {
      await this.#etcd.setAlarm(String(this.#idOf(term)), true);
      return this.#etcd.refusesWrites();
    };
    if (await isProven()) return;
    await this.liftThrough(term);
    if (await isProven()) return;
    throw new KeychainError(
      'CONDITION_FAILED',
      'etcd takes writes in spite of its fence: see whether another `move` command runs, or a tool disarms the alarms of etcd',
    );
  }

  async liftThrough(term: number): Promise<void> {
    for (const id of await this.#etcd.alarms()) {
      if (BigInt(id) >= this.#idOf(0) && BigInt(id) <= this.#idOf(term))
        await this.#etcd.setAlarm(id, false);
    }
  }

  #idOf(term: number): bigint {
    return (this.#prefix << termBits) | BigInt(term);
  }
}
