import { noBytes } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { firstReleaseWith } from '../../base/legacy.js';
import { version } from '../../base/version.js';
import type { SnapshotEnd } from '../../gen/keychaindb/v1/backup.js';
import { answerMs, type CopyOptions, pageKeys } from './copy.js';

/**
 * Copies the committed state of one node with local reads (R20), so it needs no quorum, no head and no read lease. The node may
 * lack acknowledged writes, and the file says so. Users, leases and keys are all of one revision, which the node holds meanwhile.
 * @param from the id of the node; '': any
 */
export async function copyLocalState(
  options: Pick<CopyOptions, 'client' | 'clock' | 'write' | 'progress'>,
  from = '',
): Promise<SnapshotEnd> {
  const { client, clock, write, progress } = options;
  const {
    saved: users,
    savedState,
    revision,
    served,
  } = await client.auth.save({ local: true, node: from });
  const node = served?.node ?? '';
  if (users === undefined || savedState === undefined) {
    const message = `${node} is older than release ${firstReleaseWith.localBackups}, and gives no local backup: upgrade it, or copy its data directory`;
    throw new KeychainError('BAD_REQUEST', message);
  }
  const { clusterId, strictFlags } = savedState;
  await write({ $case: 'begin', value: { clusterId, version: version(), strictFlags } });
  const pages = { local: true, hold: true, node, revision, limit: pageKeys, timeoutMs: answerMs };
  let keys = 0;
  let page: Uint8Array = noBytes;
  do {
    const answer = await client.range({ ...pages, page });
    const { entries } = answer;
    if (entries.length > 0) await write({ $case: 'keys', value: { put: entries, deleted: [] } });
    keys += entries.length;
    progress(keys);
    page = answer.page;
  } while (page.byteLength > 0);
  const leases = savedState.leases.map(({ id, ttlSeconds }) => ({ id, ttlSeconds }));
  await write({ $case: 'others', value: { leases, users } });
  const counts = { keys, leases: leases.length, users: users.users.length };
  const end = { revision, ...counts, at: clock.wall(), mayBeBehind: true };
  await write({ $case: 'end', value: end });
  return end;
}
