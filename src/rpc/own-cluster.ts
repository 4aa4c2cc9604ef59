import { assert } from '../base/assert.js';
import { noBytes, toHex } from '../base/bytes.js';
import type { Cancel, Clock } from '../base/clock.js';
import type { Stranger } from '../gen/keychaindb/v1/coordinator.js';

/*
 * R34. Addresses are reused, so the process at a known address may belong to another cluster: a stranger. A process therefore
 * belongs to one cluster for its whole life. It takes the cluster from its data directory, or learns it once if that is empty.
 * All roles of the process share this one answer.
 */

/** Milliseconds for which a stranger is reported: while it is in the way, one of the two processes dials again within seconds. */
const reportedMs = 10_000;
/** Strangers that are remembered. */
const strangersMax = 64;

/** The cluster of this process, and the strangers that it has met. */
export class OwnCluster {
  readonly #clock: Pick<Clock, 'monotonic'>;
  #id: Uint8Array = noBytes;
  #hex = '';
  readonly #whenKnown = new Set<() => void>();
  readonly #whenMet = new Set<(stranger: Stranger, isNew: boolean) => void>();
  /** By cluster and address, oldest first. */
  readonly #met = new Map<string, { readonly stranger: Stranger; readonly at: number }>();

  constructor(clock: Pick<Clock, 'monotonic'>) {
    this.#clock = clock;
  }

  /** Empty while the cluster is unknown. */
  get id(): Uint8Array {
    return this.#id;
  }

  get hex(): string {
    return this.#hex;
  }

  /** The strangers that were met lately. */
  get strangers(): readonly Stranger[] {
    const since = this.#clock.monotonic() - reportedMs;
    return [...this.#met.values()].filter(({ at }) => at >= since).map(({ stranger }) => stranger);
  }

  /** Takes this cluster if the process has none yet. Returns whether the process belongs to it now. */
  adopt(id: Uint8Array): boolean {
    assert(id.byteLength > 0, 'a cluster has an id');
    if (this.#hex !== '') return this.is(id);
    this.#id = id;
    this.#hex = toHex(id);
    for (const listener of this.#whenKnown) listener();
    this.#whenKnown.clear();
    return true;
  }

  is(id: Uint8Array): boolean {
    return this.#hex !== '' && Buffer.compare(id, this.#id) === 0;
  }

  /** Calls the listener once, as soon as the cluster is known. */
  whenKnown(listener: () => void): Cancel {
    if (this.#hex === '') this.#whenKnown.add(listener);
    else listener();
    return () => void this.#whenKnown.delete(listener);
  }

  /** Calls the listener at each contact with a stranger. `isNew`: the stranger is not reported yet. */
  whenMet(listener: (stranger: Stranger, isNew: boolean) => void): Cancel {
    this.#whenMet.add(listener);
    return () => void this.#whenMet.delete(listener);
  }

  /** Is the peer a stranger? If so, it is reported. A peer is no stranger while either cluster is unknown. */
  rejects(peer: Stranger): boolean {
    if (this.#hex === '' || peer.cluster === '' || peer.cluster === this.#hex) return false;
    const key = `${peer.cluster} ${peer.address}`;
    const at = this.#clock.monotonic();
    const isNew = at - (this.#met.get(key)?.at ?? Number.NEGATIVE_INFINITY) > reportedMs;
    this.#met.delete(key);
    this.#met.set(key, { stranger: peer, at });
    const [oldest] = this.#met.keys();
    if (oldest !== undefined && this.#met.size > strangersMax) this.#met.delete(oldest);
    for (const listener of this.#whenMet) listener(peer, isNew);
    return true;
  }
}
