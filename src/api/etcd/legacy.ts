import { noBytes } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { RangeResponse } from '../../gen/etcdserverpb/kv.js';
import {
  type RangeResponse as Page,
  type RevisionBounds,
  Served,
} from '../../gen/keychaindb/v1/kv.js';
import type { Asked, RequestOf, ResponseOf, Verb } from '../../model/operations/operation.js';
import { isWithinBounds } from '../../model/operations/state-read.js';
import { ownLease, plainPage } from './keys.js';

/*
 * What etcd's API does toward nodes of older releases. A node of 0.2.0 also differs in ways that need no code here:
 *
 * - It encodes no pages, so its lists are selections (selection.ts). Until 0.5.0 that also holds for lists without values or with filters.
 * - It ignores the revision of a range in a transaction, so such a range is limited to one key (`pastReadOperation`).
 * - It names no revision with a keepalive, and lacks `Describe` and `Reclaim`: it is treated like a server that is down.
 */

/** Runs an operation that the node does not know by those that it knows. Undefined: there is no such way. */
export function onOlderNode(run: Run, { $case, value }: Asked): Promise<unknown> | undefined {
  if ($case === 'getRevision') return revisionByRead(run, value);
  if ($case !== 'readTxn') return undefined;
  // In 0.2.0 only the head runs transactions.
  const { compare, success, failure } = value;
  return run('txn', { compare, success, failure, deferLargeReads: true, request: undefined });
}

type Run = <V extends Verb>(verb: V, request: RequestOf<V>) => Promise<ResponseOf<V>>;

/** Before 0.4.0, a trial range shows a right, and the error for a key that hardly anybody has shows the revision. */
async function revisionByRead(
  run: Run,
  { local, readable }: RequestOf<'getRevision'>,
): Promise<ResponseOf<'getRevision'>> {
  if (readable) return run('range', { ...plainPage, ...readable, limit: 1, keysOnly: true });
  try {
    const { served } = await run('get', {
      key: Uint8Array.of(0),
      node: '',
      local,
      withRevision: !local,
    });
    return { revision: served?.revision ?? 0, served };
  } catch (thrown) {
    const { reason, metadata } = KeychainError.from(thrown);
    if (reason === 'NOT_PERMITTED' || reason === 'LOGIN_NEEDED')
      return run('getAuth', { local, summary: true });
    if (reason !== 'KEY_NOT_FOUND') throw thrown;
    const served = { ...Served.decode(noBytes), watermark: Number(metadata['watermark'] ?? 0) };
    return { revision: Number(metadata['revision'] ?? 0), served };
  }
}

/** Before 0.6.0 a node ignores the bounds of a page. The result is not encoded, since its measures would be wrong. */
export function withinBounds(page: Page, bounds: RevisionBounds): Page {
  if (page.encoded?.withinBounds !== undefined) return page;
  const decoded = RangeResponse.decode(page.encoded?.kvs ?? noBytes).kvs.map(
    ({ modRevision, lease, ...rest }) => ({
      ...rest,
      revision: modRevision,
      lease: ownLease(lease),
    }),
  );
  const entries = [...page.entries, ...decoded].filter((entry) => isWithinBounds(bounds, entry));
  return { ...page, entries, encoded: undefined };
}

/** A node of 0.2.0 tells the size of a value only by sending it. */
export async function withSizes(page: Page, withValues: () => Promise<Page>): Promise<Page> {
  if (page.entries.every(({ valueBytes }) => valueBytes !== undefined)) return page;
  const whole = await withValues();
  // The keys are copied, or they would keep the values in memory.
  const entries = whole.entries.map((entry) => ({
    ...entry,
    key: Buffer.from(entry.key),
    value: noBytes,
    valueBytes: entry.value.length,
  }));
  return { ...whole, entries };
}
