import { toKey } from '../auth/need.js';
import { toMapKey } from '../base/bytes.js';
import { DeleteRequest, DeleteResponse, KVService } from '../gen/keychaindb/v1/kv.js';
import { versionOf } from './key-value.js';
import type { WriteOperation } from './operation.js';

/** Deletes a key. The deletion of an absent key is an entry, too. */
export const deletion: WriteOperation<'delete'> = {
  verb: 'delete',
  isRead: false,
  call: {
    verb: 'delete',
    path: KVService.delete.path,
    request: DeleteRequest,
    response: DeleteResponse,
    hasValue: false,
  },
  keys: (request) => [request],
  needs: ({ key }) => [toKey('write', key)],
  check: () => undefined,
  decide: ({ key }, _revision, { keys }) => {
    const existing = keys.find(toMapKey(key));
    const replaced = existing && versionOf(existing);
    return {
      record: { $case: 'delete', value: { key, existed: existing !== undefined, replaced } },
    };
  },
  answer: ({ revision, existed }, served) => ({
    $case: 'delete',
    value: { revision, existed, served },
  }),
  valueBytes: () => 0,
};
