import type { Quota } from '../../gen/keychaindb/v1/auth.js';
import type { QuotaStatus } from '../../gen/keychaindb/v1/kv.js';
import { administer } from '../auth/need.js';
import { keysWithPrefix } from './key-range.js';
import { pageBytesMax, validateMember } from './limits.js';
import type { ReadOperation } from './operation.js';
import { fullnessOf, quotasOf, quotaTableOf } from './quota.js';
import type { StateView } from './state-read.js';
import { TopFolders } from './top-folders.js';

/** Folders for each quota, if the request names no limit. */
const limitDefault = 10;

/** Shows all quotas with their exact usage, as of one revision. */
export const listQuotas: ReadOperation<'listQuotas'> = {
  verb: 'listQuotas',
  isRead: true,
  isLong: true,
  needs: () => administer,
  check: ({ node }) => validateMember(node),
  plan: ({ limit }) => ({
    type: 'state',
    revision: 0,
    answer: async (state, served) => {
      const all = quotasOf(state.auth.users);
      const room = { folders: limit || limitDefault, bytes: pageBytesMax / all.length };
      const quotas: QuotaStatus[] = [];
      for (const quota of all)
        quotas.push(quota.each ? await ofFolders(quota, state, room) : ofPrefix(quota, state));
      return { $case: 'listQuotas', value: { quotas, revision: state.revision, served } };
    },
  }),
};

function ofPrefix(quota: Quota, state: StateView): QuotaStatus {
  const { prefix } = quota;
  return { quota, usage: [{ prefix, ...state.measure(keysWithPrefix(prefix)) }], folderCount: 0 };
}

async function ofFolders(
  quota: Quota,
  state: StateView,
  room: { readonly folders: number; readonly bytes: number },
): Promise<QuotaStatus> {
  const table = quotaTableOf(state.auth.users);
  const fullest = new TopFolders(room.folders, (folder) => fullnessOf(folder, quota));
  await state.folders(quota.prefix, (folder) => {
    if (!table.has(folder.name)) fullest.offer(folder);
  });
  return { quota, usage: fullest.list(room.bytes), folderCount: fullest.count };
}
