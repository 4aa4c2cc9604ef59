import { assert } from '../../base/assert.js';
import { toMapKey } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { encoded } from '../../base/message-writer.js';
import type { ObjectsByName } from '../../data/found.js';
import type { KeyValue } from '../../data/key-value.js';
import type { StateView } from '../../data/state-read.js';
import { StoredObject } from '../../gen/keychaindb/v1/log.js';
import type { WriteOp } from '../../log/engine.js';
import type { EventLog } from '../../log/event-log.js';
import { endOfPrefix, objectKey, objectPrefix } from '../../log/keys.js';
import { type Hot, HotObjects } from './hot-objects.js';

interface Unstored extends Hot {
  readonly key: Uint8Array;
}

/** Objects that were handed to the log, and that are forgotten together. */
interface Batch {
  readonly objects: Map<string, Hot>;
  /** Number of the last `store` call that added objects. */
  store: number;
}

/** A look-up tries each batch. While a slow load keeps so many batches in memory, the newest batch takes all further objects. */
const batchesMax = 4;

/** A period of loads, which includes the step that uses them. */
export interface Hold {
  /** The period is over: its loads may now return objects that are older than a commit, and must not be used. */
  readonly isOver: boolean;
  end(): void;
}

/** The loads that began between the ends of two writes to the store. */
interface Round {
  loads: number;
  /** Number of the last `store` call that was written before these loads began. */
  readonly written: number;
}

/**
 * Committed objects: first those that aren't written to RocksDB yet, then RocksDB. A commit is visible here at once. The step
 * that uses a loaded object must call `fresh`, since a commit may have come between the load and the step. So a written object
 * stays in memory until every `hold` is over that began before the write ended.
 */
export class Objects {
  readonly #log: EventLog;
  /** Committed, and not handed to the log. */
  #unstored = new Map<string, Unstored>();
  /** Handed to the log, perhaps already in the store; oldest first. */
  #batches: Batch[] = [];
  readonly hot: HotObjects;
  #rounds: Round[] = [{ loads: 0, written: 0 }];
  #stores = 0;
  /** Counts how often the store's content was replaced: objects that were loaded from an older content aren't kept. */
  #content = 0;

  /** @param hotBytesMax bytes of objects that are kept in memory */
  constructor(log: EventLog, hotBytesMax: number) {
    this.#log = log;
    this.hot = new HotObjects(hotBytesMax);
  }

  /** Begins a period of loads. It ends after the step that used the objects, or when no request waits for them any more. */
  hold(): Hold {
    const round = this.#rounds.at(-1);
    assert(round !== undefined, 'there is always a round');
    round.loads += 1;
    const hold = {
      isOver: false,
      end: (): void => {
        if (hold.isOver) return;
        hold.isOver = true;
        round.loads -= 1;
        this.#forget();
      },
    };
    return hold;
  }

  /** The newest committed object, if it is in memory. */
  peek(key: Uint8Array): Hot | undefined {
    const mapKey = toMapKey(key);
    return this.#committed(mapKey) ?? this.hot.find(mapKey);
  }

  /** The newest committed object, or an older one: see `fresh`. Rejects if the hold ends first. */
  async load(key: Uint8Array, hold: Hold): Promise<KeyValue | undefined> {
    const known = this.peek(key);
    if (known !== undefined) return known.found;
    const content = this.#content;
    const bytes = await this.#log.get(objectKey(key));
    const loaded = bytes === undefined ? undefined : decodeObject(bytes);
    // A commit that came meanwhile is not forgotten while the hold lasts.
    if (hold.isOver) throw late();
    const mapKey = toMapKey(key);
    if (content === this.#content && this.#committed(mapKey) === undefined) {
      this.hot.keep(mapKey, loaded);
    }
    return loaded;
  }

  /** The newest committed object now; `loaded`: the result of an earlier load. */
  fresh(key: Uint8Array, loaded: KeyValue | undefined): KeyValue | undefined {
    const committed = this.#committed(toMapKey(key));
    return committed === undefined ? loaded : committed.found;
  }

