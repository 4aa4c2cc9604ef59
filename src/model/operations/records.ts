import { assert } from '../../base/assert.js';
import { toHex, toMapKey } from '../../base/bytes.js';
import { crc32 } from '../../base/crc32.js';
import { type Encoder, encoded } from '../../base/message-writer.js';
import type { Quota } from '../../gen/keychaindb/v1/auth.js';
import {
  type ChainRecord,
  Compacted,
  type DeletedRange,
  type DeleteRecord,
  type Outcome,
  type PutRecord,
} from '../../gen/keychaindb/v1/log.js';
import type { Named } from './key-value.js';

/** The content of an entry in the chain's log. */
export type LogRecord = NonNullable<ChainRecord['record']>;

/** The new state of one key: an object, or a deletion, which has no value. */
export type Write = PutRecord | Deletion;

interface Deletion extends DeleteRecord {
  readonly value?: undefined;
  readonly createRevision?: undefined;
  readonly version?: undefined;
  readonly lease?: undefined;
}

/** What one kind of record says about itself. */
interface RecordKind<Content> {
  /** Its name in log tools. */
  readonly type: string;
  writes?(content: Content): readonly Write[];
  /** Its fields for people, except those of its writes. */
  details?(content: Content): Readonly<Record<string, unknown>>;
}

const noWrites: readonly Write[] = [];

const kinds: {
  readonly [Case in LogRecord['$case']]: RecordKind<
    Extract<LogRecord, { readonly $case: Case }>['value']
  >;
} = {
  put: { type: 'put', writes: (put) => [put] },
  delete: { type: 'delete', writes: (deletion) => [deletion] },
  txn: {
    type: 'txn',
    writes: ({ changes }) =>
      changes.map(({ change }) => {
        assert(change !== undefined, 'this program knows every change in its log');
        return change.value;
      }),
    details: ({ succeeded, deletedRanges }) =>
      deletedRanges.length === 0
        ? { succeeded }
        : { succeeded, deletedRanges: deletedRanges.map(rangeText) },
  },
  sessionsExpired: {
    type: 'sessions-expired',
    details: ({ clientIds }) => ({ clients: clientIds.map(toHex) }),
  },
  compacted: {
    type: 'compacted',
    details: ({ revision: historyFrom, isLeap }) =>
      isLeap === true ? { historyFrom, isLeap } : { historyFrom },
  },
  leaseGranted: {
    type: 'lease-granted',
    details: ({ id: lease, ttlSeconds }) => ({ lease, ttlSeconds }),
  },
  leaseEnded: {
    type: 'lease-ended',
    writes: ({ keys }) => keys,
    details: ({ id: lease, expired }) => ({ lease, expired }),
  },
  leasesCheckpointed: {
    type: 'leases-checkpointed',
    details: ({ leases }) => ({
      leases: leases.map(({ id, leftMs }) => `${id}:${leftMs ?? 'cleared'}`),
    }),
  },
  tokensProlonged: {
    type: 'tokens-prolonged',
    details: ({ tokens, expired }) => ({ prolonged: tokens.length, expired: expired.length }),
  },
  authChanged: {
    type: 'auth-changed',
    details: ({ enabled, users, removedUsers, roles, removedRoles, standby, quotas }) => ({
      ...(quotas && { quotas: quotas.quotas.map(quotaText) }),
      ...(standby && { standbyMode: standby.mode, standbyTerm: standby.term }),
      enabled,
      users: users.map(({ name }) => name),
      removedUsers,
      roles: roles.map(({ name }) => name),
      removedRoles,
    }),
  },
  refused: { type: 'refused' },
  nothing: { type: 'nothing' },
};

export const recordTypes: readonly string[] = Object.values(kinds).map(({ type }) => type);

function kindOf(record: LogRecord): RecordKind<LogRecord['value']> {
  return kinds[record.$case];
}

/** The writes of a record, in order. */
export function writesOf(record: LogRecord): readonly Write[] {
  return kindOf(record).writes?.(record.value) ?? noWrites;
}

const noRanges: readonly DeletedRange[] = [];

/** The large deletions of a record. `writesOf` does not list their keys. */
export function deletedRangesOf(record: LogRecord): readonly DeletedRange[] {
  return record.$case === 'txn' ? record.value.deletedRanges : noRanges;
}

function rangeText({ from, to, keys }: DeletedRange): string {
  return `${keys} keys in [${asciiOf(from)} ${asciiOf(to)})`;
}

