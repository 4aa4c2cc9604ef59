import { deadlineMsMax } from '../../base/limits.js';
import type { KeychainClient } from '../../client/keychain-client.js';
import type { Target } from './undo.js';

/** Batches outlast a failover. */
const timeoutMs = deadlineMsMax;

export function targetOf(client: KeychainClient): Target {
  return {
    async write(batch) {
      const success = batch.map(({ key, value, expected }) => ({
        txn: {
          compare: [{ key, revision: expected }],
          success: [value === undefined ? { delete: key } : { put: key, value }],
        },
      }));
      const { results } = await client.txn({ success }, { timeoutMs });
      return results.map(({ txn }) => txn?.succeeded === true);
    },
    read: (key) => client.get(key, { timeoutMs }),
  };
}
