import { fromMapKey, toHex, toMapKey } from '../../src/base/bytes.js';
import { KeychainError } from '../../src/base/errors.js';
import { shown } from '../../src/base/output-text.js';
import { emptyLedger, revisionOf } from '../../src/chain/ledger/fold.js';
import type { Leases, Ledger, Session } from '../../src/chain/ledger/ledger.js';
import { entryOf, incompleteKey } from '../../src/chain/store/base.js';
import { rememberRecord } from '../../src/chain/store/node-store.js';
import { Replay, type ReplayedObject } from '../../src/chain/store/replay.js';
import { objectDigest } from '../../src/chain/store/state-hash.js';
import {
  ChainRecord,
  type EntryId,
  type Envelope,
  type SnapshotBase,
} from '../../src/gen/keychaindb/v1/log.js';
import { sessionPrefix, usersKey } from '../../src/log/engine/keys.js';
import { type LogBlock, origin, sameEntry } from '../../src/log/event-log.js';
import { type Write, writesOf } from '../../src/model/operations/records.js';
import { Contradiction, type Findings, type LogCheck } from './findings.js';
import type { LogFolder } from './folder.js';
import { some } from './progress.js';
import { watermarkOf } from './replay.js';

/** Checks a node: each entry must follow from the state before it, and the store must hold the state that the log folds to. */
export class NodeCheck implements LogCheck {
  readonly #replay = new Replay();
  #watermark: EntryId | undefined;
  #hash = '';
  #isCompared = false;
  readonly #base: SnapshotBase | undefined;
  /** The state at the present entry is known: from the first entry on, or from the base on. */
  #isKnown: boolean;
  what = '';

  constructor({ base, start }: Pick<LogFolder, 'base' | 'start'>) {
    this.#base = base;
    this.#isKnown = start.index === 0;
  }

