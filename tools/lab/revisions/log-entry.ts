import { assert } from '../../../src/base/assert.js';
import { toHex, toMapKey } from '../../../src/base/bytes.js';
import { ChainRecord, type Envelope, type RequestId } from '../../../src/gen/keychaindb/v1/log.js';
import { isIn, namesOf } from '../../../src/model/operations/key-range.js';
import {
  deletedRangesOf,
  type LogRecord,
  writesOf,
} from '../../../src/model/operations/records.js';

/** A committed entry: the witness of the writes that ran, also of those with an unknown outcome. */
export interface LogEntry {
  readonly index: number;
  /** Of the data after the entry; absent: 0.1.0 wrote the entry, and the revision is the index (R19). */
  readonly revision?: number;
  readonly writes: readonly LoggedWrite[];
  /** "<client hex>:<seq>"; absent: the entry is the chain's own, or the recorder does not know. */
  readonly request?: string;
  /** History begins at this revision from the entry on. */
  readonly historyFrom?: number;
  /** The first entry after a recovery that gave up entries: the revision is raised by far (R27). */
  readonly isLeap?: boolean;
  /** The entry grants or ends this lease of a client. */
  readonly lease?: LeaseChange;
}

export interface LeaseChange {
  readonly id: string;
  /** Ended by its client, or expired because the client sent no keepalives. */
  readonly change: 'granted' | 'revoked' | 'expired';
}

export interface LoggedWrite {
  readonly key: string;
  /** Undefined: a deletion. */
  readonly value: string | undefined;
  /** The key begins anew: a transaction may delete and put it. */
  readonly isFirst?: boolean;
  /** The key belongs to this lease. */
  readonly lease?: string | undefined;
}

/** How the log names a request. */
export function requestName({ clientId, seq }: RequestId): string {
  return `${toHex(clientId)}:${seq}`;
}

type Logged = Pick<Envelope, 'index' | 'revision' | 'payload'> & {
  readonly request: string | undefined;
};

/** @param keys those that exist before the entry; the call brings them up to date */
export function logEntryOf(logged: Logged, keys: Set<string>): LogEntry {
  const { index, revision, payload, request = '' } = logged;
  const { record } = ChainRecord.decode(payload);
  const writes = record === undefined ? [] : loggedWrites(record, keys);
  for (const { key, value } of writes) {
    if (value === undefined) keys.delete(key);
    else keys.add(key);
  }
  const lease = record && leaseChange(record);
  return {
    index,
    writes,
    ...(revision === undefined ? undefined : { revision }),
    ...(request === '' ? undefined : { request }),
    ...(record?.$case === 'compacted' && {
      historyFrom: record.value.revision,
      isLeap: record.value.isLeap === true,
    }),
    ...(lease === undefined ? undefined : { lease }),
  };
}

function loggedWrites(record: LogRecord, keys: ReadonlySet<string>): readonly LoggedWrite[] {
  const deletions = deletedRangesOf(record).flatMap((range) => {
    const names = [...keys].filter((name) => isIn(namesOf(range), name)).sort();
    assert(names.length === range.keys, 'a deleted range counts its keys', { keys: range.keys });
    return names.map((key) => ({ key, value: undefined }));
  });
  const named = writesOf(record).map(({ key, value, version, lease }) => ({
    key: toMapKey(key),
    value: value && toMapKey(value),
    isFirst: version === 1,
    lease,
  }));
  return [...deletions, ...named];
}

function leaseChange(record: LogRecord): LeaseChange | undefined {
  if (record.$case === 'leaseGranted') return { id: record.value.id, change: 'granted' };
  if (record.$case !== 'leaseEnded') return undefined;
  const { id, expired } = record.value;
  return { id, change: expired ? 'expired' : 'revoked' };
}
