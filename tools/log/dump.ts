import { constants, setPriority } from 'node:os';
import { exitCodes } from '../../src/base/exit-codes.js';
import { isArchive } from '../../src/copy/archive/open.js';
import type { LogBlock } from '../../src/log/event-log.js';
import { ArchiveLog, type ArchiveLogFlags } from './archive-log.js';
import { DeletedKeys } from './deleted-keys.js';
import { entryHeader, entryJson, entryRow, viewOf } from './entry.js';
import { badFlag, type FilterFlags, filterOf } from './filter.js';
import { describeDamage, LogFolder } from './folder.js';
import { follow } from './follow.js';
import { tellStart } from './start.js';
import type { LogIo } from './verb.js';

export interface DumpFlags extends FilterFlags, ArchiveLogFlags {
  readonly follow: boolean;
  /** One row for each write. */
  readonly writes?: boolean;
  readonly skipDamaged: boolean;
  readonly output: 'table' | 'json';
}

/** Prints the entries of a log. */
export async function dump(dir: string, flags: DumpFlags, io: LogIo): Promise<number> {
  if (flags.follow && isArchive(dir))
    throw badFlag('--follow', 'it needs a data directory, not an archive');
  const folder = await (isArchive(dir) ? ArchiveLog.open(dir, flags, io.say) : LogFolder.open(dir));
  const { kind } = folder.identity;
  const filter = filterOf(kind, flags);
  const skipped = flags.skipDamaged ? io.damaged(describeDamage) : undefined;
  const { from = 1 } = flags;
  if (from <= folder.start.index) await tellStart(folder, io.say);
  const deletions = new DeletedKeys(dir, flags, io);
  if (flags.output === 'table') await io.out.line(entryHeader(kind));
  const print = async (block: LogBlock): Promise<void> => {
    for (const entry of block.entries) {
      if (!filter.envelope(entry)) continue;
      const view = viewOf(kind, entry);
      const wanted = filter.select(view);
      if (wanted === undefined) continue;
      // An object of JSON stays whole, as the entry is.
      const whole = flags.output === 'json' ? view : wanted;
      for (const each of flags.writes ? await deletions.writesOf(wanted, filter.name) : [whole])
        await io.out.line(flags.output === 'json' ? entryJson(kind, each) : entryRow(kind, each));
    }
  };
  if (flags.follow) {
    // A node on the same machine comes first if both want the CPU.
    setPriority(constants.priority.PRIORITY_LOW);
    await io.out.flush();
    await folder.close();
    for await (const batch of follow(dir, { from, skipped, say: io.say })) {
      for (const block of batch) await print(block);
      await io.out.flush();
    }
    return exitCodes.ok;
  }
  try {
    const progress = io.progress(await folder.lastIndex(), from - 1);
    for await (const block of folder.blocks(from, skipped)) {
      await print(block);
      if (block.entries.some(filter.isOver) || block.end.index === flags.until) break;
      progress.at(block.end.index);
    }
  } finally {
    await Promise.all([folder.close(), deletions.close()]);
  }
  return exitCodes.ok;
}
