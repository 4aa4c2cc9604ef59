import { BehaviorSubject, Subject } from 'rxjs';
import type { Cancel } from '../base/clock.js';
import { type ClusterKey, keyName } from '../base/cluster-key.js';
import type { KeychainError } from '../base/errors.js';
import type { OwnCluster } from './own-cluster.js';

/** What a process has answered about its key. */
export interface HeldKey {
  /** In hex; empty: it has none. */
  readonly cluster: string;
  readonly key: ClusterKey | undefined;
}

/** A dial that has failed because the two ends have different keys, or only one has a key. */
export interface Miss {
  /** host:port. */
  readonly address: string;
  /** In hex, if the other end has named it. */
  readonly cluster?: string | undefined;
}

/** Addresses whose key is remembered. */
const othersMax = 512;

/** K1, K2: the cluster key of this process, and the keys with which it dials. All roles share one ring. */
export class KeyRing {
  readonly own$ = new BehaviorSubject<ClusterKey | undefined>(undefined);
  readonly missed$ = new Subject<Miss>();
  readonly #cluster: OwnCluster;
  /** By address, the processes that have no key, or that of another cluster. */
  readonly #others = new Map<string, HeldKey>();
  readonly #whenClosed = new Set<() => void>();
  #isClosed = false;

  constructor(cluster: OwnCluster) {
    this.#cluster = cluster;
    cluster.whenKnown(() => {
      for (const [address, held] of [...this.#others]) this.learn(address, held);
      if (this.own !== undefined) this.close();
    });
  }

  get own(): ClusterKey | undefined {
    return this.own$.value;
  }

  /** The peer port serves nobody without the key. */
  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Would this process give up its key for the one with this name? */
  prefers(name: string): boolean {
    return name !== '' && (this.own === undefined || name < keyName(this.own));
  }

  take(key: ClusterKey): void {
    if (this.prefers(keyName(key))) this.own$.next(key);
  }

  close(): void {
    this.#isClosed = true;
    for (const listener of this.#whenClosed) listener();
    this.#whenClosed.clear();
  }

  /** Calls the listener once, at the next `close`. */
  whenClosed(listener: () => void): Cancel {
    this.#whenClosed.add(listener);
    return () => void this.#whenClosed.delete(listener);
  }

  /** Undefined: dial without a key. */
  keyFor(address: string): ClusterKey | undefined {
    return (this.#others.get(address) ?? { key: this.own }).key;
  }

  learn(address: string, held: HeldKey): void {
    this.forget(address);
    if (held.key !== undefined && held.cluster === this.#cluster.hex && held.cluster !== '')
      this.take(held.key);
    else if (this.#others.size < othersMax) this.#others.set(address, held);
  }

  forget(address: string): void {
    this.#others.delete(address);
  }

  /** Notes the error with which a peer has refused this process. Returns whether it was for lack of the key. */
  refusedBy({ metadata }: KeychainError, address: string): boolean {
    if (metadata['needs'] !== 'key') return false;
    this.missed$.next({ address, cluster: metadata['cluster'] });
    return true;
  }
}
