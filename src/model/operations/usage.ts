import { toMapKey } from '../../base/bytes.js';
import type { PrefixUsage, UsageRequest, UsageResponse } from '../../gen/keychaindb/v1/kv.js';
import { isRoot } from '../auth/rights.js';
import { keysWithPrefix } from './key-range.js';
import { pageBytesMax, validateKeySize, validateMember } from './limits.js';
import type { ReadOperation } from './operation.js';
import { quotaTableOf } from './quota.js';
import type { AuthView, StateView } from './state-read.js';
import { TopFolders } from './top-folders.js';

/** Folders in an answer, if the request names no limit. */
const limitDefault = 100;

/** Measures a prefix and its folders, as of one revision. It reads no value. */
export const usage: ReadOperation<'usage'> = {
  verb: 'usage',
  isRead: true,
  isLong: true,
  needs: ({ prefix }) => [{ to: 'read', keys: keysWithPrefix(prefix) }],
  check: ({ prefix, node }, limits) =>
    validateKeySize(prefix.byteLength, limits) ?? validateMember(node),
  plan: (request) => ({
    type: 'state',
    revision: 0,
    answer: async (state, served) => ({
      $case: 'usage',
      value: { ...(await usageAt(request, state)), served },
    }),
  }),
};

async function usageAt(
  { prefix, limit }: UsageRequest,
  state: StateView,
): Promise<Omit<UsageResponse, 'served'>> {
  const total = state.measure(keysWithPrefix(prefix));
  const largest = new TopFolders(limit || limitDefault, ({ bytes }) => bytes);
  const direct = { ...total };
  await state.folders(prefix, (folder) => {
    largest.offer(folder);
    direct.keys -= folder.keys;
    direct.bytes -= folder.bytes;
  });
  return {
    total: withQuota({ prefix, ...total }, state.auth),
    folders: largest.list(pageBytesMax).map((folder) => withQuota(folder, state.auth)),
    folderCount: largest.count,
    directKeys: direct.keys,
    directBytes: direct.bytes,
    revision: state.revision,
  };
}

/** Q2: only root sees quotas. */
function withQuota(measured: PrefixUsage, { users, caller = '' }: AuthView): PrefixUsage {
  if (users.enabled && !isRoot(users, caller)) return measured;
  const quota = quotaTableOf(users).quotaOf(toMapKey(measured.prefix));
  return quota === undefined ? measured : { ...measured, quota };
}
