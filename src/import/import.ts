import { toMapKey } from '../base/bytes.js';
import { type Clock, pause } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import type { KeychainClient } from '../client/keychain-client.js';
import { type CopiedAccounts, copyAccounts } from './accounts.js';
import { atOnce } from './at-once.js';
import { CopiedLeases } from './copied-leases.js';
import type { Change, Source } from './source.js';
import {
  type Copied,
  pairsOf,
  partsOf,
  type Step,
  stepFor,
  stepsOf,
  transactionOf,
} from './steps.js';

export interface ImportOptions {
  readonly source: Source;
  readonly target: KeychainClient;
  readonly clock: Clock;
  /** Data that KeychainDB has already may be replaced. */
  readonly overwrite: boolean;
  /** Ends the import. */
  readonly signal: AbortSignal;
  readonly report: Report;
}

export interface Report {
  accounts(copied: CopiedAccounts): void;
  /** The copy has begun. @param keys in etcd */
  copying(keys: number): void;
  /** A copy must begin anew. */
  again(reason: string): void;
  /** A client of ours has written this key, so etcd's change is left out. */
  kept(key: Uint8Array): void;
  progress(progress: Progress): void;
  /** etcd does not answer. */
  waiting(error: KeychainError): void;
}

export interface Progress {
  /** Keys that were read for the copy. */
  readonly read: number;
  /** Keys that were put or deleted. */
  readonly written: number;
  readonly leases: number;
  /** Keys that were left out, because clients of ours had written them. */
  readonly kept: number;
  /** KeychainDB has all changes through this revision of etcd. 0: the copy is not complete. */
  readonly revision: number;
  /** Revisions of etcd that are still to come. */
  readonly behind: number;
}

/** So far may etcd's revision rise during an import. */
const revisionsAhead = 2 ** 29;
const writesAtOnce = 8;
/** A long time: a write with an unknown outcome ends the import. */
const writeMs = 60_000;
const triesMax = 5;
const lookMs = 1_000;

/** Copies all users, roles, keys and leases, and then follows the changes until the signal ends it. */
export async function importFrom(options: ImportOptions): Promise<Progress> {
  const { source, target, overwrite } = options;
  const newest = await source.newestRevision();
  if (!overwrite) await refuseData(target);
  await target.raiseRevision(newest + revisionsAhead);
  options.report.accounts(await copyAccounts(source, target.auth, overwrite));
  return new Import(options).run();
}

async function refuseData(target: KeychainClient): Promise<void> {
  const { count = 0 } = await target.range({ limit: 1, keysOnly: true, count: true });
  if (count === 0) return;
  const message = `KeychainDB has ${count} keys already. With --overwrite they are replaced by those of etcd; nothing was changed`;
  throw new KeychainError('BAD_REQUEST', message);
}

class Import {
  readonly #options: ImportOptions;
  readonly #leases: CopiedLeases;
  readonly #copied: Copied = new Map();
  /** Ends with the import, or with its first error. */
  readonly #stop = new AbortController();
  #read = 0;
  #written = 0;
  #kept = 0;
  #revision = 0;
  #newest = 0;
  #isFirst = true;
  /** Aborted when keys went with a lease of ours that had ended too early. */
  #torn = new AbortController();

