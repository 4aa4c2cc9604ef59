import type { Clock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import type { Pace } from '../../base/pace.js';
import type { FollowDown } from '../../gen/keychaindb/v1/chain.js';
import type { EpochRange, SnapshotRecord } from '../../gen/keychaindb/v1/log.js';
import { type EventLog, refuseDropped } from '../../log/event-log.js';
import { cutAfter } from '../ledger/epoch-ranges.js';
import {
  chunkOf,
  entryOf,
  inChunks,
  readWholeBase,
  revisionOfBase,
  type WholeBase,
} from '../store/base.js';
import { BaseTally } from '../store/state-hash.js';
import { pagesOfState, StoredState } from '../store/stored-state.js';
import { objectRecordOf } from '../store/version-record.js';
import type { VersionStore } from '../store/version-store.js';
import type { Forwarder } from './forwarder.js';

export interface SnapshotSource {
  readonly log: EventLog;
  readonly versions: VersionStore;
  readonly clock: Clock;
  readonly chunkBytes: number;
  readonly epochRanges: readonly EpochRange[];
}

/**
 * Sends the state at the base of this store, chunk by chunk, through the same window as blocks; then, once the follower has put it
 * on its disk, the log after it (R17). The first message names the number of chunks and their hash, so the state is read twice.
 * While clients write, the feed rests between chunks, so that the writes go first.
 */
export class SnapshotFeed {
  readonly #forwarder: Forwarder;
  readonly #source: SnapshotSource;
  readonly #pace: Pace;
  /** The end of the log at the last rest. */
  #written: number;

  constructor(forwarder: Forwarder, source: SnapshotSource, pace: Pace) {
    this.#forwarder = forwarder;
    this.#source = source;
    this.#pace = pace;
    this.#written = source.log.last.index;
  }

  /** Resolves when the forwarder follows the log. Throws as a reader of the log, and KeychainError CORRUPT. */
  async run(first: FollowDown): Promise<void> {
    const { log, epochRanges } = this.#source;
    const forwarder = this.#forwarder;
    // After one message the follower takes empty messages as signs of life, however long the first pass takes.
    forwarder.say({ ...first, common: undefined });
    const whole = await readWholeBase(log);
    if (whole === undefined)
      throw new KeychainError('CORRUPT', 'no base stands for what the log has lost');
    const at = entryOf(whole.base);
    const tally = new BaseTally();
    let chunks = 0;
    for await (const records of this.#chunks(whole)) {
      for (const record of records) tally.take(record);
      chunks += 1;
    }
    if (forwarder.isStopped) return;
    const { objects, sessions } = tally;
    const stateHash = tally.hashAt(at);
    const ranges = cutAfter(epochRanges, at.index);
    const snapshot = { ...whole.base, chunks, objects, sessions, stateHash, epochRanges: ranges };
    forwarder.say({ ...first, snapshot });
    let sequence = 0;
    for await (const records of this.#chunks(whole)) {
      await forwarder.chunk(chunkOf(at, sequence, chunks, records));
      sequence += 1;
    }
    await forwarder.ackedThrough(at.index);
    forwarder.follow(log, at, this.#pace);
  }

  async *#chunks(whole: WholeBase): AsyncIterable<readonly SnapshotRecord[]> {
    this.#pace.begin();
    for await (const records of recordsOf(this.#source, whole)) {
      yield records;
      await this.#rest();
      if (this.#forwarder.isStopped) return;
    }
  }

  async #rest(): Promise<void> {
    const { log, clock } = this.#source;
    await new Promise<void>((resolve) => clock.soon(resolve));
    const { index } = log.last;
    if (index > this.#written) await this.#pace.rest();
    else this.#pace.begin();
    this.#written = index;
  }
}

/** The store has the state at an entry as long as it has the log after that entry. */
async function* recordsOf(
  { log, versions, chunkBytes }: SnapshotSource,
  { base, records }: WholeBase,
): AsyncIterable<readonly SnapshotRecord[]> {
  const state = new StoredState(versions, revisionOfBase(base));
  const check = (): void => refuseDropped(log, entryOf(base));
  for await (const page of pagesOfState(state, { bytesMax: chunkBytes }, check)) {
    yield page.map(([key, object]) => objectRecordOf(key, object));
  }
  yield* inChunks(records, chunkBytes);
}