function quotaText({ prefix, each, maxKeys, maxBytes }: Quota): string {
  const limits = [maxKeys && `${maxKeys} keys`, maxBytes && `${maxBytes} bytes`].filter(Boolean);
  return `${limits.join(' and ')} ${each ? 'for each folder in' : 'in'} ${asciiOf(prefix)}`;
}

function asciiOf(key: Uint8Array): string {
  return toMapKey(key).replace(/[^!-[\]-~]/g, (byte) => `\\x${toHex(Buffer.from(byte, 'latin1'))}`);
}

function changesData(record: LogRecord): boolean {
  if (record.$case !== 'txn') return writesOf(record).some(changesKey);
  // Each node asks this several times for an entry, so no list of the writes is made.
  const { changes, deletedRanges } = record.value;
  for (const { change } of changes)
    if (change !== undefined && changesKey(change.value)) return true;
  return deletedRanges.length > 0;
}

/** Does this write give its key another state? The deletion of an absent key does not. */
export function changesKey(write: Write): boolean {
  return write.value !== undefined || write.existed;
}

/** Did the key exist before the entry of this write? A transaction may delete a key and put it: then its version is 1 again. */
export function existedBefore(write: Write): boolean {
  return write.value === undefined
    ? write.existed
    : write.version > 1 || write.replaced !== undefined;
}

/** More than the revisions that any chain can have lost, or that clients make during an import (R27). */
export const leap = 2 ** 30;

/**
 * R19: the revision of the data after a record that follows this revision. An entry raises it by one if it changes a key. It leaps after a
 * loss and before an import (R27).
 */
export function revisionAfter(revision: number, record: LogRecord): number {
  if (record.$case === 'compacted' && record.value.isLeap === true) return revision + leap;
  return changesData(record) ? revision + 1 : revision;
}

/** R27: revisions leap, and history begins behind the leap. `revision`: of the data before it. */
export function leapRecord(revision: number): LogRecord {
  return { $case: 'compacted', value: { revision: revision + leap, isLeap: true } };
}

/** The part of the outcome that only the record tells (`Outcome` in log.proto). */
export function resultOf(
  record: LogRecord,
): Pick<Outcome, 'existed' | 'succeeded' | 'refused' | 'lease'> {
  switch (record.$case) {
    case 'delete':
      return { existed: record.value.existed };
    case 'txn':
      return { existed: changesData(record), succeeded: record.value.succeeded };
    case 'leaseGranted':
      return { existed: false, lease: record.value.id };
    case 'leaseEnded':
      return { existed: changesData(record) };
    case 'refused':
      return { existed: false, refused: true };
    default:
      return { existed: false };
  }
}

/**
 * Tells two operations apart that carry the same request id (R12). Never 0. The fingerprint protects against mistakes, not
 * against attackers: it is easy to construct two operations with the same fingerprint.
 */
export function fingerprintOfWrites(writes: readonly Named[]): number {
  let all = 0;
  for (const { key, value, lease } of writes) {
    const ofValue = value === undefined ? 1 : crc32(value);
    if (lease !== undefined) all ^= crc32(Buffer.from(lease));
    all = Math.imul(all, 31) ^ Math.imul(crc32(key), 0x9e3779b1) ^ ofValue;
  }
  return all >>> 0 || 1;
}

/** Tells a request from others by its whole message. Never 0. */
export function fingerprintOfMessage<Message>(type: Encoder<Message>, message: Message): number {
  return crc32(encoded(type, message)) || 1;
}

/** Tells the request of a record from others (R12); 0: the record has none. */
export function fingerprintOfRecord(record: LogRecord): number {
  if ('fingerprint' in record.value) return record.value.fingerprint;
  if (record.$case === 'compacted') {
    const { value } = record;
    // The request for a leap doesn't know the revision before.
    const asked = value.isLeap === true ? { ...value, revision: 0 } : value;
    return fingerprintOfMessage(Compacted, asked);
  }
  const writes = writesOf(record);
  return writes.length === 0 ? 0 : fingerprintOfWrites(writes);
}

export function typeOf(record: LogRecord): string {
  return kindOf(record).type;
}

export function detailsOf(record: LogRecord): Readonly<Record<string, unknown>> {
  return kindOf(record).details?.(record.value) ?? {};
}

export function writeType({ value }: Write): string {
  return (value === undefined ? kinds.delete : kinds.put).type;
}

/** The fields of a write besides its key and value, for people. */
export function writeDetails(write: Write): Readonly<Record<string, unknown>> {
  if (write.value === undefined) return { existed: write.existed };
  const { value, createRevision, version, lease } = write;
  const details = { valueBytes: value.byteLength, createRevision, version };
  return lease === undefined ? details : { ...details, lease };
}