  constructor(options: ImportOptions) {
    const { source, target, clock, signal } = options;
    this.#options = options;
    this.#leases = new CopiedLeases({ source, target: target.leases, clock });
    signal.addEventListener('abort', () => this.#stop.abort());
    if (signal.aborted) this.#stop.abort();
  }

  async run(): Promise<Progress> {
    // Leases need keepalives also while etcd doesn't answer.
    const loops = [this.#always(() => this.#look()), this.#always(() => this.#renew())];
    try {
      while (!this.#stop.signal.aborted) await this.#round();
    } finally {
      this.#stop.abort();
      await Promise.all(loops);
    }
    return this.#progress();
  }

  #keep(key: Uint8Array): void {
    this.#kept += 1;
    this.#options.report.kept(key);
  }

  /** One copy, and the changes after it for as long as etcd has them. */
  async #round(): Promise<void> {
    try {
      this.#revision = 0;
      this.#torn = new AbortController();
      this.#revision = await this.#copy();
      const over = AbortSignal.any([this.#stop.signal, this.#torn.signal]);
      while (!over.aborted) await this.#follow(over);
      if (this.#torn.signal.aborted) {
        this.#options.report.again('leases have ended while this process stood still');
      }
    } catch (thrown) {
      const error = KeychainError.from(thrown);
      if (error.reason !== 'COMPACTED') throw thrown;
      this.#options.report.again(error.message);
    }
  }

  /** Returns the revision of etcd that KeychainDB has then; 0: the import was ended. */
  async #copy(): Promise<number> {
    const { source, target, report } = this.#options;
    const revision = await source.newestRevision();
    this.#newest = revision;
    this.#read = 0;
    report.copying(await source.keyCount(revision));
    await this.#leases.follow();
    const steps: Step[] = [];
    const flush = (): Promise<void> =>
      atOnce(partsOf(steps.splice(0)), writesAtOnce, (part) => this.#write(part));
    for await (const pair of pairsOf(source.entries(revision), target.entries())) {
      this.#read += 1;
      const step = stepFor(pair, this.#isFirst ? undefined : this.#copied);
      if (step === 'kept') this.#keep(pair.key);
      else if (step !== undefined) steps.push(step);
      if (steps.length < 1_024) continue;
      await flush();
      if (this.#stop.signal.aborted) return 0;
    }
    await flush();
    if (this.#stop.signal.aborted) return 0;
    this.#isFirst = false;
    return revision;
  }

  /** Writes these steps in one transaction. */
  async #write(steps: readonly Step[]): Promise<void> {
    for (let tries = 1; ; tries += 1) {
      const txn = transactionOf(await Promise.all(steps.map((step) => this.#withLease(step))));
      try {
        const { results, revision } = await this.#options.target.txn(txn, { timeoutMs: writeMs });
        for (const [i, step] of steps.entries()) {
          if (results[i]?.txn?.succeeded === true) this.#wrote(step, revision);
          else this.#keep(step.key);
        }
        return;
      } catch (thrown) {
        const isLease = KeychainError.from(thrown).reason === 'LEASE_NOT_FOUND';
        if (!isLease || tries === triesMax) throw thrown;
        this.#leases.forget(steps.flatMap(({ object }) => object?.lease ?? []));
      }
    }
  }

  async #withLease(step: Step): Promise<Step> {
    const { object } = step;
    if (object?.lease === undefined) return step;
    // If the lease has ended, etcd tells of the deletion next.
    return { ...step, object: { ...object, lease: await this.#leases.copy(object.lease) } };
  }

  #wrote({ key, object }: Step, revision: number): void {
    this.#written += 1;
    if (object === undefined) this.#copied.delete(toMapKey(key));
    else this.#copied.set(toMapKey(key), revision);
  }

  async #follow(over: AbortSignal): Promise<void> {
    const { source, clock, report } = this.#options;
    try {
      for await (const changes of source.changes(this.#revision + 1, over)) {
        await this.#apply(changes);
      }
    } catch (thrown) {
      const error = KeychainError.from(thrown);
      if (error.reason !== 'NOT_SERVING') throw thrown;
      report.waiting(error);
      await pause(clock, lookMs);
    }
  }

  async #apply(changes: readonly Change[]): Promise<void> {
    const wanted: Change[] = [];
    for (const change of changes) {
      const { object, formerLease } = change;
      const isByLease =
        object === undefined &&
        formerLease !== undefined &&
        (await this.#leases.hasEnded(formerLease));
      if (!isByLease) wanted.push(change);
    }
    const steps = stepsOf(wanted, this.#copied);
    for (const part of partsOf(steps)) await this.#write(part);
    this.#revision = changes.at(-1)?.revision ?? this.#revision;
  }

  async #look(): Promise<void> {
    const { source, report } = this.#options;
    this.#newest = await source.newestRevision();
    await this.#leases.follow();
    report.progress(this.#progress());
  }

  async #renew(): Promise<void> {
    if (!(await this.#leases.renew())) this.#torn.abort();
  }

  /** Repeats this work until the import ends. */
  async #always(work: () => Promise<void>): Promise<void> {
    const { clock, report } = this.#options;
    while (!this.#stop.signal.aborted) {
      try {
        await work();
      } catch (thrown) {
        report.waiting(KeychainError.from(thrown));
      }
      await pauseUnless(this.#stop.signal, clock);
    }
  }

  #progress(): Progress {
    return {
      ...{ read: this.#read, written: this.#written, leases: this.#leases.count },
      ...{ kept: this.#kept, revision: this.#revision },
      behind: Math.max(0, this.#newest - this.#revision),
    };
  }
}

/** Ends early when the signal comes. */
function pauseUnless(signal: AbortSignal, clock: Clock): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      cancel();
      signal.removeEventListener('abort', done);
      resolve();
    };
    const cancel = clock.after(lookMs, done);
    signal.addEventListener('abort', done);
    if (signal.aborted) done();
  });
}
