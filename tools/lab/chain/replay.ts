import { Replay } from '../../../src/chain/store/replay.js';
import type { EntryId } from '../../../src/gen/keychaindb/v1/log.js';
import type { Store } from '../../../src/log/open-log.js';

/** Folds the whole kept log, from the base on if the log has lost its beginning, and commits through `watermark`. */
export async function replay({ log, records }: Store, watermark: EntryId): Promise<Replay> {
  const replayed = new Replay({ keepsValues: true });
  if (log.start.index > 0) await replayed.begin(records);
  for await (const block of log.read(replayed.ledger.last)) {
    replayed.stage(block);
    if (block.end.index <= watermark.index) replayed.commit(block.end);
  }
  return replayed;
}
