import { constants, setPriority } from 'node:os';
import { exitCodes } from '../../src/base/exit-codes.js';
import { isArchive } from '../../src/copy/archive/open.js';
import type { LogBlock } from '../../src/log/event-log.js';
import { ArchiveLog, type ArchiveLogFlags } from './archive-log.js';
import { entryHeader, entryJson, entryRow, viewOf } from './entry.js';
import { badFlag, type FilterFlags, filterOf } from './filter.js';
import { describeDamage, LogFolder } from './folder.js';
import { follow } from './follow.js';
import type { LogIo } from './verb.js';

export interface DumpFlags extends FilterFlags, ArchiveLogFlags {
  readonly follow: boolean;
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
  const { from = 1, until = Number.POSITIVE_INFINITY } = flags;
  if (from <= folder.start.index) folder.tellStart(io.say);
  if (flags.output === 'table') await io.out.line(entryHeader(kind));
  const print = async (block: LogBlock): Promise<void> => {
    for (const entry of block.entries) {
      if (!filter.envelope(entry)) continue;
      const view = viewOf(kind, entry);
      if (!filter.view(view)) continue;
      await io.out.line(flags.output === 'json' ? entryJson(kind, view) : entryRow(kind, view));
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
      if (block.previous.index >= until) break;
      await print(block);
      progress.at(block.end.index);
    }
  } finally {
    await folder.close();
  }
  return exitCodes.ok;
}
