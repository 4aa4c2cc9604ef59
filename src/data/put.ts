import { type Need, toKey } from '../auth/need.js';
import { toMapKey } from '../base/bytes.js';
import { KVService, PutRequest, PutResponse } from '../gen/keychaindb/v1/kv.js';
import type { PutRecord } from '../gen/keychaindb/v1/log.js';
import { fingerprintOfWrites } from './fingerprint.js';
import { type KeyValue, versionOf } from './key-value.js';
import { leaseIdFault, noSuchLease, refusedRecord } from './lease.js';
import type { Named } from './named.js';
import type { WriteOperation } from './operation.js';

/** Gives a key a value. */
export const put: WriteOperation<'put'> = {
  verb: 'put',
  isRead: false,
  call: {
    verb: 'put',
    path: KVService.put.path,
    request: PutRequest,
    response: PutResponse,
    hasValue: true,
  },
  keys: (request) => [request],
  needs: needsOfPut,
  check: ({ lease }) => leaseIdFault(lease),
  decide: (request, revision, { keys, leases }) => {
    const { lease } = request;
    if (lease !== undefined && leases?.has(lease) === false) {
      return { record: refusedRecord(fingerprintOfWrites([request])) };
    }
    const existing = keys.find(toMapKey(request.key));
    return { record: { $case: 'put', value: putRecord(request, revision, existing) } };
  },
  answer: ({ revision, refused }, served) =>
    refused === true ? noSuchLease() : { $case: 'put', value: { revision, served } },
  valueBytes: () => 0,
};

/** A lease deletes its keys. So a user may add a key only with the right to write all keys of the lease. */
export function needsOfPut({ key, lease }: Named): readonly Need[] {
  const write = toKey('write', key);
  return lease === undefined ? [write] : [write, { to: 'write', lease }];
}

export function putRecord(
  { key, value, lease }: Pick<PutRecord, 'key' | 'value' | 'lease'>,
  revision: number,
  existing: KeyValue | undefined,
): PutRecord {
  return {
    key,
    value,
    createRevision: existing?.createRevision ?? revision,
    version: (existing?.version ?? 0) + 1,
    replaced: existing && versionOf(existing),
    lease,
  };
}
