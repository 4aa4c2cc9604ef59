import type { CompactionRequest, CompactionResponse } from '../gen/etcdserverpb/kv.js';
import type { Call } from './call.js';
import { etcdError } from './errors.js';
import { findKey } from './find-key.js';

/** etcd refuses a compaction that changes nothing. Ours never waits for the space, so `physical` makes no difference. */
export async function compact(
  call: Call,
  { revision: from }: CompactionRequest,
): Promise<CompactionResponse> {
  if (from <= 0) throw etcdError('compacted');
  const { revision, changed } = await call.run('compact', { revision: from, request: undefined });
  // History begins at revision 1 without any compaction. The read fails if it begins later by now.
  if (!changed && from === 1) await findKey(call, Uint8Array.of(0), 1);
  else if (!changed) throw etcdError('compacted');
  return { header: call.header(revision) };
}
