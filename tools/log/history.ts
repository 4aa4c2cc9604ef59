import { equalBytes, toHex } from '../../src/base/bytes.js';
import { exitCodes } from '../../src/base/exit-codes.js';
import { filled, shown, timeOf } from '../../src/base/output-text.js';
import { wallOf } from '../../src/chain/ledger/log-time.js';
import { isArchive } from '../../src/copy/archive/open.js';
import type { FolderKind } from '../../src/log/directory/data-folder.js';
import { traceIdOf } from '../../src/rpc/streams/trace-context.js';
import { ArchiveLog, type ArchiveLogFlags } from './archive-log.js';
import { type EntryView, entryJson, partsOf, viewOf, whatOf } from './entry.js';
import { type FilterFlags, filterOf } from './filter.js';
import { describeDamage, LogFolder } from './folder.js';
import type { LogIo } from './verb.js';

export interface HistoryFlags extends FilterFlags, ArchiveLogFlags {
  readonly key: Uint8Array;
  readonly skipDamaged: boolean;
  readonly output: 'table' | 'json';
}

/** Prints every write to a key, or every change of a member; exit code 3 if there is none. */
export async function history(dir: string, flags: HistoryFlags, io: LogIo): Promise<number> {
  const folder = await (isArchive(dir) ? ArchiveLog.open(dir, flags, io.say) : LogFolder.open(dir));
  const { kind } = folder.identity;
  const filter = filterOf(kind, flags);
  const skipped = flags.skipDamaged ? io.damaged(describeDamage) : undefined;
  folder.tellStart(io.say);
  const progress = io.progress(await folder.lastIndex());
  let count = 0;
  if (flags.output === 'table') await io.out.line(header(kind));
  for await (const block of folder.blocks(flags.from, skipped)) {
    for (const entry of block.entries) {
      if (!filter.envelope(entry)) continue;
      const view = viewOf(kind, entry);
      if (!filter.view(view)) continue;
      count += 1;
      await io.out.line(
        flags.output === 'json' ? entryJson(kind, view) : row(kind, partOf(view, flags.key)),
      );
    }
    if (block.end.index >= (flags.until ?? Number.POSITIVE_INFINITY)) break;
    progress.at(block.end.index);
  }
  await folder.close();
  if (count > 0) return exitCodes.ok;
  const what = kind === 'node' ? 'write of' : 'change of member';
  io.say(`KEY_NOT_FOUND: the log of ${folder.name} has no ${what} ${shown(flags.key, 80)}`);
  return exitCodes.notFound;
}

/** The write of this key; an entry of a coordinator is one part. */
function partOf(view: EntryView, key: Uint8Array): EntryView {
  return partsOf(view).find(({ name }) => name !== undefined && equalBytes(name, key)) ?? view;
}

/** Widths of the columns. */
const whatWidth = 32;
const widths = [10, 6, 24, 14, 32, 8, whatWidth];

function header(kind: FolderKind): string {
  const generation = kind === 'node' ? 'EPOCH' : 'TERM';
  return line(['INDEX', generation, 'TIME', 'TYPE', 'CLIENT', 'BYTES', 'VALUE'], 'TRACE');
}

function row(kind: FolderKind, view: EntryView): string {
  const { entry, type, value } = view;
  const client = entry.request === undefined ? '' : toHex(entry.request.clientId);
  const what = whatOf(view);
  // A value is cut at a terminal, but not the cause of an eviction.
  const fitting = kind === 'node' ? widths : widths.with(-1, Math.max(whatWidth, what.length));
  return line(
    [
      `${entry.index}`,
      `${entry.generation}`,
      timeOf(wallOf(entry)),
      type,
      client,
      value === undefined ? '' : `${value.byteLength}`,
      what,
    ],
    traceIdOf(entry.trace),
    fitting,
  );
}

function line(cells: readonly string[], last: string, fitting = widths): string {
  return `${cells.map((cell, i) => filled(cell, fitting[i] ?? 0)).join('  ')}  ${last}`.trimEnd();
}
