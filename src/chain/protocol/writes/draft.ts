import { assert } from '../../../base/assert.js';
import { toMapKey } from '../../../base/bytes.js';
import { encoded } from '../../../base/message-writer.js';
import {
  ChainRecord,
  type EntryId,
  type Envelope,
  type Version,
} from '../../../gen/keychaindb/v1/log.js';
import { encodeBlock, payloadChecksum } from '../../../log/block.js';
import type { TokenTimes } from '../../../model/auth/logouts.js';
import { type NameRange, namesOf } from '../../../model/operations/key-range.js';
import {
  ChangedState,
  type Found,
  type FoundLeases,
  type Written,
} from '../../../model/operations/key-state.js';
import type { KeyValue } from '../../../model/operations/key-value.js';
import { operationOf } from '../../../model/operations/lookup.js';
import {
  deletedRangesOf,
  type LogRecord,
  revisionAfter,
  writesOf,
} from '../../../model/operations/records.js';
import { standbyTakes } from '../../../model/operations/standby.js';
import { objectOf, outcomeOf } from '../../ledger/fold.js';
import { foundLeases } from '../../ledger/leases.js';
import { type Ledger, stagedVersionsOf } from '../../ledger/ledger.js';
import { type Stamp, wallOf } from '../../ledger/log-time.js';
import { historyFromAfter } from '../compaction/history.js';
import { hasDoubts, reportingState, whyWriteInDoubt } from '../divergence/doubts.js';
import { noteLeasesOf, whyNoRoom } from '../expiry/leases.js';
import type { Evaluated, Refusal, WriteRequest } from '../messages.js';
import type { NodeState } from '../state.js';
import { positionOf, type Turn } from '../turn.js';
import { ifCertain, whyStandby } from './permission.js';
import { QuotaCheck } from './quota-check.js';
import { whyNoSpace } from './space.js';
import { bytesOf, waitFor } from './waiting-writes.js';

interface Drafted {
  readonly id: EntryId;
  readonly write: WriteRequest;
  readonly evaluated: Evaluated | undefined;
}

/** A block in the making: the head decides each write on the newest state. */
export class Draft {
  readonly #state: NodeState;
  readonly #stamp: Stamp;
  /** Monotonic milliseconds. */
  readonly #now: number;
  #entries: Envelope[] = [];
  #waiting: Drafted[] = [];
  readonly #requests = new Map<string, Drafted>();
  /** The newest object of each key that this block writes; undefined: the block deletes the key. */
  readonly #written = new Map<string, KeyValue | undefined>();
  #deleted: NameRange[] = [];
  readonly #staged: Written;
  readonly #leases: FoundLeases;
  readonly #tokens: TokenTimes;
  /** The newest beginning of history that this block names; 0: it names none. */
  #compacted = 0;
  /** Of the data after the newest entry (R19). */
  #revision: number;
  #quotas: QuotaCheck | undefined;
  bytes = 0;

  constructor(state: NodeState, stamp: Stamp, now: number) {
    this.#state = state;
    this.#stamp = stamp;
    this.#now = now;
    this.#revision = state.ledger.revision;
    this.#leases = foundLeases(state.ledger, state.active?.epoch ?? 0);
    this.#tokens = { prolonged: state.ledger.tokens, wall: wallOf(stamp) };
    this.#staged = stagedWrites(state.ledger);
  }

  get size(): number {
    return this.#entries.length;
  }

  requestOf(client: string, seq: number): Drafted | undefined {
    return this.#requests.get(`${seq}/${client}`);
  }

  /** The same request came twice in one batch: both copies wait for one entry. */
  join({ id, evaluated }: Drafted, write: WriteRequest): void {
    this.#waiting.push({ id, write, evaluated });
  }

