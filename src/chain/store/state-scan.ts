import { fromMapKey, toMapKey } from '../../base/bytes.js';
import type { Clock } from '../../base/clock.js';
import { isDamage, KeychainError } from '../../base/errors.js';
import type { EntryId } from '../../gen/keychaindb/v1/log.js';
import {
  afterKey,
  endOfPrefix,
  leaseKey,
  leasePrefix,
  objectKey,
  objectPrefix,
  ownerOf,
  sessionKey,
  sessionPrefix,
  tokenPrefix,
  tokenRecordKey,
  usersKey,
} from '../../log/engine/keys.js';
import { type EventLog, type LogBlock, sameEntry } from '../../log/event-log.js';
import type { OfKind, Subscribers } from '../../log/loop/subscribers.js';
import type { Store } from '../../log/open-log.js';
import type { RecordReader } from '../../log/records.js';
import { noUsers } from '../../model/auth/users.js';
import { revisionBefore } from '../ledger/fold.js';
import {
  type AskedRange,
  type ComparePace,
  type PeerHash,
  type RangeHash,
  type StateRange,
  stateEnd,
} from '../protocol/divergence/comparison.js';
import type { ChainEffect, ChainInput } from '../protocol/inputs.js';
import { readWatermark, rememberRecord } from './node-store.js';
import { Replay } from './replay.js';
import type { StoredState } from './stored-state.js';

/** Requests of other nodes that wait; further ones are not answered. In a dispute all nodes ask at once. */
const hashedMax = 16;

/** What is committed at a node. */
interface Committed {
  /** The newest entry that is known to be committed, stored or not. */
  watermark(): EntryId;
  /** The keys at that entry. */
  state(): StoredState;
  /** Resolves when everything that is committed by now is in the store. */
  stored(): Promise<void>;
}

/** Reads parts of the state for comparisons (R18); nothing else waits for these reads. */
export class StateScan {
  readonly #log: EventLog;
  readonly #records: RecordReader;
  readonly #clock: Clock;
  readonly #pace: ComparePace;
  readonly #committed: Committed;
  readonly #give: (input: ChainInput) => void;
  /** The own part of the present round. */
  #own: { readonly nonce: number; readonly chunk: StateChunk } | undefined;
  #hashing = 0;
  /** One part is read at a time. */
  #hashed: Promise<unknown> = Promise.resolve();
  readonly effects: Subscribers<OfKind<ChainEffect, 'readRange' | 'hashRange' | 'rollRange'>> = {
    readRange: ({ nonce, from, to }) => void this.#read(nonce, from, to),
    hashRange: ({ asked }) => void this.#hash(asked),
    rollRange: ({ nonce, theirs }) => void this.#roll(nonce, theirs),
  };

  constructor(
    { log, records }: Store,
    clock: Clock,
    pace: ComparePace,
    committed: Committed,
    give: (input: ChainInput) => void,
  ) {
    this.#log = log;
    this.#records = records;
    this.#clock = clock;
    this.#pace = pace;
    this.#committed = committed;
    this.#give = give;
  }

  async #read(nonce: number, from: Uint8Array, to: Uint8Array): Promise<void> {
    this.#own = undefined;
    const chunk = await this.#unlessDamaged(() => this.#chunk(from, to));
    if (chunk !== undefined) this.#own = { nonce, chunk };
    this.#give({ type: 'RangeRead', nonce, range: chunk?.range, now: this.#clock.monotonic() });
  }

  async #hash(asked: AskedRange): Promise<void> {
    const { from, to, atLeast } = asked;
    const isState = Buffer.compare(from, objectPrefix) >= 0 && Buffer.compare(to, stateEnd) <= 0;
    if (!isState || Buffer.compare(from, to) >= 0 || this.#hashing >= hashedMax) return;
    this.#hashing += 1;
    const work = async (): Promise<RangeHash | undefined> => {
      const chunk = await this.#chunk(from, to);
      const { through } = chunk.range;
      return hashChunk(this.#log, chunk, through.index > atLeast.index ? through : atLeast);
    };
    const hashed = this.#hashed.then(() => this.#unlessDamaged(work));
    this.#hashed = hashed;
    const hash = await hashed;
    this.#hashing -= 1;
    this.#give({ type: 'RangeHashed', asked, hash, now: this.#clock.monotonic() });
  }

  async #roll(nonce: number, theirs: PeerHash): Promise<void> {
    const own = this.#own;
    const hash =
      own?.nonce === nonce
        ? await this.#unlessDamaged(() => hashChunk(this.#log, own.chunk, theirs.at, theirs.to))
        : undefined;
    const middle = own && hash?.hash !== theirs.hash ? middleOf(own.chunk, theirs.to) : undefined;
    const now = this.#clock.monotonic();
    this.#give({ type: 'RangeRolled', nonce, theirs, own: hash, middle, now });
  }

  async #chunk(from: Uint8Array, to: Uint8Array): Promise<StateChunk> {
    // Commits that are not in the store would have to be folded from the log, all in one turn.
    await this.#committed.stored();
    return readChunk(this.#records, { from, to }, this.#pace, this.#committed);
  }

  /** Undefined after an error. Reports a damaged record; a log that doesn't reach back is no damage. */
  async #unlessDamaged<T>(work: () => Promise<T | undefined>): Promise<T | undefined> {
    try {
      return await work();
    } catch (error) {
      if (isDamage(error)) {
        const { message: what } = KeychainError.from(error);
        this.#give({ type: 'DamageFound', what, now: this.#clock.monotonic() });
      }
      return undefined;
    }
  }
}

