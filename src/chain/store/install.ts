import { KeychainError } from '../../base/errors.js';
import {
  EntryId,
  EpochRanges,
  type SnapshotBase,
  type SnapshotChunk,
  type SnapshotRecord,
} from '../../gen/keychaindb/v1/log.js';
import type { WriteOp } from '../../log/engine.js';
import { type EventLog, origin } from '../../log/event-log.js';
import { baseKey, rangeOfPrefix, sessionPrefix, usersKey, versionPrefix } from '../../log/keys.js';
import type { ChainInput } from '../protocol/inputs.js';
import {
  deleteRecords,
  entryOf,
  faultOf,
  incompleteKey,
  recordBase,
  revisionOfBase,
} from './base.js';
import { BaseTally } from './base-tally.js';
import { chunkBytesMax } from './limits.js';
import { epochRangesKey, recordWatermark, rememberLedger, watermarkKey } from './node-store.js';
import { objectIn, putObject } from './version-record.js';
import type { VersionStore } from './version-store.js';

interface Install {
  readonly dial: number;
  readonly base: SnapshotBase;
  readonly tally: BaseTally;
  /** All records but the objects: they become the base of this store. */
  readonly records: SnapshotRecord[];
}

interface InstallerParts {
  readonly log: EventLog;
  readonly versions: VersionStore;
  /** Forgets the commits of the old content that are in memory. */
  forget(): void;
  give(input: ChainInput): void;
  now(): number;
  /** The snapshot is wrong or can't be stored: this store can't be made whole. */
  failed(why: string): void;
}

/**
 * Replaces the content of this store by a snapshot (R17). First a synced record marks the store as incomplete. Then the store is
 * emptied, and the chunks are stored. The batch that makes the store whole deletes the mark.
 */
export class Installer {
  readonly #parts: InstallerParts;
  readonly #log: EventLog;
  #present: Install | undefined;
  /** The steps run one after the other. */
  #work: Promise<void> = Promise.resolve();

  constructor(parts: InstallerParts) {
    this.#parts = parts;
    this.#log = parts.log;
  }

  /** From now on nothing in this store counts. An earlier install stops. */
  begin(dial: number, base: SnapshotBase): void {
    this.#present = { dial, base, tally: new BaseTally(), records: [] };
    // Set the mark and clear the log in one batch, so that a crash cannot leave one without the other.
    const gone = [watermarkKey, epochRangesKey, baseKey];
    this.#log.record(
      [
        { type: 'put', key: incompleteKey, value: EntryId.encode(entryOf(base)).finish() },
        ...gone.map((key): WriteOp => ({ type: 'del', key })),
      ],
      { sync: true },
    );
    this.#log.reset(origin);
    this.#parts.forget();
    this.#parts.versions.clear();
    this.#then(dial, () => this.#empty(dial));
  }

  store(dial: number, chunk: SnapshotChunk): void {
    this.#then(dial, async ({ base, tally, records }) => {
      const at = entryOf(base);
      const wrong = faultOf(chunk, at, chunk.sequence);
      if (wrong !== undefined) throw new KeychainError('CORRUPT', wrong);
      const ops = chunk.records.map((record): WriteOp => {
        const found = objectIn(record);
        if (found !== undefined) {
          tally.takeObject(...found);
          return putObject(...found);
        }
        if (!tally.take(record)) throw new KeychainError('CORRUPT', 'no record of a base');
        records.push(record);
        return { type: 'put', ...record };
      });
      this.#log.record(ops, { sync: false });
      await this.#log.settled();
      const chunks = chunk.sequence + 1;
      if (this.#isNow(dial)) {
        this.#parts.give({ type: 'ChunksStored', dial, chunks, now: this.#parts.now() });
      }
    });
  }

  /** The last step: the store is whole, and its log goes on after the snapshot. */
  complete(dial: number): void {
    this.#then(dial, async ({ base, tally, records }) => {
      const at = entryOf(base);
      const hash = tally.hashAt(at);
      if (hash !== base.stateHash) {
        const what = `the snapshot at entry ${at.index} has hash ${hash}, not ${base.stateHash}`;
        throw new KeychainError('CORRUPT', what);
      }
      this.#log.record(
        [
          ...recordBase({ base, records }, undefined, chunkBytesMax),
          recordWatermark(at, revisionOfBase(base), revisionOfBase(base)),
          {
            type: 'put',
            key: epochRangesKey,
            value: EpochRanges.encode({ epochRanges: base.epochRanges }).finish(),
          },
          { type: 'del', key: incompleteKey },
        ],
        { sync: true },
      );
      this.#log.reset(at);
      await this.#log.settled();
      if (!this.#isNow(dial)) return;
      // The ledger that a start would load.
      const ledger = await rememberLedger(this.#log);
      if (!this.#isNow(dial)) return;
      const damage = await this.#parts.versions.open(at.index);
      if (damage !== undefined) throw new KeychainError('CORRUPT', damage);
      if (!this.#isNow(dial)) return;
      this.#parts.give({ type: 'SnapshotInstalled', dial, ledger, now: this.#parts.now() });
    });
  }

  /** Ends the install that is under way. */
  async close(): Promise<void> {
    this.#present = undefined;
    await this.#work;
  }

  #isNow(dial: number): boolean {
    return this.#present?.dial === dial;
  }

  /** Runs `work` after the earlier steps, if the install of this dial still goes on. */
  #then(dial: number, work: (present: Install) => Promise<void>): void {
    this.#work = this.#work
      .then(async () => {
        const present = this.#present;
        if (present?.dial === dial) await work(present);
      })
      .catch((error: unknown) => {
        if (!this.#isNow(dial)) return;
        this.#present = undefined;
        this.#parts.failed(KeychainError.from(error).message);
      });
  }

  async #empty(dial: number): Promise<void> {
    await this.#log.settled();
    const isStill = (): boolean => this.#isNow(dial);
    for (const range of [
      rangeOfPrefix(versionPrefix),
      rangeOfPrefix(baseKey),
      rangeOfPrefix(usersKey, sessionPrefix),
    ]) {
      await deleteRecords(this.#log, range, isStill);
      if (!isStill()) return;
    }
  }
}