  /** The state that a write is decided on. Each object may be older than the newest commit: see `fresh` and `freshIn`. */
  stateFor(hold: Hold): Pick<StateView, 'objectAt' | 'range'> {
    const log = this.#log;
    return {
      objectAt: (key) => this.load(key, hold),
      async *range({ from, to }) {
        const lt = to === undefined ? endOfPrefix(objectPrefix) : objectKey(to);
        for await (const [key, value] of log.records({ gte: objectKey(from), lt })) {
          if (hold.isOver) throw late();
          yield [key.subarray(objectPrefix.byteLength), decodeObject(value)];
        }
      },
    };
  }

  /** Objects that were committed since a hold began, and perhaps others: those of the keys whose names are asked for. */
  freshIn(isAsked: (name: string) => boolean): ObjectsByName {
    const committed = new Map<string, KeyValue | undefined>();
    for (const objects of [...this.#batches.map((batch) => batch.objects), this.#unstored]) {
      for (const [name, { found }] of objects) if (isAsked(name)) committed.set(name, found);
    }
    return committed;
  }

  /** A commit: visible at once. */
  commit(key: Uint8Array, found: KeyValue | undefined, mapKey = toMapKey(key)): void {
    this.#unstored.set(mapKey, { key, found });
  }

  /** Hands the objects that were committed since the last call to the log, with `others`, to be written in one batch. */
  store(others: readonly WriteOp[]): void {
    this.#stores += 1;
    const store = this.#stores;
    const stored = this.#unstored;
    this.#unstored = new Map();
    const ops: WriteOp[] = [];
    // The engine inserts a key faster after its neighbour.
    for (const mapKey of [...stored.keys()].sort()) {
      const { key, found } = stored.get(mapKey) as Unstored;
      this.hot.update(mapKey, found);
      ops.push(
        found === undefined
          ? { type: 'del', key: objectKey(key) }
          : { type: 'put', key: objectKey(key), value: encodeObject(found) },
      );
    }
    this.#keep({ objects: stored, store });
    this.#log.record(ops.concat(others), { sync: false });
    void this.#log.settled().then(() => {
      this.#rounds.push({ loads: 0, written: store });
      this.#forget();
    });
  }

  /** Resolves when everything that was handed over can be read in the store. */
  settled(): Promise<void> {
    return this.#log.settled();
  }

  /** The content of the store is being replaced, or has been: forgets everything of the old content. */
  forgetAll(): void {
    this.#content += 1;
    this.#unstored.clear();
    this.#batches = [];
    this.hot.clear();
  }

  #committed(mapKey: string): Hot | undefined {
    let committed: Hot | undefined = this.#unstored.get(mapKey);
    for (let at = this.#batches.length - 1; at >= 0 && committed === undefined; at -= 1) {
      committed = this.#batches[at]?.objects.get(mapKey);
    }
    return committed;
  }

  #keep(batch: Batch): void {
    const newest = this.#batches[batchesMax - 1];
    if (newest === undefined) {
      this.#batches.push(batch);
      return;
    }
    for (const [mapKey, object] of batch.objects) newest.objects.set(mapKey, object);
    newest.store = batch.store;
  }

  /** Forgets the batches that were written before the oldest load began. */
  #forget(): void {
    while (this.#rounds.length > 1 && this.#rounds[0]?.loads === 0) {
      this.#rounds.shift();
      const written = this.#rounds[0]?.written ?? 0;
      this.#batches = this.#batches.filter(({ store }) => store > written);
    }
  }
}

function late(): KeychainError {
  return new KeychainError('DEADLINE', 'nobody waits for this load any more');
}

export function decodeObject(bytes: Uint8Array): KeyValue {
  // Named one by one: the rest of an object, or a spread, costs as much as the decoding.
  const { value, createRevision, modRevision, version, index, replaced, lease } =
    StoredObject.decode(bytes);
  const known = index === 0 ? undefined : index;
  return { value, createRevision, modRevision, version, index: known, replaced, lease };
}

export function encodeObject(found: KeyValue): Uint8Array {
  const { value, createRevision, modRevision, version, index = 0, replaced, lease } = found;
  return encoded(StoredObject, {
    value,
    createRevision,
    modRevision,
    version,
    index,
    replaced,
    lease,
  });
}
