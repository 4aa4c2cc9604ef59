import { equalBytes, fromMapKey, noBytes, toMapKey } from '../../base/bytes.js';
import type { Clock } from '../../base/clock.js';
import { isDamage, KeychainError, leaveDamage } from '../../base/errors.js';
import { Pace } from '../../base/pace.js';
import { type EntryId, StoredWatermark } from '../../gen/keychaindb/v1/log.js';
import { everything, type ScanRange } from '../../log/engine/engine.js';
import {
  afterKey,
  blockPrefix,
  blocksBetween,
  lastEntry,
  markerPrefix,
  metaPrefix,
  parseVersionKey,
  sessionPrefix,
  tokenPrefix,
  usersKey,
  versionsBetween,
} from '../../log/engine/keys.js';
import { missingRecord, unseal } from '../../log/engine/record.js';
import {
  BlocksDropped,
  type EventLog,
  type LogBlock,
  refuseDropped,
  sameEntry,
} from '../../log/event-log.js';
import type { Records } from '../../log/records.js';
import { endsOfStored } from '../../log/stored-block.js';
import { type NameRange, rangeOfName } from '../../model/operations/key-range.js';
import { commitThrough, emptyLedger, sortExpired, stageBlock } from '../ledger/fold.js';
import type { Ledger } from '../ledger/ledger.js';
import {
  partOfKeys,
  partOfLease,
  partOfSession,
  partOfUsers,
  partWithPrefix,
} from '../protocol/divergence/doubts.js';
import { describePart, type StatePart } from '../protocol/divergence/findings.js';
import type { ChainInput } from '../protocol/inputs.js';
import type { NodeState } from '../protocol/state.js';
import { readWholeBase } from './base.js';
import { ledgerAt, rememberRecord, watermarkKey } from './node-store.js';
import { StateHash } from './state-hash.js';
import { versionRecordsOf } from './version-record.js';
import { damaged, type Located, type VersionStore } from './version-store.js';

/*
 * Checks a store against its own checksums and its own log (R18), while commits go on. The same pass runs slowly as a scrub, and fast as
 * the self-check of a dispute:
 *
 * 1. The engine checks its tables, also the parts that hold only deleted records.
 * 2. The base and the log after it are folded. The version records must be exactly those that the blocks write, and the stored users,
 *    tokens, leases and sessions must be those of the fold.
 * 3. The versions at the base have no log any more. Each is read by its key, because a scan skips a damaged part of a
 *    table without an error.
 * 4. All other records must match their checksums.
 *
 * A value from before the base that was changed together with its checksum passes. Only a comparison finds it.
 */

/** Share of the time for a self-check: requests are refused until it ends. */
const selfCheckShare = 0.5;
/** Milliseconds of work between two rests. */
const sliceMs = 5;
/** A slice that took long, e.g. because the machine was suspended, earns no longer rest. */
const restMsMax = 20_000;
/** Milliseconds after a self-check without a verdict, e.g. for want of a file handle, before the next one. */
const retryMs = 1_000;
/** Entries and bytes that are checked at a time. */
const batchEntries = 256;
const batchBytes = 256 << 10;
/** Wrong parts that a pass names. With more of them, the whole state counts as wrong. */
const wrongPartsMax = 64;
const wholeState: StatePart = {
  from: partOfKeys({ from: '', to: undefined }).from,
  to: partWithPrefix(sessionPrefix).to,
};

interface ScrubParts {
  readonly state: NodeState;
  readonly log: EventLog;
  readonly records: Records;
  readonly versions: VersionStore;
  readonly clock: Clock;
  /** Resolves when everything that is committed by now is in the store. */
  readonly stored: () => Promise<void>;
  readonly give: (input: ChainInput) => void;
}

/** Runs one pass at a time: a self-check if the core wants one, else a scrub when it is due. */
export class Scrubber {
  readonly #parts: ScrubParts;
  #running:
    | { readonly pass: Pass; readonly check: number; readonly done: Promise<void> }
    | undefined;
  /** Monotonic milliseconds before which no scrub begins, and no self-check. */
  #scrubAt: number;
  #checkAt = Number.NEGATIVE_INFINITY;
  #isClosed = false;

  constructor(parts: ScrubParts) {
    this.#parts = parts;
    this.#scrubAt = parts.clock.monotonic() + this.#intervalMs;
  }

