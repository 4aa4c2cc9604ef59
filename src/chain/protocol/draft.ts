import { assert } from '../../base/assert.js';
import { toMapKey } from '../../base/bytes.js';
import { encoded } from '../../base/message-writer.js';
import type { Found, FoundLeases } from '../../data/found.js';
import { isInSome } from '../../data/key-range.js';
import type { KeyValue } from '../../data/key-value.js';
import { keysOf, operationOf, rangesOf } from '../../data/lookup.js';
import type { AskedWrite } from '../../data/operation.js';
import { levelOf, revisionAfter, writesOf } from '../../data/records.js';
import { ChainRecord, type EntryId, type Envelope } from '../../gen/keychaindb/v1/log.js';
import { encodeBlock, payloadChecksum } from '../../log/block.js';
import { objectOf } from '../ledger/fold.js';
import { foundLeases } from '../ledger/leases.js';
import { historyFromAfter } from './history.js';
import { whyNoRoom } from './leases.js';
import type { Evaluated, Refusal, WriteRequest } from './messages.js';
import type { NodeState } from './state.js';
import type { Turn } from './turn.js';
import { bytesOf, waitFor } from './waiting-writes.js';

const tooNew: Refusal = {
  reason: 'VERSION_UNKNOWN',
  message:
    'a process of this cluster runs an older program, which can not read this write: upgrade every process; nothing was applied',
};

interface Drafted {
  readonly id: EntryId;
  readonly write: WriteRequest;
  readonly evaluated: Evaluated | undefined;
}

/** A block in the making: the head decides each write on the newest state. */
export class Draft {
  readonly #state: NodeState;
  readonly #at: number;
  #entries: Envelope[] = [];
  #waiting: Drafted[] = [];
  readonly #requests = new Map<string, Drafted>();
  /** The newest object of each key that this block writes; undefined: the block deletes the key. */
  readonly #written = new Map<string, KeyValue | undefined>();
  readonly #leases: FoundLeases;
  /** The newest beginning of history that this block names; 0: it names none. */
  #compacted = 0;
  /** Of the data after the newest entry (R19). */
  #revision: number;
  bytes = 0;

  constructor(state: NodeState, at: number) {
    this.#state = state;
    this.#at = at;
    this.#revision = state.ledger.revision;
    this.#leases = foundLeases(state.ledger, state.active?.epoch ?? 0);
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

  /** Returns a refusal if the write can't be decided, or if older members of the chain could not read the record. */
  add(write: WriteRequest, client: string): Refusal | undefined {
    const { active, ledger, limits } = this.#state;
    assert(active !== undefined, 'a head has an active view');
    const index = ledger.last.index + this.#entries.length + 1;
    const id: EntryId = { generation: active.epoch, index };
    const { asked, stored } = write;
    if ('reason' in stored) return stored;
    const found = this.#newest(asked, stored);
    // While a member has program 0.1.0, revisions are log indexes.
    const isOld = active.records === 0;
    const next = isOld ? index : this.#revision + 1;
    const { record, results } = operationOf(asked).decide(asked.value, next, found, limits);
    if (levelOf(record) > active.records) return tooNew;
    const full = whyNoRoom(ledger, record);
    if (full !== undefined) return full;
    if (record.$case === 'compacted') this.#compacted = record.value.revision;
    const revision = isOld ? next : revisionAfter(this.#revision, record);
    this.#revision = revision;
    const payload = encoded(ChainRecord, { record });
    this.#entries.push({
      generation: id.generation,
      index,
      revision: isOld ? undefined : revision,
      at: this.#at,
      request: write.request,
      trace: write.trace,
      payload,
      checksum: payloadChecksum(payload),
      isGroup: false,
    });
    const evaluated = results && { asked, results };
    this.bytes += payload.byteLength + 64 + bytesOf(evaluated);
    const drafted = { id, write, evaluated };
    this.#requests.set(`${write.request.seq}/${client}`, drafted);
    this.#waiting.push(drafted);
    for (const { key, value, createRevision = 0, version = 0, lease } of writesOf(record)) {
      const found = value && {
        value,
        createRevision,
        version,
        modRevision: revision,
        index,
        lease,
      };
      this.#written.set(toMapKey(key), found);
    }
    return undefined;
  }

  /** The newest versions decide a write, staged or not. */
  #newest(asked: AskedWrite, stored: Found): Found {
    const objects = keysOf(asked).map(({ key }, i) => this.#newestOf(key, stored.objects[i]));
    const ranges = rangesOf(asked);
    const { users } = this.#state.ledger;
    const leases = this.#leases;
    const historyFrom = this.#historyFrom;
    if (ranges.length === 0)
      return { objects, inRanges: stored.inRanges, leases, users, historyFrom };
    const isAsked = isInSome(ranges);
    const inRanges = new Map(stored.inRanges);
    for (const [name, versions] of this.#state.ledger.dirty) {
      const newest = versions.at(-1);
      if (newest !== undefined && isAsked(name)) inRanges.set(name, objectOf(newest));
    }
    for (const [name, object] of this.#written) if (isAsked(name)) inRanges.set(name, object);
    return { objects, inRanges, leases, users, historyFrom };
  }

  readonly #historyFrom = (): number =>
    Math.max(historyFromAfter(this.#state.ledger), this.#compacted);

  #newestOf(key: Uint8Array, stored: KeyValue | undefined): KeyValue | undefined {
    const name = toMapKey(key);
    if (this.#written.has(name)) return this.#written.get(name);
    const staged = this.#state.ledger.dirty.get(name)?.at(-1);
    return staged === undefined ? stored : objectOf(staged);
  }

  /** Puts the block into the log. Nothing here sends it on: the forwarder (streams/forwarder.ts) follows the log. */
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
    turn.emit({ type: 'BlockAppended', block, stored: false });
    this.#entries = [];
    this.#waiting = [];
    this.#requests.clear();
    this.#written.clear();
    this.bytes = 0;
  }
}
