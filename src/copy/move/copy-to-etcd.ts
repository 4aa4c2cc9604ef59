import { equalBytes } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { batches, mergeByKey } from '../../base/sequences.js';
import { StandbyMode } from '../../gen/keychaindb/v1/auth.js';
import type { KeyValue } from '../../gen/mvccpb/kv.js';
import { leap } from '../../model/operations/records.js';
import { writeGuarded } from '../write-guarded.js';
import { compareAccounts, quoted } from './compare.js';
import { copyLeases, EtcdKeepAlives } from './leases.js';
import type { MoveOptions } from './stores.js';
import { handOver, type Switched } from './switch.js';

/* The way back without an exact copy: keys get new revisions, and nobody writes meanwhile (M4). */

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
  // A foreign key is found before the writes stop.
  if (found.mode === StandbyMode.ACTIVE && (await etcd.keyCount(0)) > 0)
    for await (const _ of lacking(options, found.revision));
  if (await etcd.refusesWrites())
    throw new KeychainError(
      'CONDITION_FAILED',
      'etcd is fenced: stop every `move follow`, which guards the fence, and run `etcdctl alarm disarm`; nothing was changed',
    );
  const keepAlives = new EtcdKeepAlives(options);
  return handOver(options, found, ({ term, revision }) =>
    keepAlives.during(async () => {
      await checkRevision(options, revision);
      await copyLeases({ source: ours, copy: etcd }, term, options);
      const total = await ours.keyCount(revision);
      let count = 0;
      for await (const part of batches(lacking(options, revision), { bytesOf })) {
        count += (await writeGuarded(part, (entries) => etcd.create(entries).then(() => entries)))
          .length;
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
  const theirs = etcd.entries(await etcd.newestRevision());
  for await (const { key, left: our, right: their } of mergeByKey(ours.entries(revision), theirs)) {
    signal.throwIfAborted();
    if (our && !their) yield our;
    else if (!our || !their || !equalBytes(their.value, our.value) || their.lease !== our.lease)
      throw new KeychainError(
        'CONDITION_FAILED',
        `KeychainDB does not have the key ${quoted(key)} as etcd has it: --copy needs an empty etcd. If an interrupted copy has left the key, delete all keys of etcd, and run this command again`,
      );
  }
}

/** The key is in the comparison and in the write. */
function bytesOf({ key, value }: KeyValue): number {
  return 2 * key.length + value.length;
}
