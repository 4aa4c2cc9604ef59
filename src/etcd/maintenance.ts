import { createHash } from 'node:crypto';
import { noBytes } from '../base/bytes.js';
import type { AlarmResponse } from '../gen/etcdserverpb/maintenance.js';
import type { RangeRequest } from '../gen/keychaindb/v1/kv.js';
import type { Call } from './call.js';
import { etcdError } from './errors.js';
import { newestRevision } from './revision.js';

/** The detector takes a node with a full disk out of the chain, so no alarm is ever on. */
export async function alarm(call: Call): Promise<AlarmResponse> {
  return { header: call.header(await newestRevision(call)), alarms: [] };
}

/**
 * Hashes the keys and values of one revision in the store of one node. Equal data has equal hashes; etcd hashes other bytes.
 * @param node '': any node
 */
export async function hashKeys(call: Call, revision: number, node: string): Promise<number> {
  const first: RangeRequest = {
    from: noBytes,
    to: noBytes,
    prefix: noBytes,
    limit: 10_000,
    descending: false,
    keysOnly: false,
    count: false,
    revision,
    page: noBytes,
    node,
    local: node !== '',
  };
  const sum = createHash('sha256');
  let isGone = false;
  const forget = call.whenGone(() => {
    isGone = true;
  });
  try {
    let page: Uint8Array = noBytes;
    do {
      // Each page has its own deadline: a large store takes as long as the client waits.
      const part = await call.renewed().run('range', { ...first, page });
      for (const { key, value, revision: modified } of part.entries) {
        sum.update(`${key.byteLength} ${value.byteLength} ${modified} `).update(key).update(value);
      }
      page = part.page;
      if (isGone) throw etcdError('timedOut');
    } while (page.byteLength > 0);
  } finally {
    forget();
  }
  return sum.digest().readUInt32BE();
}
