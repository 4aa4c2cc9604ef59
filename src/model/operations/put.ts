import { toMapKey } from '../../base/bytes.js';
import type { PutRecord } from '../../gen/keychaindb/v1/log.js';
import { type Need, toKey } from '../auth/need.js';
import { type KeyValue, type Named, versionOf } from './key-value.js';
import { leaseIdFault, noSuchLease, refusedRecord } from './lease.js';
import { cheapBytesMax } from './limits.js';
import type { WriteOperation } from './operation.js';
import { fingerprintOfWrites } from './records.js';

/** Gives a key a value. */
export const put: WriteOperation<'put'> = {
  verb: 'put',
  isRead: false,
  hasValue: true,
  contents: (request) => [request],
  needs: needsOfPut,
  isCostly: ({ value }) => value.length > cheapBytesMax,
  check: ({ lease }) => leaseIdFault(lease),
  decide: (request, revision, { keys, leases }) => {
    const { lease } = request;
    if (lease !== undefined && leases?.has(lease) === false) {
      return { record: refusedRecord(fingerprintOfWrites([request])) };
    }
    const existing = keys.find(toMapKey(request.key), 'presence');
    return { record: { $case: 'put', value: putRecord(request, revision, existing) } };
  },
  answer: ({ revision, refused }, served) =>
    refused === true ? noSuchLease() : { $case: 'put', value: { revision, served } },
};

/** A lease deletes its keys. So a user may add a key only with the right to write all keys of the lease. */
export function needsOfPut({ key, lease }: Named): readonly Need[] {
  const write = toKey('write', key);
  return lease === undefined ? [write] : [write, { to: 'write', lease }];
}

/** A key whose record is damaged begins again with version 1. */
export function putRecord(
  { key, value, lease }: Pick<PutRecord, 'key' | 'value' | 'lease'>,
  revision: number,
  existing: KeyValue | undefined,
): PutRecord {
  return {
    key,
    value,
    createRevision: existing?.version ? existing.createRevision : revision,
    version: (existing?.version ?? 0) + 1,
    replaced: existing && versionOf(existing),
    lease,
  };
}

/** Deletes a key. The deletion of an absent key is an entry, too. */
export const deletion: WriteOperation<'delete'> = {
  verb: 'delete',
  isRead: false,
  contents: (request) => [request],
  needs: ({ key }) => [toKey('write', key)],
  decide: ({ key }, _revision, { keys }) => {
    const existing = keys.find(toMapKey(key), 'presence');
    const replaced = existing && versionOf(existing);
    return {
      record: { $case: 'delete', value: { key, existed: existing !== undefined, replaced } },
    };
  },
  answer: ({ revision, existed }, served) => ({
    $case: 'delete',
    value: { revision, existed, served },
  }),
};
