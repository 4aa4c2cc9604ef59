import { noBytes } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import type { Served } from '../../gen/keychaindb/v1/kv.js';
import { toKey } from '../auth/need.js';
import { keyRangeOf } from './key-range.js';
import type { KeyValue } from './key-value.js';
import { validateKeys, validateMember } from './limits.js';
import type { AnswerOf, ReadOperation } from './operation.js';

/** Reads the newest committed object of a key, or the one at a revision. */
export const get: ReadOperation<'get'> = {
  verb: 'get',
  isRead: true,
  isOfOneKey: true,
  contents: (request) => [request],
  needs: ({ key }) => [toKey('read', key)],
  check: ({ node }) => validateMember(node),
  plan: ({ key, revision = 0, withRevision = false }) => {
    return { type: 'key', key, revision, withRevision, answer };
  },
  valueBytes: ({ value }) => value.byteLength,
};

function answer(found: KeyValue | undefined, served: Served): AnswerOf<'get'> | KeychainError {
  if (found !== undefined) {
    const { value, modRevision: revision, createRevision, version, lease } = found;
    return { $case: 'get', value: { value, revision, createRevision, version, lease, served } };
  }
  return new KeychainError('KEY_NOT_FOUND', 'the key does not exist', {
    node: served.node,
    epoch: String(served.epoch),
    watermark: String(served.watermark),
    asked_tail: String(served.askedTail),
    ...(served.revision !== undefined && { revision: String(served.revision) }),
  });
}

/** Names the newest revision. It is planned as a read of the empty key, which never exists: so it waits behind no list. */
export const getRevision: ReadOperation<'getRevision'> = {
  verb: 'getRevision',
  isRead: true,
  isOfOneKey: true,
  needs: ({ readable }) =>
    readable ? [{ to: 'read', keys: keyRangeOf(readable) }] : 'perhaps a user',
  check: ({ readable }, limits) => readable && validateKeys(readable, limits),
  plan: () => ({
    type: 'key',
    key: noBytes,
    revision: 0,
    withRevision: true,
    answer: (_, served) => ({
      $case: 'getRevision',
      value: { revision: served.revision ?? 0, served },
    }),
  }),
};