  take(block: LogBlock, entry: Envelope): void {
    if (!this.#isKnown) return;
    const { objects } = this.#replay;
    const { record } = ChainRecord.decode(entry.payload);
    const writes = record === undefined ? [] : writesOf(record);
    const before = writes.map(({ key }) => objects.get(toMapKey(key)));
    this.#replay.apply(block, entry);
    for (const [i, write] of writes.entries()) {
      // A transaction may delete a key and put it: then the key begins anew.
      const isAnew = record?.$case === 'txn' && write.version === 1 && write.value !== undefined;
      const wrong = contradiction(before[i], entry, write, isAnew);
      if (wrong !== undefined) throw new Contradiction(wrong);
    }
  }

  async reached(folder: LogFolder, end: EntryId, found: Findings): Promise<void> {
    if (this.#base !== undefined && sameEntry(end, entryOf(this.#base))) {
      await this.#reachedBase(folder, this.#base, found);
    }
    if (!this.#isKnown) return;
    this.#watermark ??= (await watermarkOf(folder)) ?? origin;
    if (this.#isCompared || end.index < this.#watermark.index) return;
    this.#isCompared = true;
    if ((await folder.get(incompleteKey)) !== undefined) return;
    if (!sameEntry(end, this.#watermark)) {
      const { index, generation } = this.#watermark;
      const what = `the watermark ${index} of epoch ${generation} is not the end of a block of this log`;
      found.add('state', index, what);
      return;
    }
    this.#hash = this.#replay.hash;
    const { objects, sessions } = await this.#compare(folder, found);
    this.what = `${some(objects, 'key')} and ${some(sessions, 'session')} at entry ${end.index} are those of the log`;
  }

  /** Checks the base against its hash and the log. If the log has lost its beginning, the fold goes on from the base. */
  async #reachedBase(folder: LogFolder, base: SnapshotBase, found: Findings): Promise<void> {
    const replay = this.#isKnown ? new Replay() : this.#replay;
    const { index } = entryOf(base);
    try {
      await folder.beginReplay(replay, base);
    } catch (error) {
      found.add('state', index, KeychainError.from(error).message);
      found.isWhole = this.#isKnown;
      return;
    }
    if (this.#isKnown && replay.hash !== this.#replay.hash) {
      found.add('state', index, `the base at entry ${index} is not what the log folds to`);
    }
    this.#isKnown = true;
  }

  async end(folder: LogFolder, found: Findings): Promise<string> {
    if ((await folder.get(incompleteKey)) !== undefined) {
      this.what = 'a part of a snapshot: the node gets the rest, or empties this store';
      return '';
    }
    if (!this.#isKnown) {
      const { index } = folder.start;
      found.add('state', index, `the log begins after entry ${index}, and no base stands for it`);
      return '';
    }
    if (!this.#isCompared) {
      const { index, generation } = this.#watermark ?? origin;
      const what = `entry ${index} of epoch ${generation} was committed here; the log ends before it`;
      found.add('state', index, what);
    }
    return this.#hash;
  }

  async #compare(
    folder: LogFolder,
    found: Findings,
  ): Promise<{ readonly objects: number; readonly sessions: number }> {
    const { objects, ledger } = this.#replay;
    const stored = emptyLedger();
    const missing = new Set(objects.keys());
    for await (const [key, value] of folder.scan(usersKey, sessionPrefix)) {
      rememberRecord(stored, key, value);
    }
    for await (const [name, object] of folder.objects(ledger.watermark.index)) {
      const expected = objects.get(toMapKey(name));
      missing.delete(toMapKey(name));
      if (expected?.digest === objectDigest(name, object)) continue;
      const index = expected?.index ?? object.index ?? object.modRevision;
      const stands = describe({ ...object, valueBytes: object.value.byteLength });
      const says = `the store has ${stands}, the log ${describe(expected)}`;
      found.add('state', index, `key ${shown(name, 80)}: ${says}; ${lookAt(index)}`);
    }
    for (const name of missing) {
      const expected = objects.get(name);
      const index = expected?.index;
      const says = `the store has nothing, the log ${describe(expected)}`;
      found.add('state', index, `key ${shown(fromMapKey(name), 80)}: ${says}; ${lookAt(index)}`);
    }
    compareLeases(ledger, stored, found);
    compareSessions(ledger, stored, found);
    return { objects: objects.size, sessions: ledger.sessions.size };
  }
}

function lookAt(index: number | undefined): string {
  return `entry ${index ?? 0} or the stored object was changed`;
}

function describe(object: Omit<ReplayedObject, 'digest' | 'value'> | undefined): string {
  if (object === undefined) return 'nothing';
  const { valueBytes, modRevision, createRevision, version } = object;
  return `${valueBytes} bytes of revision ${modRevision} (created at ${createRevision}, version ${version})`;
}

/** The head decides resulting values: they must follow from the object before the entry (fold.ts, write.ts). */
function contradiction(
  before: ReplayedObject | undefined,
  entry: Envelope,
  write: Write,
  isAnew: boolean,
): string | undefined {
  if (write.value !== undefined) {
    const { createRevision, version } = write;
    const kept = isAnew ? undefined : before;
    const created = kept?.createRevision ?? revisionOf(entry);
    const next = (kept?.version ?? 0) + 1;
    const isRight = createRevision === created && version === next;
    if (isRight) return wrongChain(before, write);
    return `it is version ${version} of a key created at ${createRevision}; the log makes it version ${next}, created at ${created}`;
  }
  if (write.existed !== (before !== undefined)) {
    const was = before === undefined ? 'there was none' : 'there was one';
    return `it says that ${write.existed ? 'there was a key' : 'there was no key'}; by the log ${was}`;
  }
  return wrongChain(before, write);
}

/** A write names the version that it replaces. 0.1.0 named none. */
function wrongChain(before: ReplayedObject | undefined, { replaced }: Write): string | undefined {
  if (replaced === undefined) return undefined;
  if (before?.modRevision === replaced.revision && before.index === replaced.index)
    return undefined;
  return `it replaces the version of entry ${replaced.index}; by the log that is entry ${before?.index ?? 'none'}`;
}

function compareLeases({ leases }: Ledger, stored: Ledger, found: Findings): void {
  const [expected, is] = [leaseTexts(leases), leaseTexts(stored.leases)];
  for (const name of new Set([...expected.keys(), ...is.keys()])) {
    const [says, stands] = [expected.get(name) ?? 'nothing', is.get(name) ?? 'nothing'];
    if (says === stands) continue;
    found.add('state', undefined, `${name}: the store has ${stands}, the log ${says}`);
  }
}

/** Describes each lease, and each key that belongs to a lease. */
function leaseTexts({ granted, attached }: Leases): ReadonlyMap<string, string> {
  const texts = new Map<string, string>();
  for (const [id, { ttlSeconds, checkpointMs }] of granted) {
    const checkpoint = checkpointMs === undefined ? '' : `, ${checkpointMs} ms left`;
    texts.set(`lease ${id}`, `${ttlSeconds} seconds${checkpoint}`);
  }
  for (const [name, { lease, revision }] of attached) {
    const key = `key ${shown(fromMapKey(name), 80)} of a lease`;
    texts.set(key, `lease ${lease}, revision ${revision}`);
  }
  return texts;
}

/** Outcomes that a client can still ask for must be those of the log (R12). */
function compareSessions(ledger: Ledger, stored: Ledger, found: Findings): void {
  for (const client of new Set([...ledger.sessions.keys(), ...stored.sessions.keys()])) {
    const expected = sessionText(ledger.sessions.get(client));
    const is = sessionText(stored.sessions.get(client));
    if (expected === is) continue;
    const id = toHex(fromMapKey(client));
    found.add(
      'state',
      undefined,
      `the session of client ${id}: the store has ${is}, the log ${expected}`,
    );
  }
}

/** Covers what the hash of the state covers: outcomes below the window may be left over. */
function sessionText(session: Session | undefined): string {
  if (session === undefined || session.lastAt === 0) return 'none';
  const { answeredBelow, outcomes } = session;
  const kept = [...outcomes]
    .filter(([seq]) => seq >= answeredBelow)
    .sort(([a], [b]) => a - b)
    .map(
      ([seq, { revision, generation, existed }]) =>
        `${seq}=${generation}/${revision}${existed ? '!' : ''}`,
    );
  return `answered below ${answeredBelow}, outcomes ${kept.join(' ') || 'none'}`;
}