  get #intervalMs(): number {
    const { compareInterval, scrubIntervalMs = compareInterval } =
      this.#parts.state.comparison.pace;
    return scrubIntervalMs;
  }

  /** Call this at each tick. */
  look(now: number): void {
    const { findings, comparison, incomplete, removed } = this.#parts.state;
    const isWanted = findings.checksWanted > findings.checksPassed;
    if (this.#running !== undefined) {
      if (isWanted && this.#running.check === 0) this.#running.pass.stop();
      return;
    }
    if (this.#isClosed || incomplete || removed || findings.damage !== undefined) return;
    const { compareShare } = comparison.pace;
    if (isWanted ? now < this.#checkAt : compareShare <= 0 || now < this.#scrubAt) return;
    const check = isWanted ? findings.checksWanted : 0;
    const pass = new Pass(this.#parts, isWanted ? selfCheckShare : compareShare / 2);
    this.#running = { pass, check, done: this.#run(pass, check) };
  }

  async #run(pass: Pass, check: number): Promise<void> {
    const { clock, give } = this.#parts;
    const outcome = await pass.run().catch(KeychainError.from);
    const now = clock.monotonic();
    this.#running = undefined;
    this.#scrubAt = now + this.#intervalMs;
    if (check > 0) this.#checkAt = now + retryMs;
    if (pass.isOver) return;
    const [first] = pass.wrong;
    const parts = pass.wrong.length > wrongPartsMax ? [wholeState] : pass.wrong;
    if (first !== undefined) {
      const what = `the store contradicts its log in ${describePart(first)}`;
      give({ type: 'DamageFound', what, parts, now });
    } else if (outcome instanceof KeychainError) {
      if (isDamage(outcome)) give({ type: 'DamageFound', what: outcome.message, now });
    } else if (outcome === 'whole' || check === 0) {
      // After an overtaken scrub, each block that is left is newer than the scrub's start.
      this.#checkAt = now;
      give({ type: 'StoreChecked', check, wall: clock.wall(), now });
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#running?.pass.stop();
    await this.#running?.done;
  }
}

/** One pass over a store. */
class Pass {
  /** Parts that contradict the log. */
  readonly wrong: StatePart[] = [];
  readonly #parts: ScrubParts;
  readonly #pace: Pace;
  /** The ledger that the pass began with; after a snapshot the state has another one. */
  readonly #ledger: Ledger;
  #sliceEnd = 0;

  constructor(parts: ScrubParts, share: number) {
    this.#parts = parts;
    this.#pace = new Pace(parts.clock, share, restMsMax);
    this.#ledger = parts.state.ledger;
  }

  stop(): void {
    this.#pace.stop();
  }

  /** Nothing that the pass has found counts: it was stopped, or a snapshot replaces the content of the store. */
  get isOver(): boolean {
    const { ledger, removed } = this.#parts.state;
    return this.#pace.isStopped || removed || ledger !== this.#ledger;
  }

  /** 'overtaken': compactions dropped the log faster than the pass could fold it. Rejects with CORRUPT. */
  async run(): Promise<'whole' | 'overtaken'> {
    await this.#parts.records.verify(everything, () => this.#rest());
    const isFolded = await this.#followLog();
    await this.#checkBaseVersions();
    await this.#checkSums(versionsBetween(0, this.#parts.state.kept.base.id.index));
    await this.#checkSums({ gte: markerPrefix, lt: blockPrefix });
    return isFolded ? 'whole' : 'overtaken';
  }

  /** Lets other work run after each slice. Throws if the pass is over. */
  async #rest(): Promise<void> {
    const { clock } = this.#parts;
    if (clock.monotonic() >= this.#sliceEnd) {
      await this.#pace.rest();
      this.#sliceEnd = clock.monotonic() + sliceMs;
    }
    if (this.isOver) throw new KeychainError('SHUTTING_DOWN', 'the scrub is stopped');
  }

  /**
   * Checks the log, and begins again at the new base after a compaction. Steady writes can outrun every attempt, so the last one
   * begins when all entries that the first one knew are dropped. Returns false if a compaction overtakes that one, too.
   */
  async #followLog(): Promise<boolean> {
    const { log } = this.#parts;
    const newest = this.#ledger.watermark.index;
    for (let isLast = false; !isLast;) {
      isLast = log.start.index > newest;
      try {
        await this.#checkLog();
        return true;
      } catch (error) {
        if (!(error instanceof BlocksDropped)) throw error;
      }
    }
    return false;
  }

  async #checkLog(): Promise<void> {
    const { log, records, stored } = this.#parts;
    // The base comes first: a later one could be newer than the stored ledger.
    const { start } = log;
    const whole = await readWholeBase(records);
    await stored();
    const kept = await this.#storedLedger();
    const folded = ledgerAt(whole?.base);
    for (const [at, { key, value }] of (whole?.records ?? []).entries()) {
      if (at % batchEntries === 0) await this.#rest();
      rememberRecord(folded, key, value);
    }
    sortExpired(folded);
    const base = folded.last;
    if (base.index < start.index) {
      throw new KeychainError('CORRUPT', `no base stands for the log through entry ${start.index}`);
    }
    // A follower may still need these blocks. A converted store has no version records for them.
    for await (const _ of this.#batches(log.start, base)) await this.#rest();
    for await (const blocks of this.#batches(base, kept.watermark)) {
      await this.#checkVersions(blocks);
      for (const block of blocks) {
        stageBlock(folded, block);
        commitThrough(folded, block.end);
      }
      await this.#rest();
    }
    if (base.index > kept.watermark.index) throw missingRecord(watermarkKey, 'a newer base');
    await this.#compareLedgers(kept, folded);
  }

  /** The stored users, tokens, leases and sessions with their watermark. One scan shows them at one moment. */
  async #storedLedger(): Promise<Ledger> {
    const ledger = emptyLedger();
    let records = 0;
    for await (const [key, value] of this.#parts.records.scan(metaPrefix, sessionPrefix)) {
      if (equalBytes(key, watermarkKey)) {
        const { generation, index } = StoredWatermark.decode(value);
        ledger.watermark = { generation, index };
      } else if (Buffer.compare(key, usersKey) >= 0) rememberRecord(ledger, key, value);
      records += 1;
      if (records % batchEntries === 0) await this.#rest();
    }
    return ledger;
  }

  /** The blocks after one entry through another. Reading a block checks its entries. */
  async *#batches(after: EntryId, through: EntryId): AsyncIterable<readonly LogBlock[]> {
    const { log } = this.#parts;
    for (let last = after; last.index < through.index;) {
      const from = last;
      const blocks = await log.readFromDisk(from, through.index).catch(async (error: unknown) => {
        if (isDamage(error)) await this.#blameValues(from).catch(() => undefined);
        throw error;
      });
      for (const { previous, end } of blocks) {
        if (!sameEntry(previous, last)) throw gapAfter(last);
        last = end;
      }
      if (blocks.length === 0) throw gapAfter(last);
      yield blocks;
    }
  }

  /**
   * A block gets its long values from their records. If it fails although every record matches its checksum, one of these values is wrong,
   * and no read would notice. Rejects if a record is damaged: reads notice that themselves.
   */
  async #blameValues(after: EntryId): Promise<void> {
    const { log, records } = this.#parts;
    const next = { ...blocksBetween(after.index, lastEntry), limit: batchEntries };
    for await (const page of records.sealedPages(next)) {
      for (const [key, sealed] of page) {
        const { previous, end } = endsOfStored(unseal(key, sealed));
        if (await log.readFromDisk(previous, end.index, 1).catch(leaveDamage)) continue;
        const names: string[] = [];
        for await (const versions of records.sealedPages(
          versionsBetween(previous.index, end.index),
        )) {
          for (const [version, record] of versions) unseal(version, record);
          names.push(...versions.map(([version]) => parseVersionKey(version).name));
        }
        for (const name of names) this.#found(partOfKeys(rangeOfName(name)));
        return;
      }
    }
  }

  async #checkVersions(blocks: readonly LogBlock[]): Promise<void> {
    const { log, records } = this.#parts;
    const [first, last] = [blocks[0], blocks.at(-1)];
    if (first === undefined || last === undefined) return;
    const versions = blocks.flatMap((block) => versionRecordsOf(block));
    const written = new Map(versions.map(({ key, bytes }) => [toMapKey(key), bytes]));
    const wrong: string[] = [];
    const range = versionsBetween(first.previous.index, last.end.index);
    for await (const page of records.sealedPages(range)) {
      for (const [key, sealed] of page) {
        const name = toMapKey(key);
        if (!equalBytes(unseal(key, sealed), written.get(name) ?? noBytes)) wrong.push(name);
        written.delete(name);
      }
    }
    // After a drop the versions may have been swept.
    refuseDropped(log, first.previous);
    for (const key of [...wrong, ...written.keys()]) {
      const { name, isRange } = parseVersionKey(fromMapKey(key));
      this.#found(partOfKeys(isRange ? { from: name, to: undefined } : rangeOfName(name)));
    }
  }

  #found(part: StatePart): void {
    if (this.wrong.length <= wrongPartsMax) this.wrong.push(part);
  }

  /** Compares by the hash that replicas compare by, one lease or session at a time. */
  async #compareLedgers(kept: Ledger, folded: Ledger): Promise<void> {
    const empty = emptyLedger();
    let compared = 0;
    const compare = async (part: StatePart, only: (of: Ledger) => Partial<Ledger>) => {
      const hashOf = (of: Ledger): string => new StateHash().with({ ...empty, ...only(of) });
      if (hashOf(kept) !== hashOf(folded)) this.#found(part);
      compared += 1;
      if (compared % 64 === 0) await this.#rest();
    };
    await compare(partOfUsers, ({ committedUsers }) => ({ committedUsers }));
    for (const id of keysOf(kept.tokens, folded.tokens)) {
      await compare(partWithPrefix(tokenPrefix), ({ tokens }) => ({ tokens: entry(tokens, id) }));
    }
    for (const id of keysOf(kept.leases.granted, folded.leases.granted)) {
      await compare(partOfLease(id), ({ leases }) => ({
        leases: { ...leases, granted: entry(leases.granted, id) },
      }));
    }
    for (const client of keysOf(kept.sessions, folded.sessions)) {
      const part = partOfSession(fromMapKey(client));
      await compare(part, ({ sessions }) => ({ sessions: entry(sessions, client) }));
    }
  }

  /** Each batch takes the base of its moment: the versions of an older one may be swept. */
  async #checkBaseVersions(): Promise<void> {
    const { state, versions } = this.#parts;
    for (let from: string | undefined = ''; from !== undefined; await this.#rest()) {
      const { index } = versions;
      const located: Located[] = [];
      const range: NameRange = { from, to: this.#endOfBatch(from) };
      let bytes = 0;
      from = range.to;
      index.scan(range, state.kept.base.revision, false, ({ name, version }) => {
        located.push([name, version.copy()]);
        bytes += version.bytes;
        const isFull = located.length >= batchEntries || bytes >= batchBytes;
        if (isFull) from = `${name}\0`;
        return !isFull;
      });
      await versions.load(located, 'comparison', (record, entry, at) => {
        const [name, version] = located[at] as Located;
        if (record.length === version.bytes) return;
        this.#found(partOfKeys(rangeOfName(name)));
        throw damaged(name, entry, 'has another size than it had');
      });
    }
  }

  /** Bounds a batch by the keys of the newest state: the base may lack millions of them, and one turn must not pass them all. */
  #endOfBatch(from: string): string | undefined {
    const { state, versions } = this.#parts;
    let [keys, end]: [number, string | undefined] = [0, undefined];
    versions.index.scan({ from, to: undefined }, state.ledger.committedRevision, false, (found) => {
      keys += 1;
      if (keys > batchEntries) end = found.name;
      return end === undefined;
    });
    return end;
  }

  /** No iterator stays open during a rest: it would keep deleted tables on the disk. */
  async #checkSums({ gte, lt }: ScanRange): Promise<void> {
    for (let from: Uint8Array | undefined = gte; from !== undefined; await this.#rest()) {
      const range: ScanRange = { gte: from, lt, limit: batchEntries };
      let bytes = 0;
      from = undefined;
      for await (const page of this.#parts.records.sealedPages(range)) {
        for (const [key, sealed] of page) bytes += unseal(key, sealed).length;
        const [last] = page.at(-1) ?? [];
        from = last && afterKey(last);
        if (bytes >= batchBytes) break;
      }
    }
  }
}

function gapAfter({ index }: EntryId): KeychainError {
  return new KeychainError('CORRUPT', `the log has a gap after entry ${index}`);
}

function* keysOf(
  a: ReadonlyMap<string, unknown>,
  b: ReadonlyMap<string, unknown>,
): Iterable<string> {
  yield* a.keys();
  for (const key of b.keys()) if (!a.has(key)) yield key;
}

/** A map with only this key, if the map has it. */
function entry<Value>(map: ReadonlyMap<string, Value>, key: string): Map<string, Value> {
  const value = map.get(key);
  return new Map(value === undefined ? [] : [[key, value]]);
}
