import { equalBytes } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { StandbyMode } from '../../gen/keychaindb/v1/auth.js';
import type { KeyValue } from '../../gen/mvccpb/kv.js';
import { leap } from '../../model/operations/records.js';
import { compareAccounts, quoted } from './compare.js';
import { etcdOperationsMax } from './etcd-txn.js';
import { copyLeases, EtcdKeepAlives } from './leases.js';
import type { MoveOptions } from './stores.js';
import { handOver, type Switched } from './switch.js';

/* The way back without an exact copy: keys get new revisions, and nobody writes meanwhile (M4). */

const partBytesMax = 1 << 20;

export async function copyToEtcd(options: MoveOptions): Promise<Switched> {
  const { ours, etcd, progress } = options;
  const found = await ours.state();
  if (found.mode === StandbyMode.FOLLOWING)
    throw new KeychainError(
      'CONDITION_FAILED',
      'KeychainDB is a standby: it has handed its writes to an etcd already, and copies nothing',
    );
  await checkRevision(options, found.revision);
  await compareAccounts(options);
  if (found.mode === StandbyMode.ACTIVE && (await etcd.keyCount(0)) > 0)
    throw new KeychainError(
      'CONDITION_FAILED',
      'etcd has keys: --copy needs an empty etcd; nothing was changed',
    );
  const keepAlives = new EtcdKeepAlives(options);
  return handOver(options, found, ({ term, revision }) =>
    keepAlives.during(async () => {
      await checkRevision(options, revision);
      await copyLeases({ source: ours, copy: etcd }, term, options);
      const total = await ours.keyCount(revision);
      let count = 0;
      for await (const part of partsOf(lacking(options, revision))) {
        await etcd.putAll(part);
        count += part.length;
        progress('keys copied', count, total);
      }
      for await (const { key } of lacking(options, revision))
        throw new KeychainError(
          'COPIES_DIFFER',
          `etcd lacks the key ${quoted(key)} after the copy`,
        );
      await keepAlives.renew(true);
    }),
  );
}

/** A watch that resumes in etcd from one of our revisions must be told that it is compacted. */
async function checkRevision({ etcd }: MoveOptions, revision: number): Promise<void> {
  const theirs = await etcd.newestRevision();
  if (theirs > revision) return;
  const message = `etcd has revision ${theirs}, and clients know revision ${revision} of KeychainDB. Save a snapshot of an empty etcd, and make each member from it: etcdutl snapshot restore empty.db --bump-revision ${revision + leap} --mark-compacted`;
  throw new KeychainError('CONDITION_FAILED', message);
}

/** Our keys that etcd lacks. An interrupted copy has left the others; any further key in etcd is an error. */
async function* lacking(
  { ours, etcd, signal }: MoveOptions,
  revision: number,
): AsyncIterable<KeyValue> {
  const theirs = etcd.entries(await etcd.newestRevision())[Symbol.asyncIterator]();
  let their = await theirs.next();
  for await (const our of ours.entries(revision)) {
    signal.throwIfAborted();
    if (their.done || Buffer.compare(our.key, their.value.key) < 0) yield our;
    else if (isCopyOf(their.value, our)) their = await theirs.next();
    else break;
  }
  if (!their.done)
    throw new KeychainError(
      'COPIES_DIFFER',
      `the key ${quoted(their.value.key)} in etcd is not from KeychainDB: --copy needs an empty etcd`,
    );
}

function isCopyOf(their: KeyValue, our: KeyValue): boolean {
  return (
    equalBytes(their.key, our.key) &&
    equalBytes(their.value, our.value) &&
    their.lease === our.lease
  );
}

async function* partsOf(entries: AsyncIterable<KeyValue>): AsyncIterable<readonly KeyValue[]> {
  let part: KeyValue[] = [];
  let bytes = 0;
  for await (const entry of entries) {
    const size = entry.key.length + entry.value.length;
    if (part.length === etcdOperationsMax || (part.length > 0 && bytes + size > partBytesMax)) {
      yield part;
      [part, bytes] = [[], 0];
    }
    part.push(entry);
    bytes += size;
  }
  if (part.length > 0) yield part;
}