  /** Decides a write on the newest versions, staged or not. Returns a refusal if the chain can't take its record. */
  add(write: WriteRequest, client: string): Refusal | undefined {
    const { active, ledger, limits } = this.#state;
    assert(active !== undefined, 'a head has an active view');
    const standby = whyStandby(ledger);
    if (standby !== undefined && !standbyTakes(write.asked)) return standby;
    const index = ledger.last.index + this.#entries.length + 1;
    const id: EntryId = { generation: active.epoch, index };
    const { asked, stored } = write;
    const staged = new ChangedState(stored, this.#staged, ledger.deletions);
    const keys = new ChangedState(staged, this.#written, this.#deleted);
    const { users } = ledger;
    const found = {
      keys,
      leases: this.#leases,
      users,
      claim: write.claim,
      tokens: this.#tokens,
      historyFrom: this.#historyFrom,
    };
    const next = this.#revision + 1;
    const doubts: Refusal[] = [];
    const read = hasDoubts(this.#state) ? this.#doubting(found, write, doubts) : found;
    const { record, results } = operationOf(asked).decide(asked.value, next, read, limits);
    if (stored.lacksValues) return undefined;
    if (doubts.length > 0) return doubts[0];
    const full = whyNoRoom(ledger, record) ?? whyNoSpace(this.#state, record, this.bytes);
    if (full !== undefined) return full;
    const revision = revisionAfter(this.#revision, record);
    // Q5: a standby stays an exact copy.
    if (users.quotas !== undefined && standby === undefined) {
      this.#quotas ??= new QuotaCheck(this.#state, {
        written: this.#written,
        deleted: this.#deleted,
      });
      const beyond = this.#quotas.admit({ record, revision, stored, keys, claim: write.claim });
      if (beyond !== undefined) return ifCertain(this.#state, beyond, this.#now);
    }
    if (record.$case === 'compacted') this.#compacted = record.value.revision;
    this.#revision = revision;
    const payload = encoded(ChainRecord, { record });
    this.#entries.push({
      generation: id.generation,
      index,
      revision,
      at: this.#stamp.at,
      clockOffsetMs: this.#stamp.clockOffsetMs,
      request: write.request,
      trace: write.trace,
      author: write.author,
      payload,
      checksum: payloadChecksum(payload),
      isGroup: false,
    });
    const evaluated = results && { asked, results };
    this.bytes += payload.byteLength + 64 + (write.author?.length ?? 0) + bytesOf(evaluated);
    const drafted = { id, write, evaluated };
    this.#requests.set(`${write.request.seq}/${client}`, drafted);
    this.#waiting.push(drafted);
    this.#apply(record, keys, { revision, index });
    noteLeasesOf(this.#state, asked, record, this.#now);
    return undefined;
  }

  /** The same state, which notes the first doubt that a decision meets (R18). */
  #doubting(found: Found, { asked }: WriteRequest, doubts: Refusal[]): Found {
    return reportingState(found, asked, (part) => {
      const doubt = doubts.length === 0 ? whyWriteInDoubt(this.#state, part) : undefined;
      if (doubt !== undefined) doubts.push(doubt);
    });
  }

  #apply(record: LogRecord, keys: ChangedState, { revision, index }: Version): void {
    for (const range of deletedRangesOf(record).map(namesOf)) {
      for (const name of keys.writtenIn(range)) this.#written.delete(name);
      this.#deleted.push(range);
    }
    for (const { key, value, createRevision = 0, version = 0, lease } of writesOf(record)) {
      const object = value && {
        value,
        createRevision,
        version,
        modRevision: revision,
        index,
        lease,
      };
      this.#written.set(toMapKey(key), object);
    }
  }

  readonly #historyFrom = (): number =>
    Math.max(historyFromAfter(this.#state.ledger), this.#compacted);

  /** Puts the block into the log. Nothing here sends it on: a pipeline wakes the forwarder, which reads the log. */
  appendTo(turn: Turn): void {
    if (this.#entries.length === 0) return;
    const { ledger } = this.#state;
    const block = encodeBlock({
      chainId: this.#state.chainId,
      previous: ledger.last,
      entries: this.#entries,
    });
    for (const { id, write, evaluated } of this.#waiting) {
      waitFor(this.#state, id, evaluated, write.token);
    }
    turn.append(block);
    this.#sendStagedResults(turn);
    this.#entries = [];
    this.#waiting = [];
    this.#requests.clear();
    this.#written.clear();
    this.#deleted = [];
    this.#quotas = undefined;
    this.bytes = 0;
  }

  /** R15: the results travel to their proxies while the newest block travels down the chain. */
  #sendStagedResults(turn: Turn): void {
    const block = this.#state.ledger.staged.at(-1);
    for (const { id, write, evaluated } of this.#waiting) {
      if (write.acceptsStaged !== true) continue;
      const entry = block?.entries[id.index - block.previous.index - 1];
      assert(entry?.envelope.index === id.index, 'a drafted write has its entry', { id });
      const staged = positionOf(this.#state, id);
      const outcome = outcomeOf(entry);
      turn.effect({ type: 'answerWrite', token: write.token, outcome, evaluated, staged });
    }
  }
}

function stagedWrites(ledger: Ledger): Written {
  return {
    has: (name) => ledger.dirty.has(name),
    keys: () => ledger.dirty.keys(),
    get: (name) => {
      const newest = stagedVersionsOf(ledger, name)?.at(-1);
      return newest && objectOf(newest);
    },
  };
}