/**
 * A part of the state, read while commits went on. It has every write through the watermark of its ledger, no write after
 * `range.through`, and any of the writes in between. An entry names the resulting value, so these writes can be applied again: the log
 * brings the part to the state after any entry from `range.through` on.
 */
export interface StateChunk {
  readonly range: StateRange;
  readonly part: Replay;
}

/**
 * Throws CORRUPT if a record is damaged.
 * @param limits how much is read, about, if the part doesn't end at `to` before; a part never ends within a lease or a session
 */
export async function readChunk(
  records: RecordReader,
  { from, to }: Pick<StateRange, 'from' | 'to'>,
  limits: Pick<ComparePace, 'records' | 'bytes'>,
  committed: Omit<Committed, 'stored'>,
): Promise<StateChunk> {
  const part = new Replay();
  const { generation, index } = await readWatermark(records);
  part.ledger.watermark = { generation, index };
  let [count, bytes] = [0, 0];
  let end: Uint8Array | undefined;
  if (from[0] === objectPrefix[0]) {
    const last = to[0] === objectPrefix[0] ? to.subarray(1) : undefined;
    const options = { limit: limits.records, bytesMax: limits.bytes };
    const range = { from: from.subarray(1), to: last };
    const page = await committed.state().page(range, options, 'comparison');
    for (const [key, object] of page.found) {
      part.write(key, object);
      bytes += key.length + object.value.length;
    }
    count = page.keys;
    end = page.next && objectKey(page.next);
  }
  let owner = '';
  const first = Buffer.compare(from, usersKey) > 0 ? from : usersKey;
  for await (const [key, value] of end === undefined ? records.scan(first, sessionPrefix) : []) {
    if (Buffer.compare(key, to) >= 0) break;
    const of = toMapKey(ownerOf(key));
    if (of !== owner && (count >= limits.records || bytes >= limits.bytes)) {
      end = fromMapKey(of);
      break;
    }
    rememberRecord(part.ledger, key, value);
    owner = of;
    count += 1;
    bytes += key.length + value.length;
  }
  return { part, range: { from, to: end ?? to, through: committed.watermark() } };
}

/**
 * The hash of a part, or of its beginning up to `to`, as of the entry `at`: a committed block's end, at or after `range.through`.
 * Undefined if the log lacks blocks for it. Throws CORRUPT if the log is damaged.
 */
export async function hashChunk(
  log: EventLog,
  { part, range }: StateChunk,
  at: EntryId,
  to: Uint8Array = range.to,
): Promise<RangeHash | undefined> {
  const blocks = await blocksThrough(log, part.ledger.watermark, at);
  if (blocks === undefined) return undefined;
  const covers = (key: Uint8Array): boolean =>
    Buffer.compare(key, range.from) >= 0 && Buffer.compare(key, to) < 0;
  const replay = part.copy({ covers: (name) => covers(objectKey(fromMapKey(name))) });
  const { ledger } = replay;
  ledger.last = ledger.watermark;
  const entries = blocks.flatMap((block) => block.entries);
  if (entries[0] !== undefined) ledger.revision = revisionBefore(entries[0]);
  // The part may have outcomes that these entries record.
  for (const { request } of entries) {
    if (request) ledger.sessions.get(toMapKey(request.clientId))?.outcomes.delete(request.seq);
  }
  for (const block of blocks) replay.stage(block);
  if (blocks.length > 0) replay.commit(at);
  const keepCovered = (map: Map<string, unknown>, keyOf: (id: string) => Uint8Array): void => {
    for (const id of map.keys()) if (!covers(keyOf(id))) map.delete(id);
  };
  keepCovered(ledger.sessions, (client) => sessionKey(fromMapKey(client)));
  keepCovered(ledger.leases.granted, leaseKey);
  keepCovered(ledger.tokens, tokenRecordKey);
  if (!covers(usersKey)) ledger.committedUsers = noUsers;
  return { at, to, hash: replay.hash };
}

/**
 * A key that halves a part up to `to`. Undefined: the part is one object, lease or session, or the gap between two, or lies within the users
 * or the tokens.
 */
export function middleOf({ part, range }: StateChunk, to: Uint8Array): Uint8Array | undefined {
  const { leases, sessions } = part.ledger;
  const objects = [...part.objects.keys()].map((name) => objectKey(fromMapKey(name)));
  const owners = [
    ...[...leases.granted.keys()].map((id) => leaseKey(id)),
    ...[...sessions.keys()].map((client) => sessionKey(fromMapKey(client))),
  ];
  const bounds = [
    ...objects.flatMap((key) => [key, afterKey(key)]),
    ...owners.flatMap((key) => [key, endOfPrefix(key)]),
    ...[usersKey, tokenPrefix, leasePrefix, sessionPrefix],
  ].filter((key) => Buffer.compare(key, range.from) > 0 && Buffer.compare(key, to) < 0);
  return bounds.sort(Buffer.compare)[bounds.length >> 1];
}

/** The durable blocks after one entry through another; undefined if some of them are missing. */
async function blocksThrough(
  log: EventLog,
  after: EntryId,
  through: EntryId,
): Promise<readonly LogBlock[] | undefined> {
  const blocks: LogBlock[] = [];
  for await (const block of after.index < through.index ? log.read(after) : []) {
    blocks.push(block);
    if (block.end.index >= through.index) break;
  }
  return sameEntry(blocks.at(-1)?.end ?? after, through) ? blocks : undefined;
}
